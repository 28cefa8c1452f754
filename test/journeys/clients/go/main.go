// Drives the Go library. See ../driver.ts for the protocol.
package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/MicahParks/keyfunc/v3"
	"github.com/golang-jwt/jwt/v5"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
	"github.com/tink-crypto/tink-go/v2/aead"
	"google.golang.org/protobuf/proto"

	"lastmile.example/lastmile"
	pb "lastmile.example/lastmile/lastmilev1"
	"lastmile.example/lastmile/spiffe"
)

type hexBytes []byte

func (b *hexBytes) UnmarshalText(text []byte) (err error) {
	*b, err = hex.DecodeString(string(text))
	return err
}

type request struct {
	ID                                                                     int
	Op, Client, Instance, Profile, WorkloadAPI, Key, Algorithm             string
	JWT, Method                                                            string
	Sealed, Request, ClaimsSource                                          hexBytes
	Inline                                                                 *lastmile.Profile
	DeadlineMs                                                             *time.Duration
	DefaultDeadlineMs                                                      time.Duration
	Version, LifetimeSeconds, Length                                       uint32
	WaitForApproval, DER, All, AllowAESEnvelopeV3, RefuseAESEnvelopeV3     bool
	Message, Digest, Signature, Plaintext, Ciphertext, AssociatedData, MAC hexBytes
	Claims                                                                 json.RawMessage
	Context                                                                *pb.RequestContext
	EncryptionContext                                                      map[string]string
}

type object = map[string]any

var (
	clients sync.Map
	toHex   = hex.EncodeToString
)

func connect(ctx context.Context, r request) (*lastmile.Client, error) {
	options := []lastmile.Option{lastmile.WithInstance(r.Instance)}
	if r.WorkloadAPI != "" {
		source, err := workloadapi.NewX509Source(ctx, workloadapi.WithClientOptions(workloadapi.WithAddr(r.WorkloadAPI)))
		if err != nil {
			return nil, err
		}
		options = append(options, spiffe.WithSource(source))
	}
	if r.DefaultDeadlineMs != 0 {
		options = append(options, lastmile.WithTimeout(r.DefaultDeadlineMs*time.Millisecond))
	}
	if r.AllowAESEnvelopeV3 {
		options = append(options, lastmile.AllowAESEnvelopeV3())
	}
	if r.RefuseAESEnvelopeV3 {
		options = append(options, lastmile.RefuseAESEnvelopeV3())
	}
	if r.Inline != nil {
		return lastmile.ConnectProfile(*r.Inline, options...)
	}
	return lastmile.Connect(r.Profile, options...)
}

func verifyJWT(ctx context.Context, client *lastmile.Client, r request) (object, error) {
	set, err := client.GetKeySet(ctx, r.Key)
	if err != nil {
		return nil, err
	}
	keys, err := keyfunc.NewJWKSetJSON(set)
	if err != nil {
		return nil, err
	}
	token, err := jwt.Parse(r.JWT, keys.Keyfunc, jwt.WithValidMethods([]string{"ES256"}), jwt.WithAudience("bank"), jwt.WithExpirationRequired())
	if err != nil {
		return nil, err
	}
	return object{"claims": token.Claims}, nil
}

func callMethod(ctx context.Context, client *lastmile.Client, r request) (object, error) {
	if r.Method != "SignCertificate" {
		return nil, errors.New("the driver lacks the method " + r.Method)
	}
	in := &pb.SignCertificateRequest{}
	if err := proto.Unmarshal(r.Request, in); err != nil {
		return nil, err
	}
	out, err := lastmile.Call(ctx, client, pb.KeyUseClient.SignCertificate, in)
	if err != nil {
		return nil, err
	}
	encoded, err := proto.Marshal(out)
	return object{"response": toHex(encoded)}, err
}

