module lastmile.example/client

go 1.27.0
