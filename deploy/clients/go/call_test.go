package lastmile

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"regexp"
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

func TestLoggedValuesHaveNoSecrets(t *testing.T) {
	var logged strings.Builder
	// JSON would have these bytes in base64, as c2VjcmV0.
	secret := []byte("secret")
	slog.New(slog.NewJSONHandler(&logged, nil)).Info("called",
		"request", &pb.EncryptRequest{Key: "payments/data", Plaintext: secret},
		"response", &pb.SignJwtResponse{Jwt: "secret"},
		"none", (*pb.DecryptResponse)(nil),
		"profile", Profile{Key: "secret"})
	if text := logged.String(); regexp.MustCompile("secret|c2VjcmV0|panic").MatchString(text) || !strings.Contains(text, "payments/data") {
		t.Error(text)
	}
}

// verdictBroker gives the verdict that the key's name says.
type verdictBroker struct{ pb.UnimplementedKeyUseServer }

func (verdictBroker) Verify(_ context.Context, r *pb.VerifyRequest) (*pb.VerifyResponse, error) {
	return &pb.VerifyResponse{Valid: r.Key == "valid", VersionsUntried: r.Key == "untried", Version: 3}, nil
}

func (verdictBroker) VerifyMac(_ context.Context, r *pb.VerifyMacRequest) (*pb.VerifyMacResponse, error) {
	return &pb.VerifyMacResponse{Valid: r.Key == "valid", VersionsUntried: r.Key == "untried", Version: 3}, nil
}

func TestOnlyAValidSignatureOrMACHasNoError(t *testing.T) {
	client := clientOf(t, verdictBroker{})
	ctx := patient(t)
	for _, verify := range []func(key string) (verdict, error){
		func(key string) (verdict, error) { return client.Verify(ctx, &pb.VerifyRequest{Key: key}) },
		func(key string) (verdict, error) { return client.VerifyMAC(ctx, &pb.VerifyMacRequest{Key: key}) },
		func(key string) (verdict, error) {
			return Call(ctx, client, pb.KeyUseClient.Verify, &pb.VerifyRequest{Key: key})
		},
	} {
		if result := must(verify("valid")); !result.GetValid() || result.GetVersion() != 3 {
			t.Errorf("got %v", result)
		}
		wantError(t, errorOf(verify("untried")), ReasonVerificationIncomplete, PerformedYes)
		if err := wantError(t, errorOf(verify("forged")), ReasonVerificationFailed, PerformedYes); err.Metadata["version"] != "3" {
			t.Errorf("got %v", err.Metadata)
		}
	}
}

// pairsBroker has a key pair on each of two tokens.
type pairsBroker struct{ pb.UnimplementedKeyUseServer }

func (pairsBroker) GetPublicKey(context.Context, *pb.GetPublicKeyRequest) (*pb.GetPublicKeyResponse, error) {
	return &pb.GetPublicKeyResponse{Version: 3, Jwk: "a", OtherJwks: []string{"b"}, KeySet: "{}"}, nil
}

func TestNoSinglePublicKeyStandsForSeveral(t *testing.T) {
	client := clientOf(t, pairsBroker{})
	ctx := patient(t)
	for _, request := range []*pb.GetPublicKeyRequest{{Key: "k"}, {Key: "k", Passive: true}, {Key: "k", WithNext: true}} {
		err := wantError(t, errorOf(client.GetPublicKey(ctx, request)), ReasonRequestInvalid, PerformedNo)
		if !strings.HasPrefix(err.Message, "k@3 has 2 key pairs") {
			t.Error(err)
		}
	}
	wantError(t, errorOf(client.Signer(ctx, "k", nil)), ReasonRequestInvalid, PerformedNo)
	must(client.GetPublicKey(ctx, &pb.GetPublicKeyRequest{All: true}))
	must(client.GetKeySet(ctx, "k"))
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
