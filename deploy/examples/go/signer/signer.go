// Package signer is a crypto.Signer for ECDSA, RSA and Ed25519 keys in Lastmile. It calls the Transit socket of
// lastmile-agent, and uses only the standard library. See docs/integrations/go-and-python.md.
package signer

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// Signer signs with one version of a key, so its signatures match Public after a rotation. It is safe for concurrent use.
type Signer struct {
	client  *http.Client
	key     string
	version int
	public  crypto.PublicKey
}

// Error is a refused request. Reason, such as POLICY_DENIED, and Performed are empty if the agent itself refused.
type Error struct {
	Reason, Performed string
	Errors            []string
}

func (e *Error) Error() string { return "lastmile: " + strings.Join(e.Errors, "; ") }

// New pins the version that has the given public key, such as a certificate's. With nil, it pins the active version.
func New(socket, key string, public crypto.PublicKey) (*Signer, error) {
	if socket == "" {
		return nil, errors.New("lastmile: no socket: run under `lastmile-agent exec`, which sets LASTMILE_TRANSIT_SOCKET")
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	s := &Signer{client: &http.Client{Transport: &http.Transport{DialContext: dial}}, key: key}
	var found struct {
		Active int `json:"latest_version"`
		Keys   map[int]struct {
			PublicKey string `json:"public_key"`
		}
	}
	if err := s.call(http.MethodGet, "keys", nil, &found); err != nil {
		return nil, err
	}
	for version, each := range found.Keys {
		parsed, ok := parsePublicKey(each.PublicKey).(interface{ Equal(crypto.PublicKey) bool })
		if ok && (parsed.Equal(public) || public == nil && version == found.Active) {
			s.version, s.public = version, parsed
			return s, nil
		}
	}
	if public != nil {
		return nil, fmt.Errorf("lastmile: no usable version of %s has this public key", key)
	}
	return nil, fmt.Errorf("lastmile: %s has no active version with the same ECDSA, RSA or Ed25519 public key on all its tokens", key)
}

// parsePublicKey reads PEM, or raw base64 for Ed25519. It returns nil for anything else.
func parsePublicKey(text string) crypto.PublicKey {
	if block, _ := pem.Decode([]byte(text)); block != nil {
		if public, err := x509.ParsePKIXPublicKey(block.Bytes); err == nil {
			return public
		}
	} else if raw, err := base64.StdEncoding.DecodeString(text); err == nil && len(raw) == ed25519.PublicKeySize {
		return ed25519.PublicKey(raw)
	}
	return nil
}

// Public returns the public key of the pinned version.
func (s *Signer) Public() crypto.PublicKey { return s.public }

// Sign signs a SHA-2 digest, or with Ed25519 the message itself. The agent's --timeout and --wait-for-approval limit it.
func (s *Signer) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	var hash crypto.Hash
	if opts != nil {
		hash = opts.HashFunc()
	}
	request := map[string]any{"input": digest, "key_version": s.version, "signature_algorithm": "pkcs1v15"}
	if _, ok := s.public.(ed25519.PublicKey); ok {
		if variant, ok := opts.(*ed25519.Options); hash != 0 || ok && variant.Context != "" {
			return nil, errors.New("lastmile: Ed25519ph and Ed25519ctx are not supported")
		}
	} else if hash == crypto.SHA256 || hash == crypto.SHA384 || hash == crypto.SHA512 {
		request["prehashed"], request["hash_algorithm"] = true, fmt.Sprint("sha2-", 8*hash.Size())
	} else {
		return nil, errors.New("lastmile: the hash must be SHA-256, SHA-384 or SHA-512")
	}
	if pss, ok := opts.(*rsa.PSSOptions); ok {
		request["signature_algorithm"] = "pss"
		if pss.SaltLength != rsa.PSSSaltLengthAuto && pss.SaltLength != rsa.PSSSaltLengthEqualsHash {
			request["salt_length"] = fmt.Sprint(pss.SaltLength)
		}
	}
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	var signed struct{ Signature string }
	if err := s.call(http.MethodPost, "sign", body, &signed); err != nil {
		return nil, err
	}
	encoded, ok := strings.CutPrefix(signed.Signature, fmt.Sprintf("vault:v%d:", s.version))
	if !ok {
		return nil, fmt.Errorf("lastmile: the response has no signature of version %d", s.version)
	}
	return base64.StdEncoding.DecodeString(encoded)
}

func (s *Signer) call(method, endpoint string, body []byte, data any) error {
	address := "http://localhost/v1/transit/" + endpoint + "/" + url.PathEscape(s.key)
	request, err := http.NewRequest(method, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := s.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	result := struct {
		Error
		Data any
	}{Data: data}
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil {
		return fmt.Errorf("lastmile: cannot read the response (%s): %w", response.Status, err)
	}
	if response.StatusCode != http.StatusOK {
		return &result.Error
	}
	return nil
}
