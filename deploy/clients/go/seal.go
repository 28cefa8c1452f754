package lastmile

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	pb "lastmile.example/lastmile/lastmilev1"
)

// Seal encrypts a value of any size locally, into an envelope that every Lastmile client opens. Each value gets a
// new data key, unless the client has [WithDataKeyCache]. It needs the operation generate-data-key. The broker sees
// neither Plaintext nor AssociatedData.
//
// It uses the key's active version, so leave Version and Algorithm unset. RequestId is ignored.
func (c *Client) Seal(ctx context.Context, request *pb.EncryptRequest) (*pb.EncryptResponse, error) {
	if request == nil {
		return nil, invalid("the request is nil")
	}
	if request.Version != 0 || request.Algorithm != "" {
		return nil, invalid("Seal uses the key's active version: leave Version and Algorithm unset")
	}
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	scope := &pb.DecryptRequest{
		Key: request.Key, EncryptionContext: request.EncryptionContext,
		WaitForApproval: request.WaitForApproval, Emergency: request.Emergency, Context: request.Context,
	}
	key, err := c.cache.get(ctx, scope, func(share bool) (*dataKey, error) { return c.generateNewest(ctx, request, share) })
	if err != nil {
		return nil, err
	}
	defer clear(key.plaintext)
	e := &envelope{version: key.envelopeVersion, wrapped: key.wrapped, salt: make([]byte, saltBytes)}
	rand.Read(e.salt)
	sealed, err := e.seal(key.plaintext, request.AssociatedData, request.Plaintext)
	if err != nil {
		return nil, withheld(ReasonProtocolMismatch, "cannot seal the value: %v", err)
	}
	return &pb.EncryptResponse{Ciphertext: sealed, Version: key.version, Log: key.log, EncryptionContextBound: key.isContextBound}, nil
}

// generateNewest returns a data key for the newest envelope version that the key supports.
func (c *Client) generateNewest(ctx context.Context, request *pb.EncryptRequest, share bool) (*dataKey, error) {
	expected, err := c.expectedEnvelopeVersion(ctx, request.Key)
	if err != nil {
		return nil, err
	}
	key, err := c.generateFor(ctx, expected, request, share)
	if !mayBeOtherKeyType(err) {
		return key, err
	}
	// An imported key version can have another type than the one before it.
	current, lookupErr := c.lookUpEnvelopeVersion(ctx, request.Key)
	if lookupErr != nil || current == expected {
		return nil, err
	}
	return c.generateFor(ctx, current, request, share)
}

func (c *Client) expectedEnvelopeVersion(ctx context.Context, key string) (envelopeVersion, error) {
	if known, ok := c.envelopeVersionByKey.Load(key); ok {
		return known.(envelopeVersion), nil
	}
	return c.lookUpEnvelopeVersion(ctx, key)
}

// lookUpEnvelopeVersion asks for the key's type, because the broker would audit a label for an RSA key as a refusal.
func (c *Client) lookUpEnvelopeVersion(ctx context.Context, key string) (envelopeVersion, error) {
	listed, err := Call(ctx, c, pb.KeyUseClient.ListKeys, &pb.ListKeysRequest{Keys: []string{key}})
	if err != nil {
		// Listing uses no key, even if its answer is lost.
		return 0, err.(*Error).with(PerformedNo)
	}
	index := slices.IndexFunc(listed.Keys, func(each *pb.UsableKey) bool { return each.Key == key })
	if index < 0 {
		// The request for the data key reports why the key is missing.
		return 4, nil
	}
	version := envelopeVersion(4)
	if slices.Contains(listed.Keys[index].Algorithms, "RSA-OAEP-256") {
		version = 3
	}
	c.envelopeVersionByKey.Store(key, version)
	return version, nil
}

// mayBeOtherKeyType matches the broker's refusal of a label for an RSA key, and generateFor's of an AES key without one.
func mayBeOtherKeyType(err error) bool {
	refusal, ok := errors.AsType[*Error](err)
	return ok && (refusal.Reason == ReasonRequestInvalid || refusal.Reason == ReasonKeyUnusable)
}

func (c *Client) generateFor(ctx context.Context, version envelopeVersion, request *pb.EncryptRequest, share bool) (*dataKey, error) {
	response, err := c.GenerateDataKey(ctx, &pb.GenerateDataKeyRequest{
		Key: request.Key, Length: dataKeyBytes, AssociatedData: version.label(nil), EncryptionContext: request.EncryptionContext,
		Shared: share, WaitForApproval: request.WaitForApproval, Emergency: request.Emergency, Context: request.Context,
	})
	if err != nil {
		return nil, explainDenial(err, "Seal", "generate-data-key")
	}
	if err := checkGenerated(version, response); err != nil {
		clear(response.Plaintext)
		return nil, err
	}
	return &dataKey{
		plaintext: response.Plaintext, wrapped: response.Wrapped, envelopeVersion: version, version: response.Version,
		log: response.Log, isContextBound: response.EncryptionContextBound, isShared: share && response.Cacheable,
	}, nil
}

func checkGenerated(version envelopeVersion, response *pb.GenerateDataKeyResponse) error {
	if len(response.Plaintext) != dataKeyBytes || !isDirect(response.Wrapped) {
		return withheld(ReasonProtocolMismatch, "the response has no wrapped data key of 32 bytes")
	}
	e := &envelope{version: version, wrapped: response.Wrapped}
	if e.evadesGuessLimit() {
		return withheld(ReasonKeyUnusable, "the key has maxDecryptions, and an envelope would allow unlimited guesses: call Encrypt")
	}
	if e.isAESV3() {
		return withheld(ReasonKeyUnusable, "the key changed from RSA to AES during the call: seal the value again")
	}
	return nil
}
