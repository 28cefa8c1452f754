#!/usr/bin/env bash
# Regenerates src/lastmile/v1 and stubs.sha256. Installs the generator from PyPI in a temporary directory.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

library=deploy/clients/python
sources=(broker/proto/lastmile/v1/{attestation,common,key_use}.proto)
venv="$(mktemp -d)"
trap 'rm -rf "$venv"' EXIT

# This release has protoc 26.1, whose output runs on protobuf 5.26.1 to 7. It has wheels for Python 3.12 and earlier.
python3 -m venv "$venv"
"$venv/bin/python" -m pip install --quiet --disable-pip-version-check --no-deps --only-binary :all: grpcio-tools==1.65.5
"$venv/bin/python" -m grpc_tools.protoc --proto_path=broker/proto --proto_path=broker/proto/third-party \
  --python_out="$library/src" --pyi_out="$library/src" "${sources[@]}"
sha256sum "${sources[@]}" "$library"/src/lastmile/v1/{attestation,common,key_use}_pb2.{py,pyi} >"$library/stubs.sha256"
