// Asks for the renewalInfo of the certificate on standard input (PEM) with acmez, the ACME library of Caddy.
// Prints the start and the end of the window, and when to ask again, in seconds of the Unix epoch.
package main

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/mholt/acmez/v3/acme"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	// Lastmile is no ACME server, and the library finds the URL in a directory alone.
	directory := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"newOrder":"unused","renewalInfo":%q}`, os.Args[1])
	}))
	defer directory.Close()
	block, _ := pem.Decode(must(io.ReadAll(os.Stdin)))
	client := acme.Client{Directory: directory.URL}
	info := must(client.GetRenewalInfo(context.Background(), must(x509.ParseCertificate(block.Bytes))))
	fmt.Println(info.SuggestedWindow.Start.Unix(), info.SuggestedWindow.End.Unix(), info.RetryAfter.Unix())
}
