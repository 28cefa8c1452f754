module lastmile.test/renewal

go 1.27.0

require github.com/mholt/acmez/v3 v3.2.0

require (
	golang.org/x/crypto v0.57.0 // indirect
	golang.org/x/net v0.59.0 // indirect
	golang.org/x/text v0.42.0 // indirect
)
