package lastmile

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"slices"
	"time"

	pb "lastmile.example/lastmile/lastmilev1"
)

// Signer is a crypto.Signer for an ECDSA, RSA or Ed25519 key. It signs with one version, so that its signatures match
// Public after a rotation. Set its fields before the first use.
type Signer struct {
	// Timeout limits each signature. The default is the client's.
	Timeout time.Duration
	// WaitForApproval makes Sign wait for an approval, within Timeout.
	WaitForApproval bool
	// RequestContext describes every use.
	RequestContext *pb.RequestContext

	client     *Client
	key        string
	version    uint32
	kid        string
	algorithms []string
	public     publicKey
}

type publicKey interface{ Equal(crypto.PublicKey) bool }

// Signer pins the version of key that has the given public key, such as a certificate's. With nil, it pins the active
// version. The call acknowledges a prepared version, so a rotation that waits for this workload continues.
func (c *Client) Signer(ctx context.Context, key string, public crypto.PublicKey) (*Signer, error) {
	active, err := c.signer(ctx, &pb.GetPublicKeyRequest{Key: key, WithNext: true})
	if public == nil || (err == nil && active.public.Equal(public)) {
		return active, err
	}
	watched, err := Call(ctx, c, pb.KeyUseClient.WatchKeys, &pb.WatchKeysRequest{Keys: []string{key}, Passive: true})
	if err != nil {
		return nil, err
	}
	for _, each := range watched.Keys {
		for _, version := range slices.Backward(each.Versions) {
			if len(version.Jwks) != 1 {
				continue
			}
			other, err := c.signer(ctx, &pb.GetPublicKeyRequest{Key: key, Version: version.Version, Passive: true})
			if err != nil || other.public.Equal(public) {
				return other, err
			}
		}
	}
	return nil, invalid("no version of %s that this workload may use has this public key on all its tokens", key)
}

func (c *Client) signer(ctx context.Context, request *pb.GetPublicKeyRequest) (*Signer, error) {
	found, err := Call(ctx, c, pb.KeyUseClient.GetPublicKey, request)
	if err != nil {
		return nil, err
	}
	if len(found.OtherJwks) > 0 {
		return nil, invalid("each token has its own key pair for %s: create the key with one --token", request.Key)
	}
	var parsed any
	if block, _ := pem.Decode([]byte(found.Pem)); block != nil {
		parsed, _ = x509.ParsePKIXPublicKey(block.Bytes)
	}
	public, ok := parsed.(publicKey)
	if !ok || len(found.Algorithms) == 0 {
		return nil, invalid("%s is not an ECDSA, RSA or Ed25519 key that crypto/x509 can read", request.Key)
	}
	return &Signer{client: c, key: request.Key, version: found.Version, kid: found.Kid, algorithms: found.Algorithms, public: public}, nil
}

// Public returns the public key of the pinned version.
func (s *Signer) Public() crypto.PublicKey { return s.public }

// Version returns the pinned version.
func (s *Signer) Version() uint32 { return s.version }

// KeyID returns the pinned version's kid, as in [Client.GetKeySet]: the RFC 7638 thumbprint of its public key.
func (s *Signer) KeyID() string { return s.kid }

var tlsSchemes = map[string]tls.SignatureScheme{
	"ES256":   tls.ECDSAWithP256AndSHA256,
	"ES384":   tls.ECDSAWithP384AndSHA384,
	"ES512":   tls.ECDSAWithP521AndSHA512,
	"RS256":   tls.PKCS1WithSHA256,
	"RS384":   tls.PKCS1WithSHA384,
	"RS512":   tls.PKCS1WithSHA512,
	"PS256":   tls.PSSWithSHA256,
	"PS384":   tls.PSSWithSHA384,
	"PS512":   tls.PSSWithSHA512,
	"Ed25519": tls.Ed25519,
}

// SignatureSchemes returns the key's algorithms, for [tls.Certificate.SupportedSignatureAlgorithms]. Without that field,
// crypto/tls takes the peer's first choice, and the broker refuses a hash or padding that the key does not have.
func (s *Signer) SignatureSchemes() []tls.SignatureScheme {
	// To crypto/tls, nil means every scheme.
	schemes := []tls.SignatureScheme{}
	for _, algorithm := range s.algorithms {
		if scheme, ok := tlsSchemes[algorithm]; ok {
			schemes = append(schemes, scheme)
		}
	}
	return schemes
}

// Sign signs a SHA-2 digest, or with Ed25519 the message itself. It fails with KEY_UNUSABLE once the version is deactivated.
func (s *Signer) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	request, err := s.request(digest, opts)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(s.Timeout, s.client.timeout))
	defer cancel()
	response, err := s.client.Sign(ctx, request)
	return response.GetSignature(), err
}

func (s *Signer) request(digest []byte, opts crypto.SignerOpts) (*pb.SignRequest, error) {
	request := &pb.SignRequest{
		Key: s.key, Version: s.version, Algorithm: s.algorithms[0], WaitForApproval: s.WaitForApproval, Context: s.RequestContext,
	}
	var hash crypto.Hash
	if opts != nil {
		hash = opts.HashFunc()
	}
	if _, ok := s.public.(ed25519.PublicKey); ok {
		if variant, ok := opts.(*ed25519.Options); hash != 0 || (ok && variant.Context != "") {
			return nil, invalid("Ed25519ph and Ed25519ctx are not supported")
		}
		request.Content = &pb.SignRequest_Message{Message: digest}
		return request, nil
	}
	if hash != crypto.SHA256 && hash != crypto.SHA384 && hash != crypto.SHA512 {
		return nil, invalid("the hash must be SHA-256, SHA-384 or SHA-512")
	}
	request.Content = &pb.SignRequest_Digest{Digest: digest}
	if _, ok := s.public.(*rsa.PublicKey); !ok {
		request.SignatureFormat = pb.SignatureFormat_SIGNATURE_FORMAT_DER
		return request, nil
	}
	request.Algorithm = fmt.Sprint("RS", 8*hash.Size())
	if pss, ok := opts.(*rsa.PSSOptions); ok {
		if !slices.Contains([]int{rsa.PSSSaltLengthAuto, rsa.PSSSaltLengthEqualsHash, hash.Size()}, pss.SaltLength) {
			return nil, invalid("the PSS salt must be as long as the hash")
		}
		request.Algorithm = fmt.Sprint("PS", 8*hash.Size())
	}
	return request, nil
}
