package lastmile

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	pb "lastmile.example/lastmile/lastmilev1"
)

const (
	day          = 24 * time.Hour
	testBroker   = "spiffe://example.org/lastmile/broker"
	testWorkload = "spiffe://example.org/orders"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// patient returns a context whose deadline only ends a test that hangs.
func patient(t *testing.T) context.Context { return within(t, 2*time.Minute) }

func within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

func wantError(t *testing.T, err error, reason string, performed Performed) *Error {
	t.Helper()
	got, ok := errors.AsType[*Error](err)
	if !ok || got == nil || got.Reason != reason || got.Performed != performed {
		t.Fatalf("got %v, want %s with performed %s", err, reason, performed)
	}
	return got
}

func refusal(reason string, performed Performed, pairs ...string) *status.Status {
	metadata := map[string]string{"performed": string(performed)}
	for i := 0; i < len(pairs); i += 2 {
		metadata[pairs[i]] = pairs[i+1]
	}
	info := &errdetails.ErrorInfo{Domain: "lastmile", Reason: reason, Metadata: metadata}
	return must(status.New(codes.FailedPrecondition, "refused").WithDetails(info))
}

func asCA(c *x509.Certificate) { c.IsCA = true }

// issue returns a certificate with issuer's chain, or a root if issuer is nil.
func issue(issuer *tls.Certificate, id string, changes ...func(*x509.Certificate)) *tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-day), NotAfter: time.Now().Add(day),
		URIs: []*url.URL{must(url.Parse(id))}, BasicConstraintsValid: true,
	}
	template.Subject.CommonName = id
	for _, change := range changes {
		change(template)
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der := must(x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey))
	chain := append([][]byte{der}, issuer.Certificate...)
	return &tls.Certificate{Certificate: chain, PrivateKey: key, Leaf: must(x509.ParseCertificate(der))}
}

// site is an instance directory with a CA and a workload's certificate.
type site struct {
	*testing.T
	directory string
	ca        *tls.Certificate
}

func newSite(t *testing.T) site {
	s := site{t, t.TempDir(), issue(nil, "spiffe://example.org", asCA)}
	s.writeCertificate("bundle.pem", s.ca)
	workload := issue(s.ca, testWorkload)
	s.writeCertificate("svid.pem", workload)
	s.writeKey("svid.key", workload)
	return s
}

func (s site) write(name string, content []byte) {
	path := filepath.Join(s.directory, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
		s.Fatal(err)
	}
}

func (s site) writeCertificate(name string, c *tls.Certificate) {
	s.write(name, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw}))
}

func (s site) writeKey(name string, c *tls.Certificate) {
	s.write(name, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(c.PrivateKey))}))
}

// connect writes a profile and reads it. A nil value removes a field.
func (s site) connect(changes map[string]any, with ...Option) (*Client, error) {
	fields := map[string]any{
		"target": "127.0.0.1:7443", "brokerId": testBroker, "certificate": "svid.pem", "key": "svid.key", "trustBundle": "bundle.pem",
	}
	for name, value := range changes {
		fields[name] = value
		if value == nil {
			delete(fields, name)
		}
	}
	s.write("client/orders.json", must(json.Marshal(fields)))
	client, err := Connect("orders", append(with, WithInstance(s.directory))...)
	if err == nil {
		s.Cleanup(func() { client.Close() })
	}
	return client, err
}

func (s site) serve(broker pb.KeyUseServer, config *tls.Config) string {
	return s.serveWith(broker, credentials.NewTLS(config))
}

func (s site) serveWith(broker pb.KeyUseServer, transport credentials.TransportCredentials) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	server := grpc.NewServer(grpc.Creds(transport))
	pb.RegisterKeyUseServer(server, broker)
	go server.Serve(listener)
	s.Cleanup(server.Stop)
	return listener.Addr().String()
}

func presenting(certificate *tls.Certificate) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{*certificate}}
}

func clientOf(t *testing.T, broker pb.KeyUseServer, with ...Option) *Client {
	s := newSite(t)
	return must(s.connect(map[string]any{"target": s.serve(broker, presenting(issue(s.ca, testBroker)))}, with...))
}

// fakeBroker records its unary requests. It ignores encryption contexts.
type fakeBroker struct {
	pb.UnimplementedKeyUseServer
	stream func(pb.KeyUse_SignStreamServer) error

	mu         sync.Mutex
	requestIDs []string
	// refusals are the answers to the first unary requests.
	refusals []*status.Status
}

func (b *fakeBroker) record(id []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requestIDs = append(b.requestIDs, string(id))
	if len(b.requestIDs) > len(b.refusals) {
		return nil
	}
	return b.refusals[len(b.requestIDs)-1].Err()
}

func (b *fakeBroker) seen() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requestIDs
}

func (b *fakeBroker) Sign(_ context.Context, r *pb.SignRequest) (*pb.SignResponse, error) {
	return &pb.SignResponse{Signature: []byte("unary")}, b.record(r.RequestId)
}

func (b *fakeBroker) SignStream(pipe pb.KeyUse_SignStreamServer) error { return b.stream(pipe) }

func (b *fakeBroker) Decrypt(_ context.Context, r *pb.DecryptRequest) (*pb.DecryptResponse, error) {
	return &pb.DecryptResponse{Plaintext: []byte("secret")}, b.record(r.RequestId)
}

func (b *fakeBroker) GenerateDataKey(_ context.Context, r *pb.GenerateDataKeyRequest) (*pb.GenerateDataKeyResponse, error) {
	return &pb.GenerateDataKeyResponse{}, b.record(r.RequestId)
}

func (b *fakeBroker) GenerateRandom(_ context.Context, r *pb.GenerateRandomRequest) (*pb.GenerateRandomResponse, error) {
	return &pb.GenerateRandomResponse{}, b.record(r.RequestId)
}

func (b *fakeBroker) SignCertificate(_ context.Context, r *pb.SignCertificateRequest) (*pb.SignCertificateResponse, error) {
	return &pb.SignCertificateResponse{}, b.record(r.RequestId)
}

// GetPublicKey returns no key set.
func (b *fakeBroker) GetPublicKey(context.Context, *pb.GetPublicKeyRequest) (*pb.GetPublicKeyResponse, error) {
	return &pb.GetPublicKeyResponse{Jwk: "{}"}, nil
}

// contextBroker hands the context of each Mac request to the test.
type contextBroker struct {
	pb.UnimplementedKeyUseServer
	contexts chan context.Context
}

func newContextBroker() *contextBroker {
	return &contextBroker{contexts: make(chan context.Context, 8)}
}

func (b *contextBroker) Mac(ctx context.Context, _ *pb.MacRequest) (*pb.MacResponse, error) {
	b.contexts <- ctx
	return &pb.MacResponse{}, nil
}
