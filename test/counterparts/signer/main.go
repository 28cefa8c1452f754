// Reads lines of STEP KEY, and prints the outcome of each. It keeps the first signer of each key.
package main

import (
	"bufio"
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

	"lastmile.example/client/signer"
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

func use(step, name string, first *signer.Signer) (err error) {
	key := first
	switch step {
	case "sha3":
		_, err = key.Sign(nil, make([]byte, 32), crypto.SHA3_256)
	case "salt":
		_, err = key.Sign(nil, make([]byte, 32), &rsa.PSSOptions{Hash: crypto.SHA256, SaltLength: 20})
	case "denied":
		key, err = signer.New(socket, "billing/invoices", nil)
	case "foreign":
		key, err = signer.New(socket, "payments/jwt", first.Public())
	case "same":
		key, err = signer.New(socket, name, first.Public())
	case "active":
		key, err = signer.New(socket, name, nil)
	}
	if err == nil {
		err = handshake(key)
	}
	if err == nil && !key.Public().(interface{ Equal(crypto.PublicKey) bool }).Equal(first.Public()) {
		return errors.New("signed with another version")
	}
	return err
}

var socket = os.Getenv("LASTMILE_TRANSIT_SOCKET")

func main() {
	signers := map[string]*signer.Signer{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		step, name, _ := strings.Cut(lines.Text(), " ")
		var err error
		if signers[name] == nil {
			signers[name], err = signer.New(socket, name, nil)
		}
		if err == nil {
			err = use(step, name, signers[name])
		}
		if refusal, ok := errors.AsType[*signer.Error](err); ok && refusal.Reason != "" {
			fmt.Println(refusal.Reason, refusal.Performed)
		} else if err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("signed")
		}
	}
}
