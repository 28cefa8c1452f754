// Reads lines of STEP KEY, uses the Go library's crypto.Signer, and prints each outcome. It keeps the first signer of each key.
package main

import (
	"bufio"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"lastmile.example/lastmile"
)

// handshake issues a self-signed certificate, checks its signature, and serves TLS with it.
func handshake(key crypto.Signer) error {
	template := &x509.Certificate{DNSNames: []string{"test"}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AddCert(leaf)
	client, server := net.Pipe()
	defer client.Close()
	go tls.Server(server, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}).Handshake()
	return errors.Join(
		leaf.CheckSignature(leaf.SignatureAlgorithm, leaf.RawTBSCertificate, leaf.Signature),
		tls.Client(client, &tls.Config{RootCAs: roots, ServerName: "test"}).Handshake())
}

var firstSigners = map[string]*lastmile.Signer{}

func use(client *lastmile.Client, step, name string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if firstSigners[name] == nil {
		if firstSigners[name], err = client.Signer(ctx, name, nil); err != nil {
			return err
		}
	}
	first := firstSigners[name]
	key := first
	switch step {
	case "describe":
		fmt.Print(key.Version(), " ", key.KeyID(), " ")
	case "sha3":
		_, err = key.Sign(nil, make([]byte, 32), crypto.SHA3_256)
	case "salt":
		_, err = key.Sign(nil, make([]byte, 32), &rsa.PSSOptions{Hash: crypto.SHA256, SaltLength: 20})
	case "foreign":
		key, err = client.Signer(ctx, "payments/jwt", first.Public())
	case "same":
		key, err = client.Signer(ctx, name, first.Public())
	case "active":
		key, err = client.Signer(ctx, name, nil)
	}
	if err != nil {
		return err
	}
	key.Timeout = time.Minute
	if err := handshake(key); err != nil {
		return err
	}
	if !key.Public().(interface{ Equal(crypto.PublicKey) bool }).Equal(first.Public()) {
		return errors.New("signed with another version")
	}
	return nil
}

func main() {
	client, err := lastmile.Connect("payments")
	if err != nil {
		panic(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		step, name, _ := strings.Cut(lines.Text(), " ")
		if err := use(client, step, name); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("signed")
		}
	}
}
