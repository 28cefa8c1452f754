package lastmile

import (
	"bytes"
	"encoding/binary"
)

const (
	directPrefix = "LMc"
	// A direct ciphertext has 64 KiB of plaintext at most, and a header.
	maxDirectBytes = 128 << 10

	algorithmOffset       = 6
	algorithmRSA          = 2
	algorithmGuessLimited = 3

	// A Tink keyset can put a format byte and a key ID before a ciphertext.
	tinkPrefixBytes = 5

	envelopeHint = "this is a Lastmile envelope: call Open to decrypt it, or Rewrap to re-encrypt it"
	tinkHint     = "this is a Tink envelope: call Decrypt on Tink's KMS envelope AEAD, built on Client.AEAD"
)

func isEnvelope(stored []byte) bool { return bytes.HasPrefix(stored, []byte(envelopePrefix)) }

func isDirect(stored []byte) bool {
	return len(stored) > algorithmOffset && bytes.HasPrefix(stored, []byte(directPrefix))
}

// isGuessLimited recognises the ciphertext of a key with maxDecryptions.
func isGuessLimited(stored []byte) bool {
	return isDirect(stored) && stored[algorithmOffset] == algorithmGuessLimited
}

func isRSACiphertext(stored []byte) bool {
	return isDirect(stored) && stored[len(directPrefix)] == '1' && stored[algorithmOffset] == algorithmRSA
}

// isTinkEnvelope recognises Tink's KMS envelope with a data key that Lastmile wrapped.
func isTinkEnvelope(stored []byte) bool {
	if startsWithWrappedKey(stored) {
		return true
	}
	return len(stored) > tinkPrefixBytes && stored[0] <= 1 && startsWithWrappedKey(stored[tinkPrefixBytes:])
}

func startsWithWrappedKey(stored []byte) bool {
	return len(stored) > 4 && binary.BigEndian.Uint32(stored) <= maxWrappedBytes && isDirect(stored[4:])
}

// withFormatHint names the right call if the broker rejected a ciphertext that has another format.
func withFormatHint(err *Error, ciphertext []byte) *Error {
	if err.Reason != ReasonCiphertextRejected && err.Reason != ReasonRequestInvalid {
		return err
	}
	hinted := *err
	switch {
	case isEnvelope(ciphertext):
		hinted.Message = envelopeHint
	case isTinkEnvelope(ciphertext):
		hinted.Message = tinkHint
	}
	return &hinted
}
