#!/usr/bin/env bash
# Builds pkcs11js, the one native add-on, for the node that is first on the PATH: with the headers that stand beside it
# and the node-gyp of our lockfile. Whoever leaves that to npm gets the node-gyp and the headers of npm's own Node, and an
# add-on that crashes in ours. Silent and quick when it is built already.
#
# Usage: bash deploy/addon.sh [DIRECTORY]   the one whose node_modules/ has pkcs11js; default: this clone
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
gyp="$PWD/node_modules/node-gyp/bin/node-gyp.js"
cd "${1:-.}"

read -r version prefix < <(node -p '`${process.version}-${process.arch} ${path.resolve(process.execPath, "../..")}`')
if [ "${version%%.*}" != v26 ]; then
  echo "addon: Lastmile runs with Node 26, and node is ${version%-*} here: put Node 26 first on the PATH" >&2
  exit 1
fi
if [ ! -e "$prefix/include/node/node_api.h" ]; then
  echo "addon: the headers of Node $version are not in $prefix/include/node, where its distribution has them" >&2
  exit 1
fi

built=node_modules/pkcs11js/build/Release
made_for="$version $(node -p 'require("pkcs11js/package.json").version')"
if [ -e "$built/pkcs11.node" ] && [ "$(cat "$built/made-for" 2>/dev/null)" = "$made_for" ]; then exit 0; fi

messages="$(mktemp)"
trap 'rm -f "$messages"' EXIT
# What npm's configuration says of headers (nodedir, target, disturl) would be taken from the environment.
if ! (
  while read -r name; do unset "$name"; done < <(compgen -e | grep -i '^npm_\(package_\)\?config_')
  cd node_modules/pkcs11js && node "$gyp" rebuild --nodedir="$prefix"
) >"$messages" 2>&1 </dev/null; then
  cat "$messages" >&2
  echo 'addon: pkcs11js could not be built; the reason is above' >&2
  exit 1
fi
# Loaded once where a crash is told at once, and not by the first token worker.
node -e 'require("pkcs11js")'
echo "$made_for" >"$built/made-for"
