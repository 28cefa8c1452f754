package lastmile

import (
	"context"

	"google.golang.org/protobuf/proto"

	pb "lastmile.example/lastmile/lastmilev1"
)

// Rewrap moves an envelope, or a ciphertext of [Client.Encrypt], to the key's active version. It needs only the
// operation re-encrypt. An envelope keeps its data key and its frames, which Rewrap neither decrypts nor checks.
// If a thief may know that data key, Rewrap fails with KEY_UNUSABLE: call Open and Seal.
func (c *Client) Rewrap(ctx context.Context, request *pb.ReEncryptRequest) (*pb.ReEncryptResponse, error) {
	if request.GetRaw() != nil || request.GetDiscard() {
		return nil, invalid("Rewrap takes neither Raw nor Discard: call ReEncrypt")
	}
	e, err := readStored(request.GetCiphertext())
	if err != nil {
		return nil, err
	}
	if e == nil {
		response, err := c.ReEncrypt(ctx, request)
		return response, explainDenial(err, "Rewrap", "re-encrypt")
	}
	if e.version == 1 {
		return nil, unsent(ReasonCiphertextRejected, "an envelope of version 1 cannot be rewrapped: call Open and Seal")
	}
	if e.isAESV3() {
		return nil, unsent(ReasonCiphertextRejected, aesV3Refusal)
	}
	rewrap := proto.CloneOf(request)
	rewrap.Ciphertext = e.wrapped
	rewrap.DataKey = true
	rewrap.AssociatedData = e.version.label(request.AssociatedData)
	response, err := c.ReEncrypt(ctx, rewrap)
	if err != nil {
		return nil, explainDenial(err, "Rewrap", "re-encrypt")
	}
	if !isDirect(response.Ciphertext) {
		return nil, withheld(ReasonProtocolMismatch, "the response has no wrapped data key")
	}
	e.wrapped = response.Ciphertext
	// The caller will overwrite its only copy, and a broker that ignores DataKey does not check the key's type.
	if e.isAESV3() {
		const message = "the key changed from RSA to AES: replace the envelope's data key with `lastmile re-encrypt --new-data-key`"
		return nil, withheld(ReasonCiphertextRejected, message)
	}
	if e.evadesGuessLimit() {
		return nil, withheld(ReasonKeyUnusable, "a key with maxDecryptions cannot protect an envelope of version %d", e.version)
	}
	response.Ciphertext = append(e.header(), e.frames...)
	return response, nil
}
