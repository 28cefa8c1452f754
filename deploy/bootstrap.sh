#!/usr/bin/env bash
# Prepares this clone to run: installs npm packages, SoftHSM2 and the tools that the demo needs.
# It is idempotent, and silent if nothing is missing. It changes only node_modules/ and, through apt-get, Debian or
# Ubuntu packages. Without the rights to install those, it prints the commands and stops.
#
# Usage: bash deploy/bootstrap.sh [--all] [--tools] [--hsm] [--opensc] [--pyjwt] [--postgresql] [--tpm] [--fresh] [--build] [-- COMMAND ...]
#   --all         for the `with-tools` tests, add OpenSC, Python with gRPC, protoc, Chromium, kubectl, systemd, Compose,
#                 PostgreSQL and more PKCS#11 modules (openCryptoki, NSS, p11-kit, tpm2-pkcs11 with a software TPM);
#                 unpack rsyslog, syslog-ng, Prometheus, Alertmanager and Docker without installing them
#   --tools       for the `counterparts` tests, add the programs that use lastmile-agent (p11tool, OpenSSL's PKCS#11
#                 engine, a JDK, apksigner, osslsigncode, rpm) and their verifiers; unpack nginx, Apache, HAProxy, sshd,
#                 Knot, FORT, an image registry and, with --all, a newer NSS; as root, also create the `sshd` system account
#   --hsm         for the `journeys` tests, add Yubico's, Nitrokey's and OpenSC's PKCS#11 modules, and yubihsm-shell,
#                 from newer Debian suites if necessary, without changing apt's sources; --all and --tools include it
#   --opensc      for the `integration` tests, add pkcs11-tool and jq
#   --pyjwt       for `npm run rotate-all`, add Python's JWT library
#   --postgresql  for `npm run demo:cluster`, add PostgreSQL
#   --tpm         for `npm run demo:attestation`, add a software TPM and tpm2-tools
#   --fresh       for `npm run test:fresh`, install only debootstrap
#   --build       for the build, install only npm packages, without the add-on
#   COMMAND       exec this command afterwards, so that signals reach it, with node_modules/.bin on the PATH
#
# It needs Node 26 with npm. The add-ons need a compiler for C23, which apt-get has from Debian 13 on.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

all=false
tools=false
hsm=false
opensc=false
pyjwt=false
postgresql=false
tpm=false
fresh=false
build=false
command=()
while [ "$#" -gt 0 ]; do
  case "$1" in
    --all) all=true hsm=true ;;
    --tools) tools=true hsm=true ;;
    --hsm) hsm=true ;;
    --opensc) opensc=true ;;
    --pyjwt) pyjwt=true ;;
    --postgresql) postgresql=true ;;
    --tpm) tpm=true ;;
    --fresh) fresh=true ;;
    --build) build=true ;;
    --) shift; command=("$@"); break ;;
    -h | --help) sed -n '2,23p' deploy/bootstrap.sh | sed 's/^# \{0,1\}//'; exit 0 ;;
    *) echo "bootstrap: unknown argument $1 (try --help)" >&2; exit 2 ;;
  esac
  shift
done

say() { echo "bootstrap: $*" >&2; }

# On a signal, finish the current step before exiting, because an interrupted apt install is worse than a late exit.
# Steps that are safe to interrupt run through `interruptible`, and are terminated first.
interruptible_pid=
on_signal() {
  trap '' TERM INT HUP
  if [ -n "$interruptible_pid" ]; then
    kill -TERM "$interruptible_pid" 2>/dev/null || true
    wait "$interruptible_pid" || true
  fi
  say 'interrupted before the installation finished; run the same command again to resume'
  exit "$1"
}
trap 'on_signal 143' TERM
trap 'on_signal 130' INT
trap 'on_signal 129' HUP

interruptible() {
  "$@" </dev/null >&2 &
  interruptible_pid=$!
  local code=0
  wait "$interruptible_pid" || code=$?
  interruptible_pid=
  return "$code"
}

