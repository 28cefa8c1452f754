package lastmile

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// selfSign returns the certificate of a workload whose identity is a token (RFC 8705, section 2.2). A client keeps it
// for life, because credentials are bound to it. The broker checks its dates, so they suit any clock.
func selfSign(keyFile *location) (*tls.Certificate, error) {
	key, err := ownKey(keyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read or create a P-256 key in %s: %w", keyFile, err)
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "lastmile-client"},
		NotBefore:             time.Unix(0, 0),
		NotAfter:              time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// ownKey returns the key in file, which it creates if it is missing. Without a file, the key exists only in memory.
func ownKey(file *location) (*ecdsa.PrivateKey, error) {
	fresh, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil || file == nil {
		return fresh, err
	}
	if !file.isText && !exists(file.value()) {
		if err := createKeyFile(file.value(), fresh); err != nil {
			return nil, withoutPath(err)
		}
	}
	text, err := file.read(decode)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("it is not PEM")
	}
	parsed, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("it holds another kind of key, or is not PKCS#8")
	}
	return key, nil
}

// createKeyFile creates file atomically, with mode 0600. If several processes race, one wins and all read its key.
func createKeyFile(file string, key *ecdsa.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	draft, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(draft.Name())
	written := pem.Encode(draft, &pem.Block{Type: "PRIVATE KEY", Bytes: der})
	if err := errors.Join(written, draft.Sync(), draft.Close()); err != nil {
		return err
	}
	if err := os.Link(draft.Name(), file); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
