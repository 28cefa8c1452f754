module lastmile.test/renewal

go 1.26.0

require github.com/mholt/acmez/v3 v3.1.7