# The same paths as in broker/server/dev/module-path.ts. A test compares the two lists.
has_softhsm() {
  local path
  for path in \
    /usr/lib/softhsm/libsofthsm2.so \
    /usr/lib/x86_64-linux-gnu/softhsm/libsofthsm2.so \
    /usr/lib/aarch64-linux-gnu/softhsm/libsofthsm2.so \
    /usr/lib64/pkcs11/libsofthsm2.so \
    /usr/local/lib/softhsm/libsofthsm2.so \
    /opt/homebrew/lib/softhsm/libsofthsm2.so; do
    if [ -e "$path" ]; then return 0; fi
  done
  return 1
}

# Debian's Python packages work only with /usr/bin/python3, which may not be first on the PATH.
debian_python_has() {
  [ -x /usr/bin/python3 ] &&
    /usr/bin/python3 -c 'import importlib.util, sys; sys.exit(importlib.util.find_spec(sys.argv[1]) is None)' "$1" 2>/dev/null
}

has_chromium() {
  local path
  for path in /usr/bin/chromium /usr/bin/chromium-browser /usr/bin/google-chrome /usr/lib64/chromium-browser/chromium-browser; do
    if [ -x "$path" ]; then return 0; fi
  done
  return 1
}

# Debian's multiarch library directory.
libraries="/usr/lib/$(uname -m)-linux-gnu"

# Each line has a package and a file that shows whether it is installed.
module_packages() {
  cat <<END
opencryptoki /usr/sbin/pkcsslotd
libnss3 $libraries/libsoftokn3.so
libnss3-tools /usr/bin/certutil
p11-kit /usr/bin/p11-kit
p11-kit-modules $libraries/pkcs11/p11-kit-client.so
swtpm /usr/bin/swtpm
swtpm-tools /usr/bin/swtpm_setup
tpm2-tools /usr/bin/tpm2_getcap
tpm2-abrmd /usr/sbin/tpm2-abrmd
libtpm2-pkcs11-1 $libraries/libtpm2_pkcs11.so.1
libtss2-tcti-swtpm0 $libraries/libtss2-tcti-swtpm.so.0
libtss2-tcti-tabrmd0 $libraries/libtss2-tcti-tabrmd.so.0
dbus-daemon /usr/bin/dbus-daemon
END
}

# The same, for the programs that use lastmile-agent and those that verify their output.
tool_packages() {
  cat <<END
p11-kit-modules $libraries/pkcs11/p11-kit-client.so
gnutls-bin /usr/bin/p11tool
libengine-pkcs11-openssl $libraries/engines-3/pkcs11.so
default-jdk-headless /usr/bin/jarsigner
maven /usr/bin/mvn
apksigner /usr/bin/apksigner
osslsigncode /usr/bin/osslsigncode
sbsigntool /usr/bin/sbverify
ldnsutils /usr/bin/ldns-signzone
gpg /usr/bin/gpg
gpg-agent /usr/bin/gpg-agent
gpgv /usr/bin/gpgv
sqv /usr/bin/sqv
rpm /usr/bin/rpmsign
apt-utils /usr/bin/apt-ftparchive
dpkg-dev /usr/bin/dpkg-buildpackage
devscripts /usr/bin/debsign
aptly /usr/bin/aptly
ansible-core /usr/bin/ansible-playbook
busybox /bin/busybox
END
}

# Reads such lines, and prints the packages that are not installed.
not_installed() {
  local package file
  while read -r package file; do
    if [ ! -e "$file" ]; then echo "$package"; fi
  done
}

