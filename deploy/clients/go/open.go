package lastmile

import (
	"context"

	"google.golang.org/protobuf/proto"

	pb "lastmile.example/lastmile/lastmilev1"
)

const aesV3Refusal = "this is an envelope of version 3 under an AES key, which can be forged. If you stored such envelopes, " +
	"convert them with `lastmile re-encrypt --new-data-key --allow-aes-envelope-v3`, and read them meanwhile with AllowAESEnvelopeV3()"

// Open decrypts an envelope from any Lastmile client, or a ciphertext of [Client.Encrypt]. It needs the operation
// decrypt. AssociatedData and EncryptionContext must match those used to seal.
func (c *Client) Open(ctx context.Context, request *pb.DecryptRequest) (*pb.DecryptResponse, error) {
	if request.GetRaw() != nil {
		return nil, invalid("Open reads only Lastmile's formats: for Raw, call Decrypt")
	}
	e, err := readStored(request.GetCiphertext())
	if err != nil {
		return nil, err
	}
	if e == nil {
		return c.openDirect(ctx, request)
	}
	if e.isAESV3() && !c.allowsAESV3 {
		return nil, unsent(ReasonCiphertextRejected, aesV3Refusal)
	}
	key, err := c.unwrap(ctx, e, request)
	if err != nil {
		return nil, err
	}
	defer clear(key.plaintext)
	plaintext, err := e.open(key.plaintext, request.AssociatedData)
	if err != nil {
		return nil, withheld(ReasonCiphertextRejected, "%v", err)
	}
	return &pb.DecryptResponse{Plaintext: plaintext, Version: key.version, Log: key.log, EncryptionContextBound: key.isContextBound}, nil
}

// unwrap never returns a key that Seal has cached, because the permission to encrypt is not one to decrypt.
func (c *Client) unwrap(ctx context.Context, e *envelope, request *pb.DecryptRequest) (*dataKey, error) {
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	// Only the broker checks the label, so a key that it unwrapped for one version must not open another.
	scope := &pb.DecryptRequest{
		Key: request.Key, Ciphertext: e.wrapped, AssociatedData: e.version.label(request.AssociatedData),
		EncryptionContext: request.EncryptionContext, WaitForApproval: request.WaitForApproval,
		Emergency: request.Emergency, Context: request.Context,
	}
	fetch := func(share bool) (*dataKey, error) {
		identified := proto.CloneOf(scope)
		identified.RequestId = request.RequestId
		response, err := c.Decrypt(ctx, identified)
		if err != nil {
			return nil, explainDenial(err, "Open", "decrypt")
		}
		return &dataKey{
			plaintext: response.Plaintext, version: response.Version, log: response.Log, isContextBound: response.EncryptionContextBound,
			isShared: share && response.Cacheable && len(response.Plaintext) == dataKeyBytes,
		}, nil
	}
	if !e.version.isSalted() {
		return fetch(false)
	}
	return c.cache.get(ctx, scope, fetch)
}

func (c *Client) openDirect(ctx context.Context, request *pb.DecryptRequest) (*pb.DecryptResponse, error) {
	response, err := c.Decrypt(ctx, request)
	if err != nil {
		return nil, explainDenial(err, "Open", "decrypt")
	}
	// Whoever can write to the database could store an envelope's wrapped key as a value.
	if len(response.Plaintext) == dataKeyBytes && isLabel(request.AssociatedData) {
		clear(response.Plaintext)
		return nil, withheld(ReasonCiphertextRejected, "this may be the data key of an envelope; if it is a value, call Decrypt")
	}
	return response, nil
}

// readStored checks a value before any of it goes to the broker. It returns nil for what may be a direct ciphertext.
func readStored(stored []byte) (*envelope, error) {
	if isTinkEnvelope(stored) {
		return nil, unsent(ReasonCiphertextRejected, tinkHint)
	}
	if !isEnvelope(stored) {
		if len(stored) > maxDirectBytes {
			return nil, unsent(ReasonCiphertextRejected, "the input is not an envelope, and is too long for a direct ciphertext")
		}
		return nil, nil
	}
	e, err := parseEnvelope(stored)
	if err != nil {
		return nil, unsent(ReasonCiphertextRejected, "%v", err)
	}
	if e.evadesGuessLimit() {
		return nil, unsent(ReasonCiphertextRejected, "a key with maxDecryptions cannot protect an envelope of version %d", e.version)
	}
	return e, nil
}
