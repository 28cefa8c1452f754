// Calls Sign with stock grpc-go. See programs.ts for the arguments and the lines.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"os"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func sign(connection *grpc.ClientConn, id, text string) {
	// An empty message keeps every field as an unknown one.
	var request, response emptypb.Empty
	must(0, proto.Unmarshal(must(hex.DecodeString(text)), &request))
	if err := connection.Invoke(context.Background(), "/lastmile.v1.KeyUse/Sign", &request, &response); err != nil {
		fmt.Printf("%s %d %q\n", id, status.Code(err), err)
		return
	}
	fmt.Printf("%s 0 %x\n", id, must(proto.Marshal(&response)))
}

func main() {
	var state resolver.State
	for address := range strings.SplitSeq(os.Args[1], ",") {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	addresses := manual.NewBuilderWithScheme("list")
	addresses.InitialState(state)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Args[3])))
	svid := must(tls.LoadX509KeyPair(os.Args[4], os.Args[5]))
	connection := must(grpc.NewClient("list:///"+os.Args[2],
		grpc.WithResolvers(addresses),
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{svid}})),
		grpc.WithDefaultServiceConfig(os.Args[6])))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		id, text, _ := strings.Cut(lines.Text(), " ")
		go sign(connection, id, text)
	}
}