func run(r request) (object, error) {
	ctx := context.Background()
	if r.DeadlineMs != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, *r.DeadlineMs*time.Millisecond)
		defer cancel()
	}
	if r.Op == "connect" {
		client, err := connect(ctx, r)
		if err == nil {
			clients.Store(r.Client, client)
		}
		return object{}, err
	}
	stored, _ := clients.Load(r.Client)
	client := stored.(*lastmile.Client)
	format := pb.SignatureFormat_SIGNATURE_FORMAT_RAW
	if r.DER {
		format = pb.SignatureFormat_SIGNATURE_FORMAT_DER
	}
	switch r.Op {
	case "close":
		return object{}, client.Close()
	case "sign":
		in := &pb.SignRequest{
			Key: r.Key, Version: r.Version, Algorithm: r.Algorithm, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Content: &pb.SignRequest_Message{Message: r.Message}, SignatureFormat: format,
		}
		if r.Digest != nil {
			in.Content = &pb.SignRequest_Digest{Digest: r.Digest}
		}
		out, err := client.Sign(ctx, in)
		return object{"signature": toHex(out.GetSignature()), "version": out.GetVersion(), "leafIndex": out.GetLog().GetLeafIndex()}, err
	case "verify":
		in := &pb.VerifyRequest{
			Key: r.Key, Version: r.Version, Algorithm: r.Algorithm, Context: r.Context,
			Content: &pb.VerifyRequest_Message{Message: r.Message}, Signature: r.Signature, SignatureFormat: format,
		}
		if r.Digest != nil {
			in.Content = &pb.VerifyRequest_Digest{Digest: r.Digest}
		}
		out, err := client.Verify(ctx, in)
		return object{"valid": out.GetValid(), "version": out.GetVersion()}, err
	case "signJwt":
		if r.ClaimsSource != nil {
			r.Claims = json.RawMessage(r.ClaimsSource)
		}
		out, err := client.SignJWT(ctx, &pb.SignJwtRequest{
			Key: r.Key, Version: r.Version, Algorithm: r.Algorithm, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Claims: r.Claims, LifetimeSeconds: r.LifetimeSeconds,
		})
		return object{"jwt": out.GetJwt(), "version": out.GetVersion()}, err
	case "encrypt":
		out, err := client.Encrypt(ctx, &pb.EncryptRequest{
			Key: r.Key, Version: r.Version, Algorithm: r.Algorithm, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Plaintext: r.Plaintext, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext,
		})
		return object{"ciphertext": toHex(out.GetCiphertext()), "version": out.GetVersion()}, err
	case "decrypt":
		out, err := client.Decrypt(ctx, &pb.DecryptRequest{
			Key: r.Key, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Ciphertext: r.Ciphertext, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext,
		})
		return object{"plaintext": toHex(out.GetPlaintext()), "version": out.GetVersion()}, err
	case "reEncrypt":
		out, err := client.ReEncrypt(ctx, &pb.ReEncryptRequest{
			Key: r.Key, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Ciphertext: r.Ciphertext, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext,
		})
		return object{"ciphertext": toHex(out.GetCiphertext()), "version": out.GetVersion()}, err
	case "generateDataKey":
		out, err := client.GenerateDataKey(ctx, &pb.GenerateDataKeyRequest{
			Key: r.Key, Version: r.Version, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Length: r.Length, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext,
		})
		return object{"plaintext": toHex(out.GetPlaintext()), "wrapped": toHex(out.GetWrapped()), "version": out.GetVersion()}, err
	case "mac":
		out, err := client.MAC(ctx, &pb.MacRequest{
			Key: r.Key, Version: r.Version, Algorithm: r.Algorithm, Context: r.Context, WaitForApproval: r.WaitForApproval, Message: r.Message,
		})
		return object{"mac": toHex(out.GetMac()), "version": out.GetVersion()}, err
	case "verifyMac":
		out, err := client.VerifyMAC(ctx, &pb.VerifyMacRequest{
			Key: r.Key, Version: r.Version, Algorithm: r.Algorithm, Context: r.Context, Message: r.Message, Mac: r.MAC,
		})
		return object{"valid": out.GetValid(), "version": out.GetVersion()}, err
	case "seal":
		out, err := client.Seal(ctx, &pb.EncryptRequest{
			Key: r.Key, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Plaintext: r.Plaintext, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext,
		})
		return object{"sealed": toHex(out.GetCiphertext()), "version": out.GetVersion()}, err
	case "open":
		out, err := client.Open(ctx, &pb.DecryptRequest{
			Key: r.Key, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Ciphertext: r.Sealed, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext,
		})
		return object{"plaintext": toHex(out.GetPlaintext()), "version": out.GetVersion()}, err
	case "rewrap":
		out, err := client.Rewrap(ctx, &pb.ReEncryptRequest{
			Key: r.Key, Context: r.Context, WaitForApproval: r.WaitForApproval,
			Ciphertext: r.Sealed, AssociatedData: r.AssociatedData, EncryptionContext: r.EncryptionContext,
		})
		return object{"sealed": toHex(out.GetCiphertext()), "version": out.GetVersion()}, err
	case "getKeySet":
		set, err := client.GetKeySet(ctx, r.Key)
		return object{"jwks": string(set)}, err
	case "verifyJwt":
		return verifyJWT(ctx, client, r)
	case "call":
		return callMethod(ctx, client, r)
	case "getPublicKey":
		out, err := client.GetPublicKey(ctx, &pb.GetPublicKeyRequest{Key: r.Key, Version: r.Version, All: r.All})
		return object{"pem": out.GetPem(), "version": out.GetVersion()}, err
	}
	envelope, err := aead.NewKMSEnvelopeAEADWithContext(aead.AES256GCMKeyTemplate(), client.AEAD(r.Key))
	if err != nil {
		return nil, err
	}
	switch r.Op {
	case "tinkEncrypt":
		ciphertext, err := envelope.EncryptWithContext(ctx, r.Plaintext, r.AssociatedData)
		return object{"ciphertext": toHex(ciphertext)}, err
	case "tinkDecrypt":
		plaintext, err := envelope.DecryptWithContext(ctx, r.Ciphertext, r.AssociatedData)
		return object{"plaintext": toHex(plaintext)}, err
	}
	panic("unknown op " + r.Op)
}

func answer(r request) object {
	result, err := run(r)
	if err == nil {
		return object{"id": r.ID, "result": result}
	}
	// Tink and golang-jwt have errors of their own.
	refusal, _ := errors.AsType[*lastmile.Error](err)
	refusal = cmp.Or(refusal, &lastmile.Error{})
	fields := object{"reason": refusal.Reason, "performed": refusal.Performed, "message": err.Error(), "metadata": refusal.Metadata}
	if refusal.RetryAfter > 0 {
		fields["retryAfterMs"] = refusal.RetryAfter.Milliseconds()
	}
	return object{"id": r.ID, "error": fields}
}

func main() {
	var running sync.WaitGroup
	input := json.NewDecoder(os.Stdin)
	for {
		var r request
		if err := input.Decode(&r); err == io.EOF {
			break
		} else if err != nil {
			panic(err)
		}
		// An os.File writes each line whole.
		running.Go(func() { json.NewEncoder(os.Stdout).Encode(answer(r)) })
	}
	running.Wait()
	for _, client := range clients.Range {
		client.(*lastmile.Client).Close()
	}
}
