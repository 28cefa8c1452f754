#!/usr/bin/env bash
# Creates one fresh machine with debootstrap and runs its tests. Called only by run.sh, which provides namespaces and a directory.
set -euo pipefail
suite="$1"
parts="$2"
root="$FRESH_SCRATCH/$suite"
mkdir "$root"
# Use tmpfs if memory allows. Otherwise writing and deleting small files dominates the run time.
if [ "$(awk '/^MemAvailable:/ { print int($2 / 1048576) }' /proc/meminfo)" -ge 12 ]; then mount -t tmpfs fresh "$root"; fi
output="$FRESH_SCRATCH/$suite.output"

# Runs a step, prints its duration, and shows its output only if it fails.
step() {
  local name="$1" started="$SECONDS" code=0
  shift
  "$@" >"$output" 2>&1 || code=$?
  echo "fresh: $suite: $name: $([ "$code" -eq 0 ] && echo done || echo FAILED) after $((SECONDS - started)) s"
  if [ "$code" -ne 0 ]; then
    sed "s/^/$suite | /" "$output" >&2
    exit 1
  fi
}

# Runs a command in the fresh machine, passing on only the host's network and test port variables.
inside() {
  local variables=() name
  for name in http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY NODE_EXTRA_CA_CERTS SSL_CERT_FILE LASTMILE_TEST_PORT_BLOCK; do
    if [ -n "${!name:-}" ]; then variables+=("$name=${!name}"); fi
  done
  chroot "$root" /usr/bin/env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 NO_COLOR=1 \
    DEBIAN_FRONTEND=noninteractive npm_config_globalconfig=/etc/npmrc "${variables[@]}" "$@"
}

# Copies files that the host's settings refer to, keeping their paths.
bring() {
  local file
  for file in "$@"; do
    if [ -f "$file" ]; then install -D -m 0644 "$file" "$root$file"; fi
  done
}

