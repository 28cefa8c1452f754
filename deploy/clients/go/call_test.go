package lastmile

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	pb "lastmile.example/lastmile/lastmilev1"
)

func failingOnce() *fakeBroker {
	return &fakeBroker{refusals: []*status.Status{refusal("TOKEN_UNREACHABLE", PerformedUnknown)}}
}

func TestAttemptsShareARequestIDButCallsDoNot(t *testing.T) {
	broker := failingOnce()
	client := clientOf(t, broker)
	request := &pb.SignRequest{}
	must(client.Sign(patient(t), request))
	must(client.Sign(patient(t), request))
	must(client.Sign(patient(t), &pb.SignRequest{RequestId: []byte("the caller's own ID")}))
	must(client.GenerateDataKey(patient(t), &pb.GenerateDataKeyRequest{RequestId: []byte("the caller's own ID")}))
	if ids := broker.seen(); len(ids[0]) != 16 || ids[1] != ids[0] || ids[2] == ids[0] || ids[3] != "the caller's own ID" || ids[4] != "" {
		t.Errorf("got %q", ids)
	}
}

func TestGuessIsNotRepeated(t *testing.T) {
	_, err := clientOf(t, failingOnce()).Decrypt(patient(t), &pb.DecryptRequest{Ciphertext: []byte("LMc\x01\x00\x00\x03")})
	wantError(t, err, "TOKEN_UNREACHABLE", PerformedUnknown)
}

func TestResultWithoutItsEncryptionContextIsWithheld(t *testing.T) {
	aead := clientOf(t, &fakeBroker{}).AEAD("data")
	must(aead.DecryptWithContext(patient(t), nil, nil))
	aead.EncryptionContext = map[string]string{"tenant": "acme"}
	plaintext, err := aead.DecryptWithContext(patient(t), nil, nil)
	wantError(t, err, "PROTOCOL_MISMATCH", PerformedYes)
	if plaintext != nil {
		t.Error("returned the plaintext")
	}
}

func TestClientLeavesABrokerThatCannotServe(t *testing.T) {
	s := newSite(t)
	config := presenting(issue(s.ca, testBroker))
	healthy := &fakeBroker{}
	client := must(s.connect(fields{"target": s.serve(failingOnce(), config) + "," + s.serve(healthy, config)}))
	client.connector.targetIndex = 0
	// A slow machine can exceed the short connect timeout, which also fails over.
	client.connector.failedDials = 2
	must(client.Sign(patient(t), &pb.SignRequest{}))
	if len(healthy.seen()) != 1 {
		t.Error("stayed with the first broker")
	}
}

func TestBadRequestIsNotSent(t *testing.T) {
	client := clientOf(t, &fakeBroker{})
	for _, request := range []*pb.SignRequest{nil, {Key: "\xff"}} {
		_, err := client.Sign(patient(t), request)
		wantError(t, err, "REQUEST_INVALID", PerformedNo)
	}
}

func TestPrintedMessagesHaveNoSecrets(t *testing.T) {
	secret := []byte("secret")
	printed := fmt.Sprintf("%v %+v %s %v %v %v",
		&pb.EncryptRequest{Key: "payments/data", Plaintext: secret, EncryptionContext: map[string]string{"a": "b"}},
		&pb.GenerateDataKeyResponse{Plaintext: secret, Log: &pb.LogPosition{}},
		&pb.AttestRequest{Evidence: []*pb.Evidence{{Content: secret}}},
		&pb.AttestResponse{Credential: "secret"},
		&pb.SignJwtResponse{Jwt: "secret"},
		(*pb.DecryptResponse)(nil).String())
	if strings.Contains(printed, "secret") || strings.Contains(printed, "PANIC") || !strings.Contains(printed, "payments/data") {
		t.Error(printed)
	}
}

func TestRefusalNamesItsAuditEntry(t *testing.T) {
	logged := must(refusal("POLICY_DENIED", PerformedNo).WithDetails(&errdetails.RequestInfo{RequestId: "a/17"}))
	_, err := clientOf(t, &fakeBroker{refusals: []*status.Status{logged}}).Sign(patient(t), &pb.SignRequest{})
	if got := wantError(t, err, "POLICY_DENIED", PerformedNo).Metadata; len(got) != 1 || got["entry"] != "a/17" {
		t.Errorf("got %v", got)
	}
}

func TestRequestIDsDifferAcrossRefillsOfTheBuffer(t *testing.T) {
	seen := map[string]bool{}
	for range 1000 {
		seen[string(newRequestID())] = true
	}
	if len(seen) != 1000 {
		t.Errorf("got %d IDs", len(seen))
	}
}

// recorder is a server's TLS that keeps the HTTP/2 bytes that it reads.
type recorder struct {
	credentials.TransportCredentials
	mu   sync.Mutex
	read []byte
}

type recordedConn struct {
	net.Conn
	to *recorder
}

func (r *recorder) ServerHandshake(socket net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secure, info, err := r.TransportCredentials.ServerHandshake(socket)
	return recordedConn{secure, r}, info, err
}

func (c recordedConn) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer)
	c.to.mu.Lock()
	defer c.to.mu.Unlock()
	c.to.read = append(c.to.read, buffer[:n]...)
	return n, err
}

func TestClientSendsNoBandwidthProbe(t *testing.T) {
	s := newSite(t)
	transport := &recorder{TransportCredentials: credentials.NewTLS(presenting(issue(s.ca, testBroker)))}
	client := must(s.connect(fields{"target": s.serveWith(&fakeBroker{}, transport)}))
	must(client.Sign(patient(t), &pb.SignRequest{}))
	must(client.Sign(patient(t), &pb.SignRequest{}))
	transport.mu.Lock()
	defer transport.mu.Unlock()
	// A PING frame with the payload of gRPC's probe.
	if strings.Contains(string(transport.read), "\x00\x00\x08\x06\x00\x00\x00\x00\x00\x02\x04\x10\x10") {
		t.Error("sent a probe")
	}
}

func TestAnyMethodIsRetriedWithOneRequestID(t *testing.T) {
	broker := &fakeBroker{refusals: []*status.Status{refusal("BUSY", PerformedNo), refusal("POLICY_DENIED", PerformedNo)}}
	_, err := Call(patient(t), clientOf(t, broker), pb.KeyUseClient.SignCertificate, &pb.SignCertificateRequest{})
	wantError(t, err, ReasonPolicyDenied, PerformedNo)
	if ids := broker.seen(); ids[0] == "" || ids[0] != ids[1] {
		t.Errorf("got %q", ids)
	}
}

func TestRandomBytesAreRequestedWithoutAnID(t *testing.T) {
	broker := &fakeBroker{}
	must(Call(patient(t), clientOf(t, broker), pb.KeyUseClient.GenerateRandom, &pb.GenerateRandomRequest{RequestId: newRequestID()}))
	if id := broker.seen()[0]; id != "" {
		t.Errorf("got %q", id)
	}
}

func TestOldBrokerGivesNoPartialKeySet(t *testing.T) {
	_, err := clientOf(t, &fakeBroker{}).GetKeySet(patient(t), "payments/jwt")
	wantError(t, err, ReasonProtocolMismatch, PerformedNo)
}