missing_packages() {
  if $build; then return; fi
  if $fresh; then
    if ! command -v debootstrap >/dev/null; then echo debootstrap; fi
    return
  fi
  if ! has_softhsm; then echo softhsm2; fi
  local tool
  if [ -z "${CXX:-}" ] && ! command -v g++ >/dev/null; then echo g++; fi
  for tool in make python3 openssl; do
    if ! command -v "$tool" >/dev/null; then echo "$tool"; fi
  done
  # Approvers and tests sign with ssh-keygen.
  if ! command -v ssh-keygen >/dev/null; then echo openssh-client; fi
  if $all || $pyjwt; then
    # Some verifiers check JWTs with PyJWT, whose package only recommends python3-cryptography.
    if ! debian_python_has jwt; then echo python3-jwt; fi
    if ! debian_python_has cryptography; then echo python3-cryptography; fi
  fi
  if $all || $postgresql; then
    # The cluster's database. Tests start their own servers from its binaries.
    if ! compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null; then echo postgresql; fi
  fi
  if { $hsm || $opensc; } && ! command -v pkcs11-tool >/dev/null; then echo opensc; fi
  # The manual's commands read JSON with jq.
  if { $hsm || $opensc; } && ! command -v jq >/dev/null; then echo jq; fi
  if $tools; then tool_packages | not_installed; fi
  if $tpm && ! $all; then module_packages | grep -E '^(swtpm|tpm2-tools|libtss2-tcti-swtpm0) ' | not_installed; fi
  if $all; then
    if ! command -v age >/dev/null; then echo age; fi
    if ! command -v curl >/dev/null; then echo curl; fi
    if ! debian_python_has grpc; then echo python3-grpcio; fi
    if ! debian_python_has google.protobuf; then echo python3-protobuf; fi
    if ! command -v protoc >/dev/null; then echo protobuf-compiler; fi
    # The well-known types that protoc imports. Its package only recommends them.
    if [ ! -e /usr/include/google/protobuf/any.proto ]; then echo libprotobuf-dev; fi
    module_packages | not_installed
    if ! command -v grpc_python_plugin >/dev/null; then echo protobuf-compiler-grpc; fi
    # The passkey tests use Chromium's virtual authenticator. test/with-tools/console searches the same paths.
    if ! has_chromium; then echo chromium; fi
    # For the tests of deploy/: Kubernetes and CycloneDX schema validation, kustomize, and network namespaces.
    if ! debian_python_has jsonschema; then echo python3-jsonschema; fi
    if ! command -v kubectl >/dev/null; then echo kubernetes-client; fi
    if ! command -v ip >/dev/null; then echo iproute2; fi
    if ! command -v git >/dev/null; then echo git; fi
    # Without systemd-sysv, this does not replace the machine's init system.
    if ! command -v systemd-analyze >/dev/null; then echo systemd; fi
    # For the unpacked container engine, its base image, and Compose.
    if [ ! -e /usr/sbin/iptables ]; then echo iptables; fi
    if [ ! -e "$libraries/libdevmapper.so.1.02.1" ]; then echo libdevmapper1.02.1; fi
    if [ ! -e /usr/sbin/debootstrap ]; then echo debootstrap; fi
    if ! command -v docker-compose >/dev/null; then echo docker-compose; fi
  fi
}

install_packages() {
  local packages=("$@") as_root=()
  if ! command -v apt-get >/dev/null; then
    say "missing on this machine: ${packages[*]} (names as in Debian)"
    if [ "$(uname -s)" = Darwin ]; then
      say 'run: xcode-select --install; brew install softhsm openssl python3'
    else
      say "install them with this machine's package manager, then run the same command again"
    fi
    exit 1
  fi
  if [ "$(id -u)" -ne 0 ]; then
    if sudo -n true 2>/dev/null; then
      as_root=(sudo -n)
    else
      say 'some packages are missing, and installing them needs root. Run:'
      echo "  sudo apt-get update && sudo apt-get install -y --no-install-recommends ${packages[*]}" >&2
      say 'then run the same command again'
      exit 1
    fi
  fi
  apt() { "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@" </dev/null >&2; }
  # Do not register the vendors', the TPM's and OpenSC's modules with p11-kit: every program that uses it would load
  # them and look for a device.
  local unregistered=(-oDPkg::Options::=--path-exclude=/usr/share/p11-kit/modules/{yubihsm_,nethsm_,tpm2_,opensc-}pkcs11.module)
  install() { apt "${unregistered[@]}" install -y --no-install-recommends "${packages[@]}" 2>"$1"; }

  say "installing ${packages[*]}"
  local problems
  problems="$(mktemp)"
  # Missing or stale package lists fail the first attempt. Update them and retry once.
  if ! install "$problems"; then
    say 'fetching the package lists'
    if ! apt update || ! install "$problems"; then
      cat "$problems" >&2
      rm -f "$problems"
      say "apt-get could not install ${packages[*]}; the reason is above"
      exit 1
    fi
  fi
  rm -f "$problems"
}