# Copies apt's connection settings, but not its post-install hooks.
furnish_apt() {
  apt-config dump | grep -E '^Acquire::(http|https|ftp|Retries|ForceIPv|Check-|Max-ValidTime)' >"$root/etc/apt/apt.conf.d/00machine" || true
  if [ -e /etc/apt/auth.conf ]; then install -m 0600 /etc/apt/auth.conf "$root/etc/apt/"; fi
  if [ -d /etc/apt/auth.conf.d ]; then cp -a /etc/apt/auth.conf.d "$root/etc/apt/"; fi
  echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
  bring /etc/hosts /etc/resolv.conf /etc/ssl/certs/ca-certificates.crt /usr/local/share/ca-certificates/*.crt
}

debootstrap_it() {
  local mirror
  # Debian's archive has every suite. If the host has no Debian source, debootstrap uses its default mirror.
  mirror="$(apt-get indextargets --format '$(CODENAME) $(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' |
    sed -n 's/^[a-z]* //p' | head -n 1)"
  # shellcheck disable=SC2086 # none or one word
  debootstrap --variant=minbase "$suite" "$root" $mirror
}

install_packages() {
  furnish_apt
  inside apt-get -qq update
  inside apt-get -qq install -y --no-install-recommends nodejs npm git ca-certificates
  inside apt-get clean
  tar -C "$root" --one-file-system --exclude='./etc/apt/auth.conf*' -cf "$base.$$" .
  mv "$base.$$" "$base"
}

# Copies npm's registry, proxy and login settings. Also copies the host's npm cache, because this tests the
# installation, not the network.
furnish_npm() {
  local file registry cafile cache
  cache="$(npm config get cache)/_cacache"
  if [ -d "$cache" ]; then mkdir "$root/root/.npm" && cp -r "$cache" "$root/root/.npm/"; fi
  registry="$(npm config get registry)"
  cafile="$(npm config get cafile)"
  for file in "$(npm config get globalconfig)" "$(npm config get userconfig)"; do
    if [ -f "$file" ]; then
      grep -E '^ *(//|@[^ =]*:registry|(https?-)?proxy|noproxy|strict-ssl|ca(file|\[\])? *=)' "$file" || true
    fi
  done >"$root/etc/npmrc"
  echo "registry=$registry" >>"$root/etc/npmrc"
  bring "$cafile" "${NODE_EXTRA_CA_CERTS:-}" "${SSL_CERT_FILE:-}" /etc/ssl/certs/ca-certificates.crt
}

clone() {
  git clone -q --no-local --depth 1 "$PWD" "$root$1/lastmile"
  # Copy the test vectors if they are beside this clone. Without them, their tests are reported as skipped.
  if [ -d ../shared/vectors ]; then mkdir "$root$1/shared" && cp -r ../shared/vectors "$root$1/shared/"; fi
}

demonstrate() { in_clone 'npm start -- --once'; }
smoke_tests() { in_clone 'bash deploy/bootstrap.sh -- vitest run --project "smoke:*" --project "acceptance:*" --reporter=dot'; }
pack() { inside sh -c 'git clone -q /root/lastmile /root/packed && cd /root/packed && npm pack'; }
# Runs a command in a new, empty project.
in_project() { inside sh -c "cd \"\$(mktemp -d)\" && echo '{}' >package.json && $1"; }
# Passes if a command fails, and prints a line that matches $1.
refuses() {
  local pattern="$1"
  shift
  ! "$@" >"$output.refused" 2>&1 || return
  cat "$output.refused"
  grep -q "$pattern" "$output.refused"
}
in_clone() { inside sh -c "cd /root/lastmile && $1"; }
# Each of these needs the right tools, so it must fail with the message $1.
clone_refuses() {
  refuses "$1" in_clone 'npm start -- --once' && refuses "$1" in_clone 'npm test'
}
install_tarball() { in_project 'npm install /root/packed/lastmile-*.tgz'; }
with_debians_node() { in_project 'PATH=/usr/bin:/bin && npm install /root/packed/lastmile-*.tgz'; }

install_node() {
  local npm="$root/usr/local/lib/node_modules/npm"
  inside apt-get -qq install -y --no-install-recommends libatomic1 &&
    cp -r "$FRESH_SCRATCH"/package/{bin,include} "$root/usr/local/" &&
    mkdir -p "$npm" &&
    tar -C "$npm" --strip-components=1 --no-same-owner -xf "$FRESH_SCRATCH/npm.tgz" &&
    ln -s ../lib/node_modules/npm/bin/npm-cli.js "$root/usr/local/bin/npm" &&
    # Otherwise node-gyp downloads Node's headers.
    echo nodedir=/usr/local >>"$root/etc/npmrc"
}
install_debians_compiler() { inside apt-get -qq install -y --no-install-recommends g++ make python3; }
install_gcc() {
  mkdir "$root/opt/gcc" &&
    mount --bind -o ro "$FRESH_GCC" "$root/opt/gcc" &&
    ln -s "/opt/gcc/bin/$(uname -m)-conda-linux-gnu-g++" "$root/usr/local/bin/g++"
}

# Installs with these arguments. The command must name the clone's commit and pass its demonstration.
install_and_demonstrate() {
  in_project "npm install $1 && $2 version | grep $(git -C "$root/root/lastmile" rev-parse HEAD) && $2 demo --once"
}
# Debian's packages are already installed. The ordinary user installs npm's packages from the cache.
demonstrate_to_user() {
  inside useradd --create-home --shell /bin/sh somebody
  clone /home/somebody
  if [ -d "$root/root/.npm" ]; then cp -r "$root/root/.npm" "$root/home/somebody/"; fi
  inside chown -R somebody: /home/somebody
  inside runuser -u somebody -- env HOME=/home/somebody sh -c 'cd ~/lastmile && npm start -- --once'
}

OLD_NODE='lastmile: Node 26.* or later is required'
OLD_COMPILER='it needs a compiler for C23'
base="$FRESH_CACHE/$suite-$(uname -m).tar"

# A function, so that bash has read all of it before the first step: this file may change while it runs.
main() {
  if [ -n "$(find "$base" -mtime -7 2>/dev/null)" ]; then
    step 'the machine of this week' tar -C "$root" -xf "$base"
  else
    step debootstrap debootstrap_it
  fi
  mount -t proc proc "$root/proc"
  mount --rbind /dev "$root/dev"
  if [ ! -e "$root/usr/bin/npm" ]; then step 'apt install nodejs npm git ca-certificates' install_packages; fi
  furnish_apt
  furnish_npm
  clone /root
  step "npm start and npm test refuse Debian's Node $(inside node --version)" clone_refuses "$OLD_NODE"
  step 'install Node' install_node
  echo "fresh: $suite: Debian $(cat "$root/etc/debian_version"), Node $(inside node --version), npm $(inside npm --version)"
  if [[ "$parts" = *installs* ]]; then
    step 'npm pack' pack
    step "npm install refuses Debian's Node" refuses "$OLD_NODE" with_debians_node
    step 'npm install without a compiler names the install command' refuses 'Run: sudo apt-get install -y g++' install_tarball
  fi
  step 'apt install g++ make python3' install_debians_compiler
  if [ "$suite" = bookworm ]; then
    step "npm start and npm test refuse Debian's compiler" clone_refuses "$OLD_COMPILER"
    if [[ "$parts" = *installs* ]]; then step "npm install refuses Debian's compiler" refuses "$OLD_COMPILER" install_tarball; fi
    step 'install GCC' install_gcc
  fi
  step 'npm start -- --once, as root' demonstrate
  if [[ "$parts" = *smoke* ]]; then
    step 'the smoke tests, as root' smoke_tests
    grep -E '^ +(Test Files|Tests) ' "$output" | sed "s/^/fresh: $suite:/" || true
  fi
  if [[ "$parts" = *installs* ]]; then
    step 'npm install TARBALL' install_and_demonstrate '/root/packed/lastmile-*.tgz' node_modules/.bin/lastmile
    step 'npm install -g TARBALL' install_and_demonstrate '-g /root/packed/lastmile-*.tgz' lastmile
    step 'npm install git+file://CLONE' install_and_demonstrate git+file:///root/lastmile node_modules/.bin/lastmile
  fi
  if [[ "$parts" = *user* ]]; then step 'npm start -- --once, as an ordinary user' demonstrate_to_user; fi
}

main
exit
