// Prints the TLS versions in which each named key authenticates both a server and a client.
package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"lastmile.example/lastmile"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func configure(ctx context.Context, client *lastmile.Client, name string, leaf *x509.Certificate, config *tls.Config) {
	// The page's lines go here.
}

func selfSigned(ctx context.Context, client *lastmile.Client, name string) *x509.Certificate {
	key, err := client.Signer(ctx, name, nil)
	check(err)
	template := &x509.Certificate{DNSNames: []string{"test"}, NotAfter: time.Now().Add(time.Hour)}
	var der []byte
	// The default, 0, is SHA256WithRSA for an RSA key, which the key may lack.
	for _, template.SignatureAlgorithm = range []x509.SignatureAlgorithm{
		0, x509.SHA512WithRSA, x509.SHA256WithRSAPSS, x509.SHA384WithRSAPSS, x509.SHA512WithRSAPSS,
	} {
		if der, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key); err == nil {
			break
		}
	}
	check(err)
	leaf, err := x509.ParseCertificate(der)
	check(err)
	return leaf
}

func handshake(config *tls.Config) error {
	near, far := net.Pipe()
	check(near.SetDeadline(time.Now().Add(time.Minute)))
	defer near.Close()
	defer far.Close()
	served := make(chan error)
	go func() { served <- tls.Server(near, config).Handshake() }()
	return errors.Join(tls.Client(far, config).Handshake(), <-served)
}

func main() {
	client, err := lastmile.Connect("payments", lastmile.WithTimeout(time.Minute))
	check(err)
	for _, name := range os.Args[1:] {
		leaf := selfSigned(context.Background(), client, name)
		roots := x509.NewCertPool()
		roots.AddCert(leaf)
		fmt.Print(name)
		for minor, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			config := &tls.Config{
				RootCAs: roots, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert, ServerName: "test",
				MinVersion: version, MaxVersion: version, SessionTicketsDisabled: true,
			}
			configure(context.Background(), client, name, leaf, config)
			if handshake(config) == nil {
				fmt.Print(" 1.", minor+2)
			}
		}
		fmt.Println()
	}
}
