package lastmile

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	pb "lastmile.example/lastmile/lastmilev1"
)

// Seal encrypts a value of any size locally, under a new data key, into an envelope that every Lastmile client opens.
// It needs the operation generate-data-key. The broker sees neither Plaintext nor AssociatedData.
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
	expected, err := c.expectedEnvelopeVersion(ctx, request.Key)
	if err != nil {
		return nil, err
	}
	sealed, err := c.sealAs(ctx, expected, request)
	if !mayBeOtherKeyType(err) {
		return sealed, err
	}
	// An imported key version can have another type than the one before it.
	current, lookupErr := c.lookUpEnvelopeVersion(ctx, request.Key)
	if lookupErr != nil || current == expected {
		return nil, err
	}
	return c.sealAs(ctx, current, request)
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

// mayBeOtherKeyType matches the broker's refusal of a label for an RSA key, and sealAs's of an AES key without one.
func mayBeOtherKeyType(err error) bool {
	refusal, ok := errors.AsType[*Error](err)
	return ok && (refusal.Reason == ReasonRequestInvalid || refusal.Reason == ReasonKeyUnusable)
}

func (c *Client) sealAs(ctx context.Context, version envelopeVersion, request *pb.EncryptRequest) (*pb.EncryptResponse, error) {
	dataKey, err := c.GenerateDataKey(ctx, &pb.GenerateDataKeyRequest{
		Key: request.Key, Length: dataKeyBytes, AssociatedData: version.label(nil), EncryptionContext: request.EncryptionContext,
		WaitForApproval: request.WaitForApproval, Emergency: request.Emergency, Context: request.Context,
	})
	if err != nil {
		return nil, explainDenial(err, "Seal", "generate-data-key")
	}
	defer clear(dataKey.Plaintext)
	if !isDirect(dataKey.Wrapped) {
		return nil, withheld(ReasonProtocolMismatch, "the response has no wrapped data key")
	}
	e := &envelope{version: version, wrapped: dataKey.Wrapped, salt: make([]byte, saltBytes)}
	if e.evadesGuessLimit() {
		return nil, withheld(ReasonKeyUnusable, "the key has maxDecryptions, and an envelope would allow unlimited guesses: call Encrypt")
	}
	if e.isAESV3() {
		return nil, withheld(ReasonKeyUnusable, "the key changed from RSA to AES during the call: seal the value again")
	}
	rand.Read(e.salt)
	sealed, err := e.seal(dataKey.Plaintext, request.AssociatedData, request.Plaintext)
	if err != nil {
		return nil, withheld(ReasonProtocolMismatch, "cannot seal the value: %v", err)
	}
	return &pb.EncryptResponse{
		Ciphertext: sealed, Version: dataKey.Version, Log: dataKey.Log, EncryptionContextBound: dataKey.EncryptionContextBound,
	}, nil
}
