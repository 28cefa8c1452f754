package lastmile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
)

// Source returns the workload's current certificate, with its Leaf, and the roots of the broker's trust domain.
// The client calls it for each new connection, possibly concurrently. Package spiffe has one for go-spiffe.
type Source func(trustDomain string) (*tls.Certificate, *x509.CertPool, error)

// fileSource returns the Source for a profile's files.
func fileSource(p *profile) Source {
	certificate := lastGood(func() (*tls.Certificate, error) { return readKeyPair(p.certificate, p.key) })
	if p.tokens != nil {
		certificate = sync.OnceValues(func() (*tls.Certificate, error) { return selfSign(p.key) })
	}
	bundle := lastGood(func() (*x509.CertPool, error) { return readBundle(p.trustBundle) })
	return func(string) (*tls.Certificate, *x509.CertPool, error) {
		own, err := certificate()
		if err != nil {
			return nil, nil, err
		}
		roots, err := bundle()
		return own, roots, err
	}
}

// lastGood makes read return its last good result while a renewal has left its files missing or half written.
func lastGood[T any](read func() (*T, error)) func() (*T, error) {
	var mu sync.Mutex
	var last *T
	return func() (*T, error) {
		mu.Lock()
		defer mu.Unlock()
		next, err := read()
		if err != nil {
			// A renewal can switch both files between the reads of the certificate and the key.
			next, err = read()
		}
		if err == nil {
			last = next
		} else if last == nil {
			return nil, err
		}
		return last, nil
	}
}

// requireID makes source fail if its SVID is not the one that the profile selects.
func requireID(source Source, id string) Source {
	return func(trustDomain string) (*tls.Certificate, *x509.CertPool, error) {
		certificate, roots, err := source(trustDomain)
		if err == nil && !hasOnlyID(certificate.Leaf, id) {
			return nil, nil, fmt.Errorf("the source's SVID is %v, but the profile's spiffeId is %s", certificate.Leaf.URIs, id)
		}
		return certificate, roots, err
	}
}

func readPEM(field string, file *location) ([]byte, error) {
	text, err := file.read(decode)
	if err != nil {
		return nil, unsent(ReasonSVIDMissing, "%s: %v", field, err)
	}
	return text, nil
}

func readKeyPair(certificateFile, keyFile *location) (*tls.Certificate, error) {
	chain, err := readPEM("certificate", certificateFile)
	if err != nil {
		return nil, err
	}
	key, err := readPEM("key", keyFile)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", certificateFile, keyFile, err)
	}
	pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
	return &pair, err
}

func readBundle(file *location) (*x509.CertPool, error) {
	text, err := readPEM("trustBundle", file)
	if err != nil {
		return nil, err
	}
	if bytes.Count(text, []byte("-----BEGIN CERTIFICATE")) != bytes.Count(text, []byte("-----END CERTIFICATE-----")) {
		return nil, fmt.Errorf("the trust bundle %s has an incomplete certificate", file)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("the trust bundle %s has no certificate", file)
	}
	return roots, nil
}

// verifyBroker checks the server's chain and its SPIFFE ID. Any workload of the trust domain has a valid chain.
func verifyBroker(chain []*x509.Certificate, roots *x509.CertPool, brokerID string) error {
	// Without roots, crypto/x509 would trust the system's.
	if roots == nil {
		return fmt.Errorf("there is no trust bundle for %s", brokerID)
	}
	leaf := chain[0]
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, certificate := range chain[1:] {
		options.Intermediates.AddCert(certificate)
	}
	if _, err := leaf.Verify(options); err != nil {
		return err
	}
	if leaf.IsCA {
		return fmt.Errorf("the server is a CA, not %s", brokerID)
	}
	if !hasOnlyID(leaf, brokerID) {
		return fmt.Errorf("the server is %v, not %s", leaf.URIs, brokerID)
	}
	return nil
}

func hasOnlyID(leaf *x509.Certificate, id string) bool {
	return len(leaf.URIs) == 1 && leaf.URIs[0].String() == id
}
