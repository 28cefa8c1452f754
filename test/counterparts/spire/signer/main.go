// Signs standard input through Lastmile with an X.509-SVID that this executable fetches from the Workload API.
//
//	signer BROKER_ADDRESS SPIFFE_ID KEY < message
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/spiffetls/tlsconfig"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func main() {
	if err := sign(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func sign(target, id, key string) error {
	message, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	issued, err := workloadapi.FetchX509Context(ctx)
	if err != nil {
		return err
	}
	index := slices.IndexFunc(issued.SVIDs, func(svid *x509svid.SVID) bool { return svid.ID.String() == id })
	if index < 0 {
		return fmt.Errorf("SPIRE issued no SVID for %s", id)
	}
	broker := tlsconfig.AuthorizeID(spiffeid.RequireFromString("spiffe://example.org/lastmile/broker"))
	config := tlsconfig.MTLSClientConfig(issued.SVIDs[index], issued.Bundles, broker)
	connection, err := grpc.NewClient(target, grpc.WithTransportCredentials(credentials.NewTLS(config)))
	if err != nil {
		return err
	}
	defer connection.Close()

	// Encoding SignRequest's key, algorithm and message here keeps protoc out of the build.
	var fields []byte
	for number, value := range map[protowire.Number]string{1: key, 3: "ES256", 4: string(message)} {
		fields = protowire.AppendString(protowire.AppendTag(fields, number, protowire.BytesType), value)
	}
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(fields)
	// The signature is field 1 of SignResponse, like the value of a BytesValue.
	signature := &wrapperspb.BytesValue{}
	if err := connection.Invoke(ctx, "/lastmile.v1.KeyUse/Sign", request, signature); err != nil {
		return err
	}
	_, err = os.Stdout.Write(signature.Value)
	return err
}
