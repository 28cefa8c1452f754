package lastmile

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"unicode/utf16"

	pb "lastmile.example/lastmile/lastmilev1"
)

type vectorKey struct{ Name, Algorithm, Key string }

type vector struct {
	Name, Format, AssociatedData, Plaintext, PlaintextSha256, Invalid string
	// Input has hex strings, and the lengths of runs of zero bytes.
	Input               []any
	Context             map[string]string
	RefuseAesEnvelopeV3 bool
}

func fromHex(text string) []byte { return must(hex.DecodeString(text)) }

func (v vector) input() (whole []byte) {
	for _, part := range v.Input {
		if zeros, ok := part.(float64); ok {
			whole = append(whole, make([]byte, int(zeros))...)
		} else {
			whole = append(whole, fromHex(part.(string))...)
		}
	}
	return whole
}

const (
	aesKey     = "vectors/aes"
	rsaKey     = "vectors/rsa"
	limitedKey = "vectors/limited"
)

// keyBroker implements direct ciphertexts with the published vectors' keys, which act as the versions of one key.
type keyBroker struct {
	pb.UnimplementedKeyUseServer
	Keys    []vectorKey
	Vectors []vector

	active        atomic.Pointer[vectorKey]
	lookups, uses atomic.Int32
}

func newKeyBroker(active string) *keyBroker {
	b := &keyBroker{}
	must(b, json.Unmarshal(must(os.ReadFile("../../test-vectors/ciphertexts.json")), b))
	b.activate(active)
	return b
}

func (b *keyBroker) key(name string) *vectorKey {
	return &b.Keys[slices.IndexFunc(b.Keys, func(k vectorKey) bool { return k.Name == name })]
}

func (b *keyBroker) activate(name string) {
	b.active.Store(b.key(name))
}

func withLength(field []byte) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(field))), field...)
}

func (k vectorKey) header() []byte {
	algorithm := max(1, map[string]byte{rsaKey: 2, limitedKey: 3}[k.Name])
	return withLength(append([]byte{algorithm, 0, 0, 0, 1}, k.Name...))
}

// canonicalJSON sorts names by UTF-16 code units, as RFC 8785 does.
func canonicalJSON(pairs map[string]string) []byte {
	byCodeUnits := func(a, b string) int { return slices.Compare(utf16.Encode([]rune(a)), utf16.Encode([]rune(b))) }
	var members []string
	for _, name := range slices.SortedFunc(maps.Keys(pairs), byCodeUnits) {
		members = append(members, fmt.Sprintf("%s:%s", must(json.Marshal(name)), must(json.Marshal(pairs[name]))))
	}
	return []byte("{" + strings.Join(members, ",") + "}")
}

func (k vectorKey) bound(associatedData []byte, pairs map[string]string) []byte {
	if len(pairs) == 0 {
		return slices.Concat([]byte("lastmile-ct-v1"), k.header(), associatedData)
	}
	return slices.Concat([]byte("lastmile-ct-v2"), k.header(), withLength(canonicalJSON(pairs)), associatedData)
}

func (k vectorKey) gcm() cipher.AEAD {
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(fromHex(k.Key)))))
}

func (k vectorKey) rsa() *rsa.PrivateKey {
	return must(x509.ParsePKCS8PrivateKey(fromHex(k.Key))).(*rsa.PrivateKey)
}

func (k vectorKey) encrypt(plaintext, associatedData []byte, pairs map[string]string) ([]byte, error) {
	start := append([]byte("LMc1"), k.header()...)
	if k.Name != rsaKey {
		return k.gcm().Seal(start, nil, plaintext, k.bound(associatedData, pairs)), nil
	}
	if len(associatedData)+len(pairs) > 0 {
		return nil, refusal("REQUEST_INVALID", PerformedNo).Err()
	}
	return append(start, must(rsa.EncryptOAEP(sha256.New(), rand.Reader, &k.rsa().PublicKey, plaintext, nil))...), nil
}

func (k vectorKey) decrypt(r *pb.DecryptRequest) ([]byte, error) {
	body, ok := bytes.CutPrefix(r.Ciphertext, append([]byte("LMc1"), k.header()...))
	switch {
	case !ok:
		return nil, errors.New("another key")
	case k.Name != rsaKey:
		return k.gcm().Open(nil, nil, body, k.bound(r.AssociatedData, r.EncryptionContext))
	case len(r.AssociatedData)+len(r.EncryptionContext) > 0:
		return nil, errors.New("RSA binds nothing")
	}
	return rsa.DecryptOAEP(sha256.New(), nil, k.rsa(), body, nil)
}

func (b *keyBroker) ListKeys(_ context.Context, r *pb.ListKeysRequest) (*pb.ListKeysResponse, error) {
	b.lookups.Add(1)
	// The client must find the key by its name.
	return &pb.ListKeysResponse{Keys: []*pb.UsableKey{{Key: "other"}, {Key: r.Keys[0], Algorithms: []string{b.active.Load().Algorithm}}}}, nil
}

func (b *keyBroker) GenerateDataKey(_ context.Context, r *pb.GenerateDataKeyRequest) (*pb.GenerateDataKeyResponse, error) {
	b.uses.Add(1)
	plaintext := bytes.Repeat([]byte{7}, int(r.Length))
	wrapped, err := b.active.Load().encrypt(plaintext, r.AssociatedData, r.EncryptionContext)
	return &pb.GenerateDataKeyResponse{Plaintext: plaintext, Wrapped: wrapped, EncryptionContextBound: true}, err
}

func (b *keyBroker) Decrypt(_ context.Context, r *pb.DecryptRequest) (*pb.DecryptResponse, error) {
	b.uses.Add(1)
	for _, key := range b.Keys {
		if plaintext, err := key.decrypt(r); err == nil {
			return &pb.DecryptResponse{Plaintext: plaintext, EncryptionContextBound: true}, nil
		}
	}
	return nil, refusal("CIPHERTEXT_REJECTED", PerformedNo).Err()
}

func (b *keyBroker) ReEncrypt(ctx context.Context, r *pb.ReEncryptRequest) (*pb.ReEncryptResponse, error) {
	old, err := b.Decrypt(ctx, &pb.DecryptRequest{Ciphertext: r.Ciphertext, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext})
	if err != nil {
		return nil, err
	}
	renewed, err := b.active.Load().encrypt(old.Plaintext, r.AssociatedData, r.EncryptionContext)
	return &pb.ReEncryptResponse{Ciphertext: renewed, EncryptionContextBound: true}, err
}
