package lastmile

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// docs/reference/ciphertext-formats.md specifies the envelope. This file implements it, and never calls a broker.
const (
	envelopePrefix  = "lastmile-envelope-v"
	dataKeyBytes    = 32
	saltBytes       = 32
	commitmentBytes = 32
	maxWrappedBytes = 64 << 10
	frameBytes      = 64 << 10
	tagBytes        = 16
)

type envelopeVersion int

var envelopeVersions = []envelopeVersion{1, 2, 3, 4}

func (v envelopeVersion) magic() []byte { return fmt.Appendf(nil, "%s%d\n", envelopePrefix, v) }

// isSalted is true if the frame key derives from a salt and the associated data.
func (v envelopeVersion) isSalted() bool { return v >= 3 }

// label returns the wrapped key's associated data, which keeps it apart from the key's other ciphertexts.
func (v envelopeVersion) label(associatedData []byte) []byte {
	switch v {
	case 3:
		// RSA has no associated data.
		return nil
	case 4:
		return []byte(envelopePrefix + "4\x00")
	}
	return fmt.Appendf(nil, "%s%d\x00%s", envelopePrefix, v, associatedData)
}

// isLabel is true if some envelope version wraps its data key with this associated data.
func isLabel(associatedData []byte) bool {
	for _, version := range envelopeVersions {
		if label := version.label(nil); label != nil && bytes.HasPrefix(associatedData, label) {
			return true
		}
	}
	return len(associatedData) == 0
}

// envelope has the parts of a sealed value. Before version 3, salt and commitment are empty.
type envelope struct {
	version                           envelopeVersion
	wrapped, salt, commitment, frames []byte
}

// parseEnvelope returns slices of stored, which must not be changed.
func parseEnvelope(stored []byte) (*envelope, error) {
	for _, version := range envelopeVersions {
		if rest, ok := bytes.CutPrefix(stored, version.magic()); ok {
			return parseAfterMagic(version, bytes.NewBuffer(rest))
		}
	}
	return nil, errors.New("the envelope is damaged, or its version needs a newer library")
}

func parseAfterMagic(version envelopeVersion, rest *bytes.Buffer) (*envelope, error) {
	if rest.Len() < 4 {
		return nil, errors.New("the envelope is truncated")
	}
	length := binary.BigEndian.Uint32(rest.Next(4))
	if length < 1 || length > maxWrappedBytes {
		return nil, errors.New("the envelope's header is damaged")
	}
	e := &envelope{version: version, wrapped: rest.Next(int(length))}
	if version.isSalted() {
		e.salt = rest.Next(saltBytes)
		e.commitment = rest.Next(commitmentBytes)
	}
	// If a field was short, nothing is left.
	if rest.Len() < tagBytes {
		return nil, errors.New("the envelope is truncated")
	}
	e.frames = rest.Bytes()
	return e, nil
}

// isAESV3 is true for version 3 under anything but an RSA key. A forger gains nothing by changing the algorithm byte,
// because the broker decrypts only if the key version has that algorithm.
func (e *envelope) isAESV3() bool { return e.version == 3 && !isRSACiphertext(e.wrapped) }

// evadesGuessLimit is true if one unwrap would allow guesses at the associated data that the broker does not count.
func (e *envelope) evadesGuessLimit() bool { return e.version.isSalted() && isGuessLimited(e.wrapped) }

func (e *envelope) header() []byte {
	length := binary.BigEndian.AppendUint32(nil, uint32(len(e.wrapped)))
	return slices.Concat(e.version.magic(), length, e.wrapped, e.salt, e.commitment)
}

// seal returns the whole envelope. A data key must never be used with the same salt again.
func (e *envelope) seal(dataKey, associatedData, plaintext []byte) ([]byte, error) {
	gcm, commitment, err := e.frameCipher(dataKey, associatedData)
	if err != nil {
		return nil, err
	}
	e.commitment = commitment
	bound := e.frameAssociatedData()
	sealed := slices.Grow(e.header(), len(plaintext)+(len(plaintext)/frameBytes+1)*tagBytes)
	rest := bytes.NewBuffer(plaintext)
	for index := uint32(0); ; index++ {
		piece := rest.Next(frameBytes)
		isLast := rest.Len() == 0
		sealed = gcm.Seal(sealed, frameNonce(index, isLast), piece, bound)
		if isLast {
			return sealed, nil
		}
	}
}

// open returns the plaintext only if every frame is authentic.
func (e *envelope) open(dataKey, associatedData []byte) ([]byte, error) {
	gcm, commitment, err := e.frameCipher(dataKey, associatedData)
	if err != nil {
		return nil, err
	}
	if subtle.ConstantTimeCompare(commitment, e.commitment) != 1 {
		return nil, errors.New("the associated data is wrong, or the envelope's header is damaged")
	}
	bound := e.frameAssociatedData()
	plaintext := make([]byte, 0, len(e.frames))
	rest := bytes.NewBuffer(e.frames)
	for index := uint32(0); ; index++ {
		frame := rest.Next(frameBytes + tagBytes)
		isLast := rest.Len() == 0
		extended, err := gcm.Open(plaintext, frameNonce(index, isLast), frame, bound)
		if err != nil {
			clear(plaintext)
			return nil, fmt.Errorf("the envelope is damaged or truncated at its frame %d", index)
		}
		plaintext = extended
		if isLast {
			return plaintext, nil
		}
	}
}

func (e *envelope) frameCipher(dataKey, associatedData []byte) (gcm cipher.AEAD, commitment []byte, err error) {
	if len(dataKey) != dataKeyBytes {
		return nil, nil, errors.New("the data key is not 32 bytes long")
	}
	frameKey := dataKey
	if e.version.isSalted() {
		digest := sha256.Sum256(associatedData)
		info := append(e.version.magic(), digest[:]...)
		derived, err := hkdf.Key(sha256.New, dataKey, e.salt, string(info), dataKeyBytes+commitmentBytes)
		if err != nil {
			return nil, nil, err
		}
		frameKey = derived[:dataKeyBytes]
		commitment = derived[dataKeyBytes:]
		defer clear(frameKey)
	}
	block, err := aes.NewCipher(frameKey)
	if err != nil {
		return nil, nil, err
	}
	gcm, err = cipher.NewGCM(block)
	return gcm, commitment, err
}

func (e *envelope) frameAssociatedData() []byte {
	bound := e.version.magic()
	if e.version == 1 {
		bound = e.header()
	}
	digest := sha256.Sum256(bound)
	return digest[:]
}

// frameNonce cannot repeat for a value in memory, because 2^32 frames hold 256 TiB.
func frameNonce(index uint32, isLast bool) []byte {
	nonce := make([]byte, 12)
	binary.BigEndian.PutUint32(nonce[7:], index)
	if isLast {
		nonce[11] = 1
	}
	return nonce
}
