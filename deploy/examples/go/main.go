// Signs with a Lastmile key, using only standard gRPC and Lastmile's .proto files.
//
//	client -instance .lastmile -as payments -key payments/jwt sign < message
//	client -instance .lastmile -as payments stream < lines      each line: KEY MESSAGE
//
// sign verifies the signature with the public key and prints it in hex. stream signs all lines over one SignStream and
// prints each outcome. A refusal is printed with its reason and whether the key was used, and makes sign exit with
// code 1. Before building, generate package lastmilev1 in this directory:
//
//	go install google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc
//	protoc --proto_path=../../../broker/proto --proto_path=../../../broker/proto/third-party --go_out=. --go-grpc_out=. \
//	  --go_opt=paths=source_relative --go-grpc_opt=paths=source_relative lastmile/v1/common.proto lastmile/v1/key_use.proto
package main

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/big"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	lastmilev1 "lastmile.example/client/lastmile/v1"
)

func main() {
	instance := flag.String("instance", ".lastmile", "the instance's directory")
	as := flag.String("as", "payments", "profile in the instance's client directory")
	target := flag.String("target", "", "host:port, overriding the profile's target")
	key := flag.String("key", "payments/jwt", "the ES256 key to sign with")
	limit := flag.Duration("deadline", 10*time.Second, "deadline for the whole command")
	flag.Parse()

	p, err := readProfile(*instance, *as)
	if err != nil {
		fail(err)
	}
	if *target != "" {
		p.Target = *target
	}
	connection, err := connect(p)
	if err != nil {
		fail(err)
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(context.Background(), *limit)
	defer cancel()
	client := lastmilev1.NewKeyUseClient(connection)
	switch flag.Arg(0) {
	case "", "sign":
		err = sign(ctx, client, *key)
	case "stream":
		err = stream(ctx, client)
	default:
		err = fmt.Errorf("unknown command %q: sign or stream", flag.Arg(0))
	}
	if err != nil {
		fail(err)
	}
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, explain(err))
	os.Exit(1)
}

// explain formats an error with the broker's ErrorInfo, if it has one.
func explain(err error) string {
	refusal := status.Convert(err)
	for _, detail := range refusal.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Domain == "lastmile" {
			return fmt.Sprintf("refused: %s (%v), performed: %s: %s", info.Reason, refusal.Code(), info.Metadata["performed"], refusal.Message())
		}
	}
	return fmt.Sprintf("failed: %v", err)
}

func request(key string, message []byte) *lastmilev1.SignRequest {
	return &lastmilev1.SignRequest{
		Key:       key,
		Algorithm: "ES256",
		Content:   &lastmilev1.SignRequest_Message{Message: message},
	}
}

func sign(ctx context.Context, client lastmilev1.KeyUseClient, key string) error {
	message, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	signed, err := client.Sign(ctx, request(key, message))
	if err != nil {
		return err
	}
	verifies, err := publicKey(ctx, client, key, signed.Version)
	if err != nil {
		return err
	}
	if !verifies(message, signed.Signature) {
		return errors.New("the signature does not verify")
	}
	fmt.Println(hex.EncodeToString(signed.Signature))
	fmt.Fprintf(os.Stderr, "version %d, entry %d of %s\n", signed.Version, signed.Log.LeafIndex, signed.Log.Origin)
	return nil
}

// publicKey fetches the public key and returns a verifier for r||s signatures (RFC 7518, section 3.4).
// The look-up is passive, because a client that keeps no public key need not delay a rotation.
func publicKey(ctx context.Context, client lastmilev1.KeyUseClient, key string, version uint32) (func(message, signature []byte) bool, error) {
	answer, err := client.GetPublicKey(ctx, &lastmilev1.GetPublicKeyRequest{Key: key, Version: version, Passive: true})
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(answer.Pem))
	if block == nil {
		return nil, errors.New("the public key is not PEM")
	}
	parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	public, ok := parsed.(*ecdsa.PublicKey)
	if !ok {
		return nil, fmt.Errorf("%s is a %T, not an ECDSA key", key, parsed)
	}
	return func(message, signature []byte) bool {
		digest := sha256.Sum256(message)
		half := len(signature) / 2
		r, s := new(big.Int).SetBytes(signature[:half]), new(big.Int).SetBytes(signature[half:])
		return len(signature) == 64 && ecdsa.Verify(public, digest[:], r, s)
	}, nil
}

// stream sends all lines at once and prints each outcome as it arrives. The request id is the line's index.
func stream(ctx context.Context, client lastmilev1.KeyUseClient) error {
	calls, err := client.SignStream(ctx)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(os.Stdin)
	sent := 0
	for ; lines.Scan(); sent++ {
		key, message, _ := strings.Cut(lines.Text(), " ")
		sign := request(key, []byte(message))
		if err := calls.Send(&lastmilev1.SignStreamRequest{RequestId: strconv.Itoa(sent), Sign: sign}); err != nil {
			return err
		}
	}
	if err := errors.Join(lines.Err(), calls.CloseSend()); err != nil {
		return err
	}
	for {
		answer, err := calls.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if refusal := answer.GetError(); refusal != nil {
			fmt.Println(answer.RequestId, explain(status.ErrorProto(refusal)))
			continue
		}
		fmt.Println(answer.RequestId, hex.EncodeToString(answer.GetSigned().Signature))
	}
}
