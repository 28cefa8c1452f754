#!/usr/bin/env bash
# Checks the format of all Go files, and vets the Go library and its users. The go.sum files pin what it downloads.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if ! command -v go >/dev/null; then
  echo 'ci: the Go checks need Go 1.27 or later' >&2
  exit 1
fi

code=0
unformatted=$(git ls-files -z -- '*.go' | xargs -0 "$(go env GOROOT)/bin/gofmt" -l)
if [ -n "$unformatted" ]; then
  printf 'ci: run gofmt -w on:\n%s\n' "$unformatted" >&2
  code=1
fi

# With the flags of the tests' builds, so that the dependencies compile once.
vet() { go -C "$1" vet -trimpath -buildvcs=false "$2" || code=1; }
for module in deploy/clients/go deploy/examples/go deploy/examples/go/sign test/journeys/clients/go; do
  vet "$module" ./...
done
# Each of these files is a program that builds in the library's module.
for program in bench/*.go bench/features/services/*.go test/counterparts/{library-signer,library-signer/tls,stock-clients}/main.go; do
  vet deploy/clients/go "$PWD/$program"
done
exit "$code"
