package lastmile

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "lastmile.example/lastmile/lastmilev1"
)

// route is the connection and the credential of one attempt. The credential is empty if the SVID is the identity.
type route struct {
	*connection
	credential string
}

func (r route) withCredential(ctx context.Context) context.Context {
	if r.credential == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "lastmile-credential", r.credential)
}

// sender makes one attempt.
type sender[In, Out any] func(context.Context, route, In) (Out, *Error)

// unary returns the sender for a method of the stub.
func unary[In, Out any](method func(pb.KeyUseClient, context.Context, In, ...grpc.CallOption) (Out, error)) sender[In, Out] {
	return func(ctx context.Context, r route, request In) (Out, *Error) {
		var server peer.Peer
		response, err := method(pb.NewKeyUseClient(r.channel), r.withCredential(ctx), request, grpc.Peer(&server))
		if err == nil {
			return response, nil
		}
		// gRPC sets the peer once the request has an HTTP/2 stream.
		if server.Addr == nil {
			return response, fromStatus(ctx, status.Convert(err), PerformedNo)
		}
		return response, fromStatus(ctx, status.Convert(err), PerformedUnknown)
	}
}

// Call calls any unary method of the KeyUse service with the client's identity, retries and errors:
//
//	issued, err := lastmile.Call(ctx, client, pb.KeyUseClient.SignCertificate, request)
func Call[In, Out proto.Message](
	ctx context.Context,
	client *Client,
	method func(pb.KeyUseClient, context.Context, In, ...grpc.CallOption) (Out, error),
	request In,
) (Out, error) {
	return call(ctx, client, request, unary(method))
}

// call sends a copy of request, with the same request ID in every attempt.
func call[In, Out proto.Message](ctx context.Context, c *Client, request In, send sender[In, Out]) (Out, error) {
	var none, response Out
	if !request.ProtoReflect().IsValid() {
		return none, invalid("the request is nil")
	}
	// A request that cannot be encoded would end the stream for all others.
	if _, err := proto.Marshal(request); err != nil {
		return none, invalid("the request cannot be encoded: %v", err)
	}
	request = proto.CloneOf(request)
	setRequestID(request)
	ciphertext := ciphertextOf(request)
	// Under maxDecryptions, the broker charges each retry.
	retries := retrier{idempotent: !isGuessLimited(ciphertext), waitsForApproval: waitsForApproval(request)}
	attempt := func(ctx context.Context) *Error {
		return c.attempt(ctx, func(r route) (err *Error) {
			response, err = send(ctx, r, request)
			return err
		})
	}
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	err := traced(ctx, request, func(ctx context.Context) *Error { return retries.run(ctx, attempt) })
	if err != nil {
		return none, withFormatHint(err, ciphertext)
	}
	if ignoresEncryptionContext(request, response) {
		return none, withheld(ReasonProtocolMismatch, "the broker ignored the encryption context")
	}
	if err := checkVerdict(response); err != nil {
		return none, err
	}
	return response, nil
}

// verdict is the response of Verify and of VerifyMac.
type verdict interface {
	GetValid() bool
	GetVersion() uint32
	GetVersionsUntried() bool
}

// checkVerdict returns an error for a signature or a MAC that is not valid.
func checkVerdict(response any) *Error {
	result, ok := response.(verdict)
	if !ok || result.GetValid() {
		return nil
	}
	subject := "signature"
	if _, ok := response.(*pb.VerifyMacResponse); ok {
		subject = "MAC"
	}
	err := withheld(ReasonVerificationFailed, "the %s is not valid", subject)
	if result.GetVersionsUntried() {
		const message = "no key version that the broker tried matches the %s, but it left others untried: set Version"
		err = withheld(ReasonVerificationIncomplete, message, subject)
	}
	err.Metadata = map[string]string{"version": fmt.Sprint(result.GetVersion())}
	return err
}

// withDeadline applies the client's timeout if ctx has no deadline.
func (c *Client) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.timeout)
}

// attempt runs send on the current connection, and prepares the next attempt if it fails.
func (c *Client) attempt(ctx context.Context, send func(route) *Error) *Error {
	conn, err := c.connector.acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.release()
	r := route{connection: conn}
	if conn.profile.tokens != nil {
		if r.credential, err = conn.attester.get(ctx); err != nil {
			return c.connector.afterFailure(conn, err)
		}
	}
	if err = send(r); err == nil {
		return nil
	}
	if r.credential != "" {
		err = conn.attester.afterFailure(r.credential, err)
	}
	return c.connector.afterFailure(conn, err)
}

func setRequestID(request proto.Message) {
	// A generated secret is handed out once, so its request has no ID to repeat.
	switch generate := request.(type) {
	case *pb.GenerateDataKeyRequest:
		generate.RequestId = nil
		return
	case *pb.GenerateRandomRequest:
		generate.RequestId = nil
		return
	}
	message := request.ProtoReflect()
	if field := message.Descriptor().Fields().ByName("request_id"); field != nil && !message.Has(field) {
		message.Set(field, protoreflect.ValueOfBytes(newRequestID()))
	}
}

// randomBytes is buffered, because each read of crypto/rand can be a system call.
var (
	randomMu    sync.Mutex
	randomBytes = bufio.NewReader(rand.Reader)
)

func newRequestID() []byte {
	randomMu.Lock()
	defer randomMu.Unlock()
	id := make([]byte, 16)
	if _, err := io.ReadFull(randomBytes, id); err != nil {
		rand.Read(id)
	}
	return id
}

func ciphertextOf(request any) []byte {
	if r, ok := request.(interface{ GetCiphertext() []byte }); ok {
		return r.GetCiphertext()
	}
	return nil
}

func waitsForApproval(request any) bool {
	r, ok := request.(interface{ GetWaitForApproval() bool })
	return ok && r.GetWaitForApproval()
}

func ignoresEncryptionContext(request, response any) bool {
	r, ok := request.(interface{ GetEncryptionContext() map[string]string })
	if !ok || len(r.GetEncryptionContext()) == 0 {
		return false
	}
	result, ok := response.(interface{ GetEncryptionContextBound() bool })
	return !ok || !result.GetEncryptionContextBound()
}
