#!/usr/bin/env bash
# Runs a command as if DAYS had passed, to find tests that depend on the age of a fixture. Needs root and overlayfs.
# Only the command's mount namespace preloads the shifted clock. File times, and programs written in Go, keep today's date.
set -euo pipefail

if [ "$#" -lt 2 ] || ! [[ "$1" =~ ^[1-9][0-9]{0,3}$ ]]; then
  echo 'usage: days-ahead.sh DAYS COMMAND..., where DAYS is from 1 to 9999' >&2
  exit 2
fi
days="$1"
shift

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
umask 022
mkdir "$scratch/etc" "$scratch/work"
cc -O2 -shared -fPIC -o "$scratch/etc/clock.so" "$(dirname "${BASH_SOURCE[0]}")/../../journeys/years/shifted-clock.c" -ldl
node -e 'process.stdout.write(new Uint8Array(BigInt64Array.of(0n, BigInt(process.argv[1]) * 86400n).buffer))' "$days" \
  >"$scratch/etc/clock.offsets"
echo /etc/clock.so >"$scratch/etc/ld.so.preload"

# shellcheck disable=SC2016 # the inner shell expands these
unshare --mount --propagation private bash -c \
  'mount -t overlay overlay -o "lowerdir=/etc,upperdir=$0/etc,workdir=$0/work" /etc && exec "$@"' "$scratch" "$@"
