package lastmile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	pb "lastmile.example/lastmile/lastmilev1"
)

func wantRejected(t *testing.T, err error, performed Performed, text string) {
	t.Helper()
	if message := wantError(t, err, ReasonCiphertextRejected, performed).Message; !strings.Contains(message, text) {
		t.Errorf("%q lacks %q", message, text)
	}
}

func sealValue(t *testing.T, client *Client) []byte {
	return must(client.Seal(patient(t), &pb.EncryptRequest{Plaintext: []byte("value")})).Ciphertext
}

func TestPublishedEnvelopeVectors(t *testing.T) {
	broker := newKeyBroker("vectors/aez")
	clients := map[bool]*Client{false: clientOf(t, broker, AllowAESEnvelopeV3()), true: clientOf(t, broker)}
	vectors := slices.DeleteFunc(broker.Vectors, func(v vector) bool { return v.Format != "envelope" })
	if len(vectors) == 0 {
		t.Fatal("there are no vectors")
	}
	for _, v := range vectors {
		t.Run(v.Name, func(t *testing.T) {
			request := &pb.DecryptRequest{Ciphertext: v.input(), AssociatedData: fromHex(v.AssociatedData), EncryptionContext: v.Context}
			opened, err := clients[v.RefuseAesEnvelopeV3].Open(patient(t), request)
			if v.Invalid != "" {
				if opened != nil || err.(*Error).Reason != ReasonCiphertextRejected {
					t.Fatalf("got %v despite: %s", err, v.Invalid)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			want := sha256.Sum256(fromHex(v.Plaintext))
			copy(want[:], fromHex(v.PlaintextSha256))
			if sha256.Sum256(opened.Plaintext) != want {
				t.Fatal("the plaintext differs")
			}
			wantSameEnvelope(t, broker, request, opened.Plaintext)
			wantRewrapped(t, clients[false], request, opened.Plaintext)
		})
	}
}

// wantSameEnvelope seals plaintext with the data key and salt of the request's envelope.
func wantSameEnvelope(t *testing.T, broker *keyBroker, r *pb.DecryptRequest, plaintext []byte) {
	e := must(parseEnvelope(r.Ciphertext))
	unwrap := &pb.DecryptRequest{Ciphertext: e.wrapped, AssociatedData: e.version.label(r.AssociatedData), EncryptionContext: r.EncryptionContext}
	dataKey := must(broker.Decrypt(t.Context(), unwrap)).Plaintext
	if !bytes.Equal(must(e.seal(dataKey, r.AssociatedData, plaintext)), r.Ciphertext) {
		t.Error("sealing gives other bytes")
	}
}

func wantRewrapped(t *testing.T, client *Client, r *pb.DecryptRequest, plaintext []byte) {
	rewrapped, err := client.Rewrap(patient(t), &pb.ReEncryptRequest{Ciphertext: r.Ciphertext, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext})
	if must(parseEnvelope(r.Ciphertext)).version == 1 {
		wantRejected(t, err, PerformedNo, "version 1")
		return
	}
	if e := must(parseEnvelope(r.Ciphertext)); e.version == 3 {
		// The active key is an AES key.
		wantRejected(t, err, map[bool]Performed{true: PerformedNo, false: PerformedYes}[e.isAESV3()], "--new-data-key")
		return
	}
	r.Ciphertext = must(rewrapped, err).Ciphertext
	if !bytes.Contains(r.Ciphertext, []byte("vectors/aez")) {
		t.Error("the active key does not wrap the data key")
	}
	if !bytes.Equal(must(client.Open(patient(t), r)).Plaintext, plaintext) {
		t.Error("the plaintext differs after a rewrap")
	}
}

func TestSealedValuesOfEverySizeOpen(t *testing.T) {
	for key, version := range map[string]envelopeVersion{aesKey: 4, rsaKey: 3} {
		broker := newKeyBroker(key)
		client := clientOf(t, broker)
		salts := map[string]bool{}
		sizes := []int{0, 32, frameBytes - 1, frameBytes, frameBytes + 1, 5 << 20}
		for _, size := range sizes {
			plaintext := bytes.Repeat([]byte("a"), size)
			sealed := must(client.Seal(patient(t), &pb.EncryptRequest{Plaintext: plaintext, AssociatedData: []byte("row")})).Ciphertext
			opened := must(client.Open(patient(t), &pb.DecryptRequest{Ciphertext: sealed, AssociatedData: []byte("row")}))
			e := must(parseEnvelope(sealed))
			if e.version != version || !bytes.Equal(opened.Plaintext, plaintext) {
				t.Errorf("%s: got version %d and %d of %d bytes", key, e.version, len(opened.Plaintext), size)
			}
			salts[string(e.salt)] = true
		}
		if len(salts) != len(sizes) || broker.lookups.Load() != 1 {
			t.Errorf("%s: got %d salts and %d lookups", key, len(salts), broker.lookups.Load())
		}
	}
}

func TestSealFollowsAChangeOfKeyType(t *testing.T) {
	broker := newKeyBroker(aesKey)
	client := clientOf(t, broker)
	var versions []envelopeVersion
	for _, key := range []string{aesKey, rsaKey, aesKey} {
		broker.activate(key)
		versions = append(versions, must(parseEnvelope(sealValue(t, client))).version)
	}
	if !slices.Equal(versions, []envelopeVersion{4, 3, 4}) {
		t.Errorf("got %v", versions)
	}
}

func TestSealRefusesAKeyWithMaxDecryptions(t *testing.T) {
	_, err := clientOf(t, newKeyBroker(limitedKey)).Seal(patient(t), &pb.EncryptRequest{})
	wantError(t, err, ReasonKeyUnusable, PerformedYes)
}

func TestEveryTruncationIsRejected(t *testing.T) {
	client := clientOf(t, newKeyBroker(aesKey))
	sealed := sealValue(t, client)
	for length := range sealed {
		opened, err := client.Open(patient(t), &pb.DecryptRequest{Ciphertext: sealed[:length]})
		if opened != nil || err.(*Error).Reason != ReasonCiphertextRejected {
			t.Fatalf("got %v for %d bytes", err, length)
		}
	}
}

func TestOpenReadsDirectCiphertextsButNoDataKey(t *testing.T) {
	broker := newKeyBroker(aesKey)
	client := clientOf(t, broker)
	open := func(size int, associatedData string) (*pb.DecryptResponse, error) {
		direct := must(broker.key(aesKey).encrypt(make([]byte, size), []byte(associatedData), nil))
		rewrapped := must(client.Rewrap(patient(t), &pb.ReEncryptRequest{Ciphertext: direct, AssociatedData: []byte(associatedData)}))
		return client.Open(patient(t), &pb.DecryptRequest{Ciphertext: rewrapped.Ciphertext, AssociatedData: []byte(associatedData)})
	}
	if len(must(open(31, "")).Plaintext) != 31 || len(must(open(32, "row")).Plaintext) != 32 {
		t.Error("a value changed")
	}
	for _, label := range []string{"", "lastmile-envelope-v1\x00", "lastmile-envelope-v2\x00row", "lastmile-envelope-v4\x00"} {
		_, err := open(32, label)
		wantRejected(t, err, PerformedYes, "call Decrypt")
	}
}

func TestAESVersion3OpensOnlyIfAllowedAndIsNeverRewrapped(t *testing.T) {
	broker := newKeyBroker(aesKey)
	v := broker.Vectors[slices.IndexFunc(broker.Vectors, func(v vector) bool { return v.Name == "envelope 3" })]
	open := &pb.DecryptRequest{Ciphertext: v.input(), AssociatedData: fromHex(v.AssociatedData), EncryptionContext: v.Context}
	rewrap := &pb.ReEncryptRequest{Ciphertext: open.Ciphertext, AssociatedData: open.AssociatedData, EncryptionContext: v.Context}
	allowing := clientOf(t, broker, AllowAESEnvelopeV3(), RefuseAESEnvelopeV3())
	for _, err := range []error{
		errorOf(clientOf(t, broker).Open(patient(t), open)),
		errorOf(clientOf(t, broker, RefuseAESEnvelopeV3()).Open(patient(t), open)),
		errorOf(clientOf(t, broker).Rewrap(patient(t), rewrap)),
		errorOf(allowing.Rewrap(patient(t), rewrap)),
	} {
		wantRejected(t, err, PerformedNo, "`lastmile re-encrypt --new-data-key --allow-aes-envelope-v3`")
		wantRejected(t, err, PerformedNo, "AllowAESEnvelopeV3()")
	}
	if broker.uses.Load() != 0 {
		t.Error("the wrapped key reached the broker")
	}
	must(allowing.Open(patient(t), open))
}

func TestRewrapReturnsNoEnvelopeThatAReaderRefuses(t *testing.T) {
	broker := newKeyBroker(rsaKey)
	client := clientOf(t, broker, AllowAESEnvelopeV3())
	request := &pb.ReEncryptRequest{Ciphertext: sealValue(t, client)}
	must(client.Rewrap(patient(t), request))

	broker.activate(aesKey)
	wantRejected(t, errorOf(client.Rewrap(patient(t), request)), PerformedYes, "from RSA to AES")

	request.Ciphertext = sealValue(t, client)
	broker.activate(limitedKey)
	wantError(t, errorOf(client.Rewrap(patient(t), request)), ReasonKeyUnusable, PerformedYes)
}

// robbedBroker refuses to rewrap what the client declares as a data key.
type robbedBroker struct{ *keyBroker }

func (b robbedBroker) ReEncrypt(ctx context.Context, r *pb.ReEncryptRequest) (*pb.ReEncryptResponse, error) {
	if r.DataKey {
		return nil, refusal(ReasonKeyUnusable, PerformedNo).Err()
	}
	return b.keyBroker.ReEncrypt(ctx, r)
}

func TestRewrapDeclaresADataKeyButNoOtherCiphertext(t *testing.T) {
	for _, key := range []string{aesKey, rsaKey} {
		broker := newKeyBroker(key)
		client := clientOf(t, robbedBroker{broker})
		_, err := client.Rewrap(patient(t), &pb.ReEncryptRequest{Ciphertext: sealValue(t, client)})
		wantError(t, err, ReasonKeyUnusable, PerformedNo)
		direct := must(broker.key(key).encrypt([]byte("value"), nil, nil))
		must(client.Rewrap(patient(t), &pb.ReEncryptRequest{Ciphertext: direct}))
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestAnotherFormatNamesTheRightCall(t *testing.T) {
	client := clientOf(t, newKeyBroker(aesKey))
	ctx := patient(t)
	sealed := sealValue(t, client)
	wantRejected(t, errorOf(client.Decrypt(ctx, &pb.DecryptRequest{Ciphertext: sealed})), PerformedNo, "Open")
	wantRejected(t, errorOf(client.ReEncrypt(ctx, &pb.ReEncryptRequest{Ciphertext: sealed})), PerformedNo, "Rewrap")
	wrapped := must(parseEnvelope(sealed)).wrapped
	for _, prefix := range [][]byte{nil, {1, 9, 9, 9, 9}} {
		tink := slices.Concat(binary.BigEndian.AppendUint32(prefix, uint32(len(wrapped))), wrapped, make([]byte, maxDirectBytes))
		wantRejected(t, errorOf(client.Open(ctx, &pb.DecryptRequest{Ciphertext: tink})), PerformedNo, "Tink")
		wantRejected(t, errorOf(client.Decrypt(ctx, &pb.DecryptRequest{Ciphertext: tink})), PerformedNo, "Tink")
	}
	wantRejected(t, errorOf(client.Open(ctx, &pb.DecryptRequest{Ciphertext: []byte("lastmile-envelope-v5\n")})), PerformedNo, "newer library")
	wantRejected(t, errorOf(client.Open(ctx, &pb.DecryptRequest{Ciphertext: make([]byte, 5<<20)})), PerformedNo, "too long")
}

func TestEnvelopeCallsRefuseFieldsThatTheyCannotHonour(t *testing.T) {
	client := clientOf(t, newKeyBroker(aesKey))
	ctx := patient(t)
	for _, err := range []error{
		errorOf(client.Seal(ctx, nil)),
		errorOf(client.Open(ctx, nil)),
		errorOf(client.Rewrap(ctx, nil)),
		errorOf(client.Seal(ctx, &pb.EncryptRequest{Version: 2})),
		errorOf(client.Seal(ctx, &pb.EncryptRequest{Algorithm: "RSA-OAEP-256"})),
		errorOf(client.Open(ctx, &pb.DecryptRequest{Raw: &pb.RawCiphertext{}})),
		errorOf(client.Rewrap(ctx, &pb.ReEncryptRequest{Raw: &pb.RawCiphertext{}})),
		errorOf(client.Rewrap(ctx, &pb.ReEncryptRequest{Discard: true})),
	} {
		wantError(t, err, ReasonRequestInvalid, PerformedNo)
	}
}

func TestDamagedHeaderNeverReachesTheBroker(t *testing.T) {
	client := clientOf(t, newKeyBroker(aesKey))
	sealed := sealValue(t, client)
	for want, damaged := range map[string][]byte{
		"truncated":         must(parseEnvelope(sealed)).header(),
		"header is damaged": slices.Concat(envelopeVersion(4).magic(), make([]byte, 4), sealed),
	} {
		wantRejected(t, errorOf(client.Rewrap(patient(t), &pb.ReEncryptRequest{Ciphertext: damaged})), PerformedNo, want)
	}
}

// forgetfulBroker omits wrapped keys from its responses.
type forgetfulBroker struct{ *keyBroker }

func (forgetfulBroker) GenerateDataKey(context.Context, *pb.GenerateDataKeyRequest) (*pb.GenerateDataKeyResponse, error) {
	return &pb.GenerateDataKeyResponse{Plaintext: make([]byte, dataKeyBytes)}, nil
}

func (forgetfulBroker) ReEncrypt(context.Context, *pb.ReEncryptRequest) (*pb.ReEncryptResponse, error) {
	return &pb.ReEncryptResponse{}, nil
}

func TestNoEnvelopeIsReturnedWithoutItsWrappedKey(t *testing.T) {
	broker := newKeyBroker(aesKey)
	stored := &pb.ReEncryptRequest{Ciphertext: sealValue(t, clientOf(t, broker))}
	client := clientOf(t, forgetfulBroker{broker})
	wantError(t, errorOf(client.Seal(patient(t), &pb.EncryptRequest{})), ReasonProtocolMismatch, PerformedYes)
	wantError(t, errorOf(client.Rewrap(patient(t), stored)), ReasonProtocolMismatch, PerformedYes)
}

// denyingBroker denies every use of a data key.
type denyingBroker struct{ *keyBroker }

var errDenied = refusal(ReasonPolicyDenied, PerformedNo, "window", "closed").Err()

func (denyingBroker) GenerateDataKey(context.Context, *pb.GenerateDataKeyRequest) (*pb.GenerateDataKeyResponse, error) {
	return nil, errDenied
}

func (denyingBroker) Decrypt(context.Context, *pb.DecryptRequest) (*pb.DecryptResponse, error) {
	return nil, errDenied
}

func (denyingBroker) ReEncrypt(context.Context, *pb.ReEncryptRequest) (*pb.ReEncryptResponse, error) {
	return nil, errDenied
}

func TestDenialNamesTheOperation(t *testing.T) {
	broker := newKeyBroker(aesKey)
	sealed := sealValue(t, clientOf(t, broker))
	client := clientOf(t, denyingBroker{broker})
	ctx := patient(t)
	wantHint := func(err error, hint string) {
		t.Helper()
		denial := wantError(t, err, ReasonPolicyDenied, PerformedNo)
		if denial.Message != "refused; "+hint || denial.Metadata["window"] != "closed" {
			t.Errorf("got %v with %v, want %q", denial, denial.Metadata, hint)
		}
	}
	wantHint(errorOf(client.Seal(ctx, &pb.EncryptRequest{})), "Seal needs the operation generate-data-key")
	for _, stored := range [][]byte{sealed, must(parseEnvelope(sealed)).wrapped} {
		wantHint(errorOf(client.Open(ctx, &pb.DecryptRequest{Ciphertext: stored})), "Open needs the operation decrypt")
		wantHint(errorOf(client.Rewrap(ctx, &pb.ReEncryptRequest{Ciphertext: stored})), "Rewrap needs the operation re-encrypt")
	}
}
