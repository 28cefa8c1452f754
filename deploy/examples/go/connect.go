package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// profile is a client profile from the instance's client directory. Relative paths start at the instance.
type profile struct {
	Target        string `json:"target"`
	BrokerID      string `json:"brokerId"`
	BrokerDNSName string `json:"brokerDnsName"`
	Certificate   string `json:"certificate"`
	Key           string `json:"key"`
	TrustBundle   string `json:"trustBundle"`
}

func readProfile(instance, name string) (profile, error) {
	var p profile
	text, err := os.ReadFile(filepath.Join(instance, "client", name+".json"))
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(text, &p); err != nil {
		return p, err
	}
	for _, path := range []*string{&p.Certificate, &p.Key, &p.TrustBundle} {
		if !filepath.IsAbs(*path) {
			*path = filepath.Join(instance, *path)
		}
	}
	return p, nil
}

// connect opens a mutual TLS connection with the workload's X.509-SVID and verifies that the server is the broker.
//
// The broker is identified by its SPIFFE ID, because other workloads in the trust domain can have DNS names too.
// ServerName is optional. It must be a DNS name, because gRPC also sends it as :authority, where a SPIFFE ID is invalid.
func connect(p profile) (*grpc.ClientConn, error) {
	bundle, err := os.ReadFile(p.TrustBundle)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(bundle) {
		return nil, fmt.Errorf("%s contains no certificate", p.TrustBundle)
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13,
		ServerName: p.BrokerDNSName,
		// Reload for every connection, because SVIDs are renewed while the program runs.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			svid, err := tls.LoadX509KeyPair(p.Certificate, p.Key)
			return &svid, err
		},
		// The default verification needs a host name, which an SVID need not have. VerifyConnection replaces it.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
			for _, certificate := range state.PeerCertificates[1:] {
				options.Intermediates.AddCert(certificate)
			}
			if _, err := state.PeerCertificates[0].Verify(options); err != nil {
				return err
			}
			uris := state.PeerCertificates[0].URIs
			if len(uris) != 1 || uris[0].String() != p.BrokerID {
				return fmt.Errorf("the server is %v, not %s", uris, p.BrokerID)
			}
			return nil
		},
	}
	first, _, _ := strings.Cut(p.Target, ",")
	return grpc.NewClient(first, grpc.WithTransportCredentials(credentials.NewTLS(config)))
}
