package lastmile

import (
	"context"

	"google.golang.org/protobuf/proto"

	pb "lastmile.example/lastmile/lastmilev1"
)

// Rewrap moves an envelope, or a ciphertext of [Client.Encrypt], to the key's active version. It needs only the
// operation re-encrypt. An envelope keeps its data key and its frames, which Rewrap neither decrypts nor checks.
func (c *Client) Rewrap(ctx context.Context, request *pb.ReEncryptRequest) (*pb.ReEncryptResponse, error) {
	if request.GetRaw() != nil || request.GetDiscard() {
		return nil, invalid("Rewrap takes neither Raw nor Discard: call ReEncrypt")
	}
	e, err := c.readStored(request.GetCiphertext())
	if err != nil {
		return nil, err
	}
	if e == nil {
		response, err := c.ReEncrypt(ctx, request)
		return response, explainDenial(err, "Rewrap", "re-encrypt")
	}
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	if err := c.checkRewrap(ctx, request.Key, e.version); err != nil {
		return nil, err
	}
	rewrap := proto.CloneOf(request)
	rewrap.Ciphertext = e.wrapped
	rewrap.AssociatedData = e.version.label(request.AssociatedData)
	response, err := c.ReEncrypt(ctx, rewrap)
	if err != nil {
		return nil, explainDenial(err, "Rewrap", "re-encrypt")
	}
	if !isDirect(response.Ciphertext) {
		return nil, withheld(ReasonProtocolMismatch, "the response has no wrapped data key")
	}
	e.wrapped = response.Ciphertext
	response.Ciphertext = append(e.header(), e.frames...)
	// The caller will overwrite its only copy, and the key may have changed since checkRewrap.
	if _, err := c.readStored(response.Ciphertext); err != nil {
		return nil, withheld(ReasonKeyUnusable, "the key changed during the call, and this client could not open the result")
	}
	return response, nil
}

// checkRewrap runs before ReEncrypt, after which the broker no longer counts the old envelope as outstanding.
func (c *Client) checkRewrap(ctx context.Context, key string, version envelopeVersion) error {
	if version == 1 {
		return unsent(ReasonCiphertextRejected, "an envelope of version 1 cannot be rewrapped: call Open and Seal")
	}
	if version != 3 || !c.refusesAESV3 {
		return nil
	}
	current, err := c.lookUpEnvelopeVersion(ctx, key)
	if err != nil {
		return err
	}
	if current != 3 {
		const message = "%s is not an RSA key that this workload may use, and this client refuses version 3 under AES: call Open and Seal"
		return unsent(ReasonCiphertextRejected, message, key)
	}
	return nil
}