# Prints the path of a stamp file whose name identifies the lockfile and the platform.
wanted_stamp() {
  local digest
  if command -v sha256sum >/dev/null; then digest="$(sha256sum <package-lock.json)"; else digest="$(shasum -a 256 <package-lock.json)"; fi
  echo "node_modules/.lastmile-stamp-${digest%% *}-$(uname -s)-$(uname -m)"
}

npm_packages_ready() { [ -x node_modules/.bin/vitest ] && [ -e "$1" ]; }

# True after `npm install` or `npm ci`, which run the build as their `prepare` script.
is_npm_install_current() {
  [ -x node_modules/.bin/rolldown ] && [ -e node_modules/.package-lock.json ] &&
    { [ "${npm_command:-}" = install ] || [ node_modules/.package-lock.json -nt package-lock.json ]; }
}

install_npm_packages() {
  local options=()
  if $build; then options=(--without-add-ons); fi
  interruptible node deploy/launcher/preinstall.cjs ${options[@]+"${options[@]}"}
  say 'installing npm packages (npm ci)'
  # No install script runs; the add-on is built below. The other options override settings that would leave packages
  # out, and those that an enclosing `npm pack` or `npm install -g git+…` passes on in the environment.
  if ! $build || ! is_npm_install_current; then
    interruptible npm ci --ignore-scripts --include=dev --include=optional --loglevel=error \
      --global=false --prefix="$PWD" --dry-run=false --json=false
  fi
  : >"$(wanted_stamp)"
}

if ! command -v node >/dev/null || ! command -v npm >/dev/null; then
  say 'Node 26 with npm is required. Install it from https://nodejs.org/en/download'
  exit 1
fi
interruptible node deploy/launcher/node.cjs

packages="$(missing_packages)"
if [ -n "$packages" ]; then
  # shellcheck disable=SC2086 # word splitting is intended
  install_packages $packages
  packages="$(missing_packages)"
  if [ -n "$packages" ]; then
    say "still missing after installation: $(echo "$packages" | tr '\n' ' ')"
    exit 1
  fi
fi

# Saves the named packages of Debian suite $1 in the caller's $scratch. The suite's package lists are temporary, and apt
# verifies them against Debian's archive keys.
download_from_suite() {
  local suite="$1" mirror
  shift
  # shellcheck disable=SC2016 # apt expands these
  mirror="$(apt-get indextargets --no-release-info --format '$(RELEASE) $(COMPONENT) $(REPO_URI)' |
    awk -v release="$codename" '$1 == release && $2 == "main" && !found++ { print $3 }')"
  if [ -z "$mirror" ]; then
    say "apt has no source for $codename main to take a mirror from; install $* from Debian's $suite yourself"
    exit 1
  fi
  say "downloading $* from $suite"
  chmod 755 "$scratch"
  mkdir -p "$scratch/lists/partial"
  (umask 077 && echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] $mirror $suite main" >"$scratch/sources.list")
  suite_apt() {
    apt-get -qq -o Dir::Etc::SourceList="$scratch/sources.list" -o Dir::Etc::SourceParts=/dev/null \
      -o Dir::State::Lists="$scratch/lists" -o Dir::Cache="$scratch" -o APT::Default-Release= -o APT::Sandbox::User=root "$@" </dev/null >&2
  }
  if ! (cd "$scratch" && suite_apt update --error-on=any && suite_apt download "$@"); then
    rm -rf "$scratch"
    say "apt-get could not download $* from $suite; the reason is above"
    exit 1
  fi
  rm -rf "$scratch/lists" "$scratch/sources.list"
}

