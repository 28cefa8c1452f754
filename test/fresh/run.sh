#!/usr/bin/env bash
# Tests npm start, the smoke tests and the npm installs on machines with only the README's prerequisites: Debian 12 and 13
# from debootstrap, with git, ca-certificates, Node 26 and a compiler for C23. Debian's own Node, and the compiler of
# Debian 12, must be refused first. The machines inherit the host's package sources, proxies, CA certificates and npm registry.
#
# Usage: npm run test:fresh [-- [--short] SUITE ...]     needs root and micromamba; bookworm and trixie side by side if none is named
#   --short   no smoke tests; only the first machine starts as an ordinary user, and only the last one runs the npm installs
#
# Each machine's mounts and processes live in its own namespaces, which disappear when their first process exits for any
# reason. Its files are removed on exit, or by the next run after a kill. The apt installation is cached for a week under
# XDG_CACHE_HOME or ~/.cache.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

is_short=false
if [ "${1:-}" = --short ]; then is_short=true; shift; fi
suites=("$@")
if [ "$#" -eq 0 ]; then suites=(bookworm trixie); fi
for suite in "${suites[@]}"; do
  if ! [[ "$suite" =~ ^[a-z]+$ ]]; then sed -n '2,11p' test/fresh/run.sh | sed 's/^# \{0,1\}//' >&2; exit 2; fi
done

give_up() { echo "fresh: $*" >&2; exit 1; }
if [ "$(id -u)" -ne 0 ]; then give_up 'debootstrap and chroot need root: nothing was tried'; fi
alone=(unshare --mount --pid --fork --kill-child)
if ! "${alone[@]}" mount -t tmpfs none /mnt; then
  give_up 'this machine lets nobody mount (a container without CAP_SYS_ADMIN?), so that debootstrap cannot run: nothing was tried'
fi

places="${TMPDIR:-/tmp}"
# Clean up after killed runs. A live run and all processes of its machines hold the lock.
for left in "$places"/lastmile-fresh.*/lock; do
  if [ -e "$left" ] && flock --nonblock "$left" true; then rm -rf --one-file-system "$(dirname "$left")"; fi
done
export FRESH_SCRATCH FRESH_CACHE
FRESH_SCRATCH="$(mktemp -d "$places/lastmile-fresh.XXXXXX")"
FRESH_CACHE="${XDG_CACHE_HOME:-$HOME/.cache}/lastmile/fresh"
mkdir -p -m 0700 "$FRESH_CACHE"
exec 8>"$FRESH_SCRATCH/lock"
flock 8

machines=()
finish() {
  trap '' TERM INT HUP
  if [ "${#machines[@]}" -gt 0 ]; then
    kill -KILL "${machines[@]}" 2>/dev/null || true
    wait "${machines[@]}" 2>/dev/null || true
  fi
  # Also wait for the machines' last process to exit.
  exec 8>&-
  flock "$FRESH_SCRATCH/lock" true
  rm -rf --one-file-system "$FRESH_SCRATCH"
}
trap finish EXIT
trap 'exit 143' TERM
trap 'exit 130' INT
trap 'exit 129' HUP

if [ -n "$(git status --porcelain)" ]; then echo 'fresh: what is not committed is not tried' >&2; fi
# What the machines install: the pinned Node, this machine's version of npm, and a GCC for Debian 12.
node deploy/release/pinned-node.ts "$FRESH_SCRATCH"
(cd "$FRESH_SCRATCH" && mv "$(npm pack --silent "npm@$(npm --version)")" npm.tgz)
export FRESH_GCC
FRESH_GCC="$(node --input-type=module --eval "
  import { installToolchain } from './deploy/release/toolchain.ts';
  console.log(await installToolchain(process.argv[1]));" "${LASTMILE_CACHE:-$PWD/node_modules/.cache/lastmile}")"
for suite in "${suites[@]}"; do
  parts=
  if ! "$is_short"; then parts+=' smoke'; fi
  if ! "$is_short" || [ "$suite" = "${suites[0]}" ]; then parts+=' user'; fi
  if ! "$is_short" || [ "$suite" = "${suites[-1]}" ]; then parts+=' installs'; fi
  # The machine is killed when this script exits for any reason.
  setpriv --pdeathsig=KILL "${alone[@]}" bash test/fresh/machine.sh "$suite" "$parts" </dev/null &
  machines+=("$!")
done
failed=()
for number in "${!machines[@]}"; do
  if ! wait "${machines[$number]}"; then failed+=("${suites[$number]}"); fi
done
machines=()
if [ "${#failed[@]}" -gt 0 ]; then give_up "failed on ${failed[*]}"; fi
echo "fresh: every step passed on ${suites[*]}"
