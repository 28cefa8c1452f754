// Package lastmile uses keys through a Lastmile broker. See docs/integrations/go-library.md.
//
// The requests and responses are the messages of package lastmilev1, which documents their fields. A method never
// changes its request, and retries within the context's deadline, or [WithTimeout] if there is none. Every error is an [*Error].
package lastmile

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	pb "lastmile.example/lastmile/lastmilev1"
)

// Client calls the brokers of one client profile. It is safe for concurrent use, so a program needs only one.
type Client struct {
	connector   *connector
	timeout     time.Duration
	allowsAESV3 bool
	// cache is nil without [WithDataKeyCache].
	cache *dataKeyCache
	// envelopeVersionByKey has the envelopeVersion that each key supported when it was looked up.
	envelopeVersionByKey sync.Map
	// signing counts the running calls of Sign that can be streamed.
	signing atomic.Int64
}

// Close lets running attempts finish, and fails later calls and retries with CLIENT_CLOSED. It always returns nil.
func (c *Client) Close() error {
	c.connector.close()
	c.cache.close()
	return nil
}

// Sign signs a message or a digest. Concurrent calls share one stream, each with its own deadline, retries and error.
func (c *Client) Sign(ctx context.Context, request *pb.SignRequest) (*pb.SignResponse, error) {
	// Only a unary call can be cancelled at the broker, which matters for a wait.
	if request.GetWaitForApproval() || proto.Size(request) > maxStreamedBytes {
		return Call(ctx, c, pb.KeyUseClient.Sign, request)
	}
	c.signing.Add(1)
	defer c.signing.Add(-1)
	return call(ctx, c, request, func(ctx context.Context, r route, request *pb.SignRequest) (*pb.SignResponse, *Error) {
		return r.streams.sign(ctx, r, request, c.signing.Load() > 1)
	})
}

// Verify verifies a signature. One that is not valid is the error VERIFICATION_FAILED. If older key versions
// were left untried, the error is VERIFICATION_INCOMPLETE.
func (c *Client) Verify(ctx context.Context, request *pb.VerifyRequest) (*pb.VerifyResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.Verify, request)
}

// SignJWT builds and signs a JWT.
func (c *Client) SignJWT(ctx context.Context, request *pb.SignJwtRequest) (*pb.SignJwtResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.SignJwt, request)
}

// Encrypt encrypts up to 64 KiB. For more, use [Client.Seal].
func (c *Client) Encrypt(ctx context.Context, request *pb.EncryptRequest) (*pb.EncryptResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.Encrypt, request)
}

// Decrypt decrypts a ciphertext or a wrapped data key. For an envelope, use [Client.Open].
func (c *Client) Decrypt(ctx context.Context, request *pb.DecryptRequest) (*pb.DecryptResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.Decrypt, request)
}

// ReEncrypt re-encrypts a ciphertext under the active version, without revealing the plaintext.
func (c *Client) ReEncrypt(ctx context.Context, request *pb.ReEncryptRequest) (*pb.ReEncryptResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.ReEncrypt, request)
}

// GenerateDataKey returns a new data key, in plaintext and wrapped. Each retry gets another key, and is charged.
func (c *Client) GenerateDataKey(ctx context.Context, request *pb.GenerateDataKeyRequest) (*pb.GenerateDataKeyResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.GenerateDataKey, request)
}

// MAC computes an HMAC.
func (c *Client) MAC(ctx context.Context, request *pb.MacRequest) (*pb.MacResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.Mac, request)
}

// VerifyMAC verifies an HMAC, with the errors of [Client.Verify].
func (c *Client) VerifyMAC(ctx context.Context, request *pb.VerifyMacRequest) (*pb.VerifyMacResponse, error) {
	return Call(ctx, c, pb.KeyUseClient.VerifyMac, request)
}

// GetPublicKey returns a public key. Unless the request is Passive, the next rotation waits for this workload.
// A version with a key pair on each token needs All or WithPrevious.
func (c *Client) GetPublicKey(ctx context.Context, request *pb.GetPublicKeyRequest) (*pb.GetPublicKeyResponse, error) {
	response, err := Call(ctx, c, pb.KeyUseClient.GetPublicKey, request)
	if err != nil {
		return nil, err
	}
	wantsEveryKey := request.All || request.WithPrevious
	if len(response.OtherJwks) > 0 && !wantsEveryKey {
		const message = "%s@%d has %d key pairs, one on each token, so one public key verifies only some of its signatures: use GetKeySet, or set All"
		return nil, invalid(message, request.Key, response.Version, 1+len(response.OtherJwks))
	}
	return response, nil
}

// GetKeySet returns a JWK Set (RFC 7517) with every version of key that a verifier should accept: previous, active and
// next. Fetch it regularly, because a rotation waits until this workload has the next version.
func (c *Client) GetKeySet(ctx context.Context, key string) ([]byte, error) {
	response, err := c.GetPublicKey(ctx, &pb.GetPublicKeyRequest{Key: key, WithNext: true, WithPrevious: true})
	if err != nil {
		return nil, err
	}
	if response.KeySet == "" {
		return nil, &Error{Reason: ReasonProtocolMismatch, Performed: PerformedNo, Message: "the broker returned no key set"}
	}
	return []byte(response.KeySet), nil
}