# Installs the named packages from Debian suite $1, and their dependencies from the machine's own sources.
install_from_suite() {
  local scratch
  scratch="$(mktemp -d)"
  download_from_suite "$@"
  install_packages "$scratch"/*.deb
  rm -rf "$scratch"
}

install_hsm_modules() {
  local yubihsm="$libraries/pkcs11/yubihsm_pkcs11.so" nethsm="$libraries/pkcs11/libnethsm_pkcs11.so" http="$libraries/libyubihsm_http.so.2" codename
  has_yubico_packages() { [ -e "$yubihsm" ] && [ -e "$http" ] && command -v yubihsm-shell >/dev/null; }
  if has_yubico_packages && [ -e "$nethsm" ]; then return; fi
  if ! grep -qsx ID=debian /etc/os-release; then
    say "not on Debian: for test/journeys, install yubihsm-shell, and the vendors' modules as $yubihsm and $nethsm"
    return
  fi
  codename="$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)"
  if ! has_yubico_packages; then
    if [ "$codename" = bookworm ]; then
      install_from_suite bookworm-backports yubihsm-pkcs11 libyubihsm2 libyubihsm-http2 yubihsm-shell libykhsmauth2
    else
      install_packages yubihsm-pkcs11 libyubihsm-http2 yubihsm-shell
    fi
  fi
  if [ ! -e "$nethsm" ]; then install_from_suite unstable nethsm-pkcs11; fi
}

if $hsm; then install_hsm_modules; fi

make_npm_packages_ready() {
  local stamp
  stamp="$(wanted_stamp)"
  if npm_packages_ready "$stamp"; then return; fi
  # Take a lock, so that a concurrent run in this clone waits and then finds the work done.
  exec 9<package.json
  if command -v flock >/dev/null; then interruptible flock 9; fi
  if ! npm_packages_ready "$stamp"; then install_npm_packages 9<&-; fi
  exec 9<&-
}

# Runs the caller's `download`, which saves packages in directory $2, and unpacks them into directory $1.
download_and_unpack() {
  local root="$1" scratch="$2"
  if ! download 2>/dev/null && ! { { apt-get -qq update || sudo -n apt-get -qq update; } >&2 && download; }; then
    rm -rf "$scratch"
    say 'apt-get could not download them; run `sudo apt-get update`, then the same command again'
    exit 1
  fi
  unpack "$root" "$scratch"
}

# Unpacks the packages in directory $2 into directory $1, and removes them.
unpack() {
  local root="$1" scratch="$2" package
  for package in "$scratch"/*.deb; do dpkg-deb --extract "$package" "$scratch/root"; done
  mv "$scratch/root" "$root"
  rm -rf "$scratch"
}

# Saves packages in the caller's $scratch, with those of their dependencies that are not installed.
download_with_dependencies() {
  # shellcheck disable=SC2046 # word splitting is intended
  (cd "$scratch" && apt-get -qq -o APT::Sandbox::User=root download "$@" \
    $(apt-get --simulate --no-install-recommends install "$@" | awk '$1 == "Inst" { print $2 }')) >&2
}

# rsyslog and syslog-ng conflict, and either would replace the system's syslog daemon. Unpack them with any missing
# libraries instead of installing them.
unpack_syslog_daemons() {
  local root="$PWD/node_modules/.syslog-daemons" scratch
  if [ -d "$root" ] || ! command -v apt-get >/dev/null; then return; fi
  say 'unpacking rsyslog and syslog-ng'
  scratch="$(mktemp -d "$root.XXXXXX")"
  download() { download_with_dependencies rsyslog rsyslog-openssl && download_with_dependencies syslog-ng-core; }
  download_and_unpack "$root" "$scratch"
}

# Installing Debian's packages would start Prometheus and Alertmanager as services. Alertmanager reads its templates
# from /usr/share, so test/journeys/paging/pager.ts mounts these files over /usr in a namespace of its own.
unpack_prometheus() {
  local root="$PWD/node_modules/.prometheus" scratch
  if [ -x "$root/usr/bin/prometheus-alertmanager" ] || ! command -v apt-get >/dev/null; then return; fi
  say 'unpacking Prometheus and Alertmanager'
  rm -rf "$root"
  scratch="$(mktemp -d "$root.XXXXXX")"
  download() {
    # promtool is a separate package from Debian 13 on.
    # shellcheck disable=SC2046 # word splitting is intended
    (cd "$scratch" && apt-get -qq -o APT::Sandbox::User=root download prometheus prometheus-alertmanager \
      $(apt-cache depends prometheus | awk '$2 == "promtool" { print $2; exit }')) >&2
  }
  download_and_unpack "$root" "$scratch"
}

# Installing nginx, Apache, HAProxy, sshd, Knot or FORT would start a service. test/counterparts/debian-tools.ts finds them here.
unpack_servers() {
  local root="$PWD/node_modules/.servers" scratch
  if ! command -v apt-get >/dev/null; then return; fi
  # Under root, sshd does not start without its privilege separation account, which the package would create.
  if [ "$(id -u)" -eq 0 ] && ! id sshd >/dev/null 2>&1; then
    /usr/sbin/useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd
  fi
  if ls "$root"/usr/sbin/{nginx,apache2,haproxy,sshd,knotd} >/dev/null 2>&1; then return; fi
  say 'unpacking nginx, Apache, HAProxy, sshd, Knot and FORT'
  rm -rf "$root"
  scratch="$(mktemp -d "$root.XXXXXX")"
  download() { download_with_dependencies nginx apache2-bin haproxy openssh-server knot knot-dnsutils fort-validator; }
  download_and_unpack "$root" "$scratch"
}

# Debian 12's OpenSC creates no key for Lastmile, and installing Debian 13's would replace the C library.
# test/journeys/devices/smartcard-hsm.ts mounts these files over /usr in a namespace of its own.
unpack_newer_opensc() {
  local root="$PWD/node_modules/.opensc" codename=bookworm scratch
  if [ -d "$root" ] || ! grep -qsx "VERSION_CODENAME=$codename" /etc/os-release; then return; fi
  scratch="$(mktemp -d "$root.XXXXXX")"
  # OpenSSH refuses a newer OpenSSL than it was built with.
  download_from_suite trixie opensc opensc-pkcs11 libeac3 libssl3t64 libc6 openssh-client
  unpack "$root" "$scratch"
}

# ML-DSA needs a newer NSS than a stable Debian has. test/counterparts/newer-nss.ts finds it here.
unpack_newer_nss() {
  local root="$PWD/node_modules/.nss" codename scratch
  if [ -d "$root" ] || ! grep -qsx ID=debian /etc/os-release; then return; fi
  codename="$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)"
  scratch="$(mktemp -d "$root.XXXXXX")"
  download_from_suite unstable libnss3
  unpack "$root" "$scratch"
}

# Installing docker.io would start a Docker engine or replace the existing one.
unpack_docker_engine() {
  local root="$PWD/node_modules/.docker-engine" scratch
  if [ -d "$root" ] || ! command -v apt-get >/dev/null; then return; fi
  say 'unpacking a Docker engine'
  scratch="$(mktemp -d "$root.XXXXXX")"
  download() {
    # From Debian 13 on, the client is a separate package and needs the buildx plugin for BuildKit.
    # shellcheck disable=SC2046 # word splitting is intended
    (cd "$scratch" && apt-get -qq -o APT::Sandbox::User=root download docker.io containerd runc tini \
      $(apt-cache depends docker.io | awk '$2 == "docker-cli" { print $2, "docker-buildx"; exit }')) >&2
  }
  download_and_unpack "$root" "$scratch"
}

# Installing docker-registry would start a registry on every address. test/fakes/releases/image-registry.ts finds it here.
unpack_registry() {
  local root="$PWD/node_modules/.registry" scratch
  if [ -d "$root" ] || ! command -v apt-get >/dev/null; then return; fi
  say 'unpacking an image registry'
  scratch="$(mktemp -d "$root.XXXXXX")"
  download() { download_with_dependencies docker-registry; }
  download_and_unpack "$root" "$scratch"
}

# pyenv reads .python-version only inside this clone, and tests also run Python in temporary directories.
select_python() {
  local prefix
  if ! command -v pyenv >/dev/null || [ "$(pyenv version-name 2>/dev/null)" = system ]; then return; fi
  if prefix="$(pyenv prefix 2>/dev/null)" && [ -d "$prefix/bin" ]; then PATH="$(cd "$prefix/bin" && pwd -P):$PATH"; fi
}

if ! $fresh; then
  make_npm_packages_ready
  if ! $build; then interruptible node deploy/launcher/addon.cjs; fi
  if $all; then unpack_syslog_daemons; fi
  if $all; then unpack_prometheus; fi
  if $all; then unpack_docker_engine; fi
  if $hsm; then unpack_newer_opensc; fi
  if $all && $tools; then unpack_newer_nss; fi
  if $tools; then unpack_servers; fi
  if $tools; then unpack_registry; fi
  select_python
  export PATH="$PWD/node_modules/.bin:$PATH"
fi

if [ "${#command[@]}" -gt 0 ]; then exec "${command[@]}"; fi
