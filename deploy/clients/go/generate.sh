#!/usr/bin/env bash
# Regenerates the stubs in lastmilev1/ and their checksums. It needs protoc; go.mod pins the generators.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

library=deploy/clients/go
module=lastmile.example/lastmile
generators=$(mktemp -d)
trap 'rm -r "$generators"' EXIT
GOBIN=$generators go -C "$library" install -trimpath -buildvcs=false tool

files=(lastmile/v1/{attestation,common,key_use}.proto)
options="module=$module"
for file in "${files[@]}"; do options+=",M$file=$module/lastmilev1"; done
PATH="$generators:$PATH" protoc --proto_path=broker/proto --proto_path=broker/proto/third-party \
  --go_out="$options:$library" --go-grpc_out="$options:$library" "${files[@]}"
# A message that is printed or logged must not show its secrets. See lastmilev1/string.go.
perl -0pi -e 's/(func \(x \*\w+\)) String\(\) string \{\n\treturn protoimpl\.X\.MessageStringOf\(x\)\n\}/$1 String() string {\n\treturn stringWithoutSecrets(x)\n}\n\n$1 LogValue() logValue {\n\treturn logValueWithoutSecrets(x)\n}/g' \
  "$library"/lastmilev1/*.pb.go

sha256sum "${files[@]/#/broker/proto/}" "$library"/lastmilev1/*.pb.go >"$library/stubs.sha256"
