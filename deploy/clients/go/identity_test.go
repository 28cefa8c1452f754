package lastmile

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "lastmile.example/lastmile/lastmilev1"
)

func TestImpostorGetsNoRequest(t *testing.T) {
	s := newSite(t)
	workload := issue(s.ca, testWorkload)
	for name, certificate := range map[string]*tls.Certificate{
		"another workload":     workload,
		"another CA":           issue(issue(nil, "spiffe://example.org", asCA), testBroker),
		"issued by a workload": issue(workload, testBroker),
		"a CA":                 issue(s.ca, testBroker, asCA),
		"expired":              issue(s.ca, testBroker, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }),
		"two URI SANs":         issue(s.ca, testBroker, func(c *x509.Certificate) { c.URIs = append(c.URIs, workload.Leaf.URIs...) }),
	} {
		t.Run(name, func(t *testing.T) {
			broker := &fakeBroker{}
			client := must(s.connect(fields{"target": s.serve(broker, presenting(certificate))}))
			_, err := client.Sign(patient(t), &pb.SignRequest{})
			wantError(t, err, "BROKER_UNTRUSTED", PerformedNo)
			if len(broker.seen()) > 0 {
				t.Error("the request was sent")
			}
		})
	}
}

func TestBrokerMayHaveAnIntermediateCA(t *testing.T) {
	s := newSite(t)
	certificate := issue(issue(s.ca, "spiffe://example.org/intermediate", asCA), testBroker)
	client := must(s.connect(fields{"target": s.serve(&fakeBroker{}, presenting(certificate))}))
	must(client.Sign(patient(t), &pb.SignRequest{}))
}

func TestRejectedCertificateIsNotAnOutage(t *testing.T) {
	s := newSite(t)
	config := presenting(issue(s.ca, testBroker))
	config.ClientAuth = tls.RequireAndVerifyClientCert
	config.ClientCAs = x509.NewCertPool()
	_, err := must(s.connect(fields{"target": s.serve(&fakeBroker{}, config)})).Sign(patient(t), &pb.SignRequest{})
	wantError(t, err, "SVID_UNTRUSTED", PerformedNo)
}

func TestHalfReplacedPairKeepsTheLastGoodOne(t *testing.T) {
	s := newSite(t)
	source := must(s.connect(nil)).connector.source
	first, _, _ := source("")
	next := issue(s.ca, testWorkload)
	s.writeCertificate("svid.pem", next)
	if got, _, err := source(""); err != nil || got != first {
		t.Errorf("did not keep the first pair: %v", err)
	}
	s.writeKey("svid.key", next)
	if got, _, err := source(""); err != nil || !got.Leaf.Equal(next.Leaf) {
		t.Errorf("did not take the new pair: %v", err)
	}
}

func TestSourceMustHaveTheSelectedID(t *testing.T) {
	s := newSite(t)
	source := WithSource(must(s.connect(nil)).connector.source)
	profile := fields{"workloadApi": true, "spiffeId": testWorkload, "certificate": nil, "key": nil, "trustBundle": nil}
	must(s.connect(profile, source))
	profile["spiffeId"] = testBroker
	_, err := s.connect(profile, source)
	wantError(t, err, "SVID_INVALID", PerformedNo)
}

func TestRacingProcessesShareOneKeyFile(t *testing.T) {
	directory := t.TempDir()
	var keys [8]*ecdsa.PrivateKey
	var racing sync.WaitGroup
	for i := range keys {
		racing.Go(func() { keys[i] = must(ownKey(fileLocation(directory, "pod.key"))) })
	}
	racing.Wait()
	for _, key := range keys {
		if !key.Equal(keys[0]) {
			t.Fatal("the keys differ")
		}
	}
	if files := must(os.ReadDir(directory)); len(files) != 1 {
		t.Errorf("left %v", files)
	}
}

func TestSelfSignedCertificateLastsForTheClientsLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := must(newSite(t).connect(fields{"certificate": nil, "key": nil, "evidence": fields{"from": "file", "path": "token"}})).connector.source
		first, _, _ := source("")
		time.Sleep(4000 * day)
		if next, _, err := source(""); err != nil || next != first {
			t.Errorf("the certificate changed: %v", err)
		}
		if first.Leaf.NotBefore.Unix() != 0 || first.Leaf.NotAfter.Year() != 9999 {
			t.Error("the dates depend on the clock")
		}
	})
}

func TestMissingFileDiffersFromAnInvalidOne(t *testing.T) {
	s := newSite(t)
	s.write("empty.pem", nil)
	for _, field := range []string{"certificate", "key", "trustBundle"} {
		_, err := s.connect(fields{field: "absent.pem"})
		wantError(t, err, "SVID_MISSING", PerformedNo)
		_, err = s.connect(fields{field: "empty.pem"})
		wantError(t, err, "SVID_INVALID", PerformedNo)
	}
}

func TestBundleIsReplacedOnlyByACompleteOne(t *testing.T) {
	s := newSite(t)
	source := must(s.connect(nil)).connector.source
	want := x509.NewCertPool()
	want.AddCert(s.ca.Leaf)
	check := func(state string) {
		if _, roots, err := source(""); err != nil || !roots.Equal(want) {
			t.Errorf("wrong roots from a bundle that is %s: %v", state, err)
		}
	}
	var next []byte
	roots := x509.NewCertPool()
	for range 2 {
		ca := issue(nil, "spiffe://example.org", asCA)
		roots.AddCert(ca.Leaf)
		s.writeCertificate("next.pem", ca)
		next = slices.Concat(next, []byte("\ufeff"), must(os.ReadFile(filepath.Join(s.directory, "next.pem"))))
	}
	os.Remove(filepath.Join(s.directory, "bundle.pem"))
	check("missing")
	s.write("bundle.pem", nil)
	check("empty")
	s.write("bundle.pem", next[:len(next)-100])
	check("half written")
	s.write("bundle.pem", next)
	want = roots
	check("concatenated with byte-order marks")
}

func TestFirstReadIsRepeatedDuringARenewal(t *testing.T) {
	reads := 0
	read := lastGood(func() (*int, error) {
		if reads++; reads == 1 {
			return nil, os.ErrNotExist
		}
		return &reads, nil
	})
	if _, err := read(); err != nil {
		t.Fatal(err)
	}
}
