#!/bin/sh
# A project's reproducible build: adds the tag $1 to the OCI layout image/. The image's program prints that tag.
set -eu
layout=$PWD/image
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
echo "int puts(const char *); int main(void) { puts(\"running $1\"); }" | cc -x c -static -s -o app -
tar --mtime=@0 --owner=0 --group=0 --mode=755 -cf layer.tar app
jq -n --arg architecture "$(dpkg --print-architecture)" --arg layer "sha256:$(sha256sum layer.tar | cut -c-64)" \
  '{ $architecture, os: "linux", config: { Cmd: ["/app"] }, rootfs: { type: "layers", diff_ids: [$layer] } }' >config.json
oras push --oci-layout "$layout:$1" --annotation org.opencontainers.image.created=1970-01-01T00:00:00Z \
  --config config.json:application/vnd.oci.image.config.v1+json layer.tar:application/vnd.oci.image.layer.v1.tar >&2
