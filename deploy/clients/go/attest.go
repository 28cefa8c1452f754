package lastmile

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"time"

	"google.golang.org/grpc/status"

	pb "lastmile.example/lastmile/lastmilev1"
)

var jwtPattern = regexp.MustCompile(`^([\w-]+)\.([\w-]+)\.[\w-]*$`)

// attest exchanges the profile's tokens for a credential that is bound to the client's self-signed certificate.
func (c *connection) attest(ctx context.Context) (string, time.Duration, *Error) {
	request := &pb.AttestRequest{}
	for _, token := range c.profile.tokens {
		content, err := readJWT(token.path)
		if err != nil {
			return "", 0, unsent(ReasonEvidenceUnavailable, "no JWT from the file %s: %v", token.path, err)
		}
		request.Evidence = append(request.Evidence, &pb.Evidence{Kind: token.kind, Content: content})
	}
	stub := pb.NewAttestationClient(c.channel)
	challenge, err := stub.GetChallenge(ctx, &pb.GetChallengeRequest{})
	if err != nil {
		return "", 0, fromStatus(ctx, status.Convert(err), PerformedNo)
	}
	request.Challenge = challenge.Challenge
	// attestation.proto defines these lines.
	signed := fmt.Appendf(nil, "lastmile-attest-v1\n%x\ncertificate", request.Challenge)
	for _, evidence := range request.Evidence {
		signed = fmt.Appendf(signed, "\n%s %x", evidence.Kind, sha256.Sum256(evidence.Content))
	}
	request.KeySignature, err = signES256(c.certificate.Load().PrivateKey.(*ecdsa.PrivateKey), signed)
	if err != nil {
		return "", 0, unsent(ReasonSVIDInvalid, "cannot sign with the certificate's key: %v", err)
	}
	response, err := stub.Attest(ctx, request)
	if err != nil {
		return "", 0, fromStatus(ctx, status.Convert(err), PerformedNo)
	}
	return response.Credential, time.Duration(response.ExpiresInMs) * time.Millisecond, nil
}

// readJWT rejects anything but a JWT, so that a wrong path cannot send another secret to the broker.
func readJWT(file *location) ([]byte, error) {
	text, err := file.read(decodeText)
	if err != nil {
		return nil, err
	}
	parts := jwtPattern.FindSubmatch(bytes.TrimSpace(text))
	if parts == nil || !isEncodedObject(parts[1]) || !isEncodedObject(parts[2]) {
		return nil, errors.New("it is not a JWT in compact form")
	}
	return parts[0], nil
}

func isEncodedObject(part []byte) bool {
	text, err := base64.RawURLEncoding.AppendDecode(nil, part)
	return err == nil && json.Unmarshal(text, &struct{}{}) == nil
}

// signES256 signs with a P-256 key, in the encoding of RFC 7518.
func signES256(key *ecdsa.PrivateKey, message []byte) ([]byte, error) {
	digest := sha256.Sum256(message)
	r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
	if err != nil {
		return nil, err
	}
	return append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...), nil
}
