#!/usr/bin/env bash
# Builds a minimal Debian with systemd and SoftHSM2, and without a compiler or Node, as the archive FILE.
# An archive that is less than a week old is kept.
#
# Usage: bash debian-root.sh SUITE FILE     needs root
set -euo pipefail
suite="$1"
archive="$2"
PATH="$PATH:/usr/sbin"

build() {
  local root="$1" mirror
  # Use tmpfs, or writing small files dominates the run time. The mount disappears with this namespace.
  mount -t tmpfs -o mode=0755 root "$root"
  mirror="$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' | sed -n 1p)"
  # shellcheck disable=SC2086 # none or one word
  debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,softhsm2 "$suite" "$root" $mirror
  # Remove every trace of the host, and of its package sources.
  rm -rf "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/* "$root"/etc/apt/sources.list \
    "$root"/var/log/bootstrap.log "$root"/usr/share/{doc,info,locale,man}/* "$root"/etc/{hostname,resolv.conf}
  tar -C "$root" --one-file-system --numeric-owner -cf "$root.tar" .
  mv "$root.tar" "$archive"
}

if [ -n "${3:-}" ]; then
  build "$3" >&2
  exit
fi
[ -z "$(find "$archive" -mtime -7 2>/dev/null)" ] || exit 0
mkdir -p "$(dirname "$archive")"
scratch="$(mktemp -d "$archive.XXXXXX")"
trap 'rm -rf "$scratch" "$scratch.tar"' EXIT
setpriv --pdeathsig=KILL unshare --mount --pid --fork --kill-child bash "${BASH_SOURCE[0]}" "$suite" "$archive" "$scratch"
