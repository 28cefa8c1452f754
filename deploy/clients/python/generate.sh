#!/usr/bin/env bash
# Regenerates src/lastmile/v1 and stubs.sha256. Installs the generator from conda-forge in a temporary directory.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

library=deploy/clients/python
sources=(broker/proto/lastmile/v1/{attestation,common,key_use}.proto)
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

# The output of protoc 26.1 runs on protobuf 5.26.1 to 7. A later one would make applications upgrade theirs.
micromamba create --quiet --yes --prefix "$scratch/protoc" --override-channels --channel conda-forge libprotobuf=5.26.1
"$scratch/protoc/bin/protoc" --proto_path=broker/proto --proto_path=broker/proto/third-party \
  --python_out="$library/src" --pyi_out="$library/src" "${sources[@]}"
sha256sum "${sources[@]}" "$library"/src/lastmile/v1/{attestation,common,key_use}_pb2.{py,pyi} >"$library/stubs.sha256"
