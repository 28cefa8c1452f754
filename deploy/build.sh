#!/usr/bin/env bash
# Emits JavaScript and types into dist/: what is packaged and deployed. Node refuses TypeScript inside node_modules,
# and a build starts faster and smaller. What the programs read at run time stands beside them.
#
# Usage: bash deploy/build.sh [DIRECTORY]   with a directory, which must not exist: JavaScript alone, there
set -euo pipefail
cd "$(dirname "$0")/.."
out=dist
emit=()
if [ "$#" -gt 0 ]; then
  # For deploy/release/package.ts, which brings an add-on of its own and has no use for types.
  out="$1"
  emit=(--declaration false --noCheck)
else
  # Whichever npm has installed the packages, the add-on that is deployed beside the build fits this Node.
  bash deploy/addon.sh
  # Only what an earlier build made is removed.
  if [ -e dist ] && ! grep -q '"name": "lastmile"' dist/package.json; then
    echo 'build: dist/ is there, and no earlier build: move it away first' >&2
    exit 1
  fi
  rm -rf dist
fi
mkdir "$out"
out="$(cd "$out" && pwd)"
# From now on it is ours, also when the build fails half-way.
echo '{ "name": "lastmile" }' >"$out/package.json"
tsc -p tsconfig.build.json --outDir "$out" "${emit[@]}"
tsc -p tsconfig.pages.json --noEmit false --allowImportingTsExtensions false --rewriteRelativeImportExtensions --rootDir . --outDir "$out" "${emit[@]}"
(cd broker/proto && find third-party lastmile -name '*.proto' -exec cp --parents {} "$out/broker/proto/" \;)
(cd broker/console/pages && cp ./*.html ./*.css "$out/broker/console/pages/")
cp package-lock.json LICENSE "$out/"
# For whoever runs it: the unit's Documentation= names them, and `lastmile init --production` copies from them.
mkdir -p "$out/deploy"
cp -r deploy/*.md deploy/audit deploy/runbooks deploy/kubernetes deploy/prometheus deploy/systemd "$out/deploy/"
cp --parents deploy/container/README.md policy/README.md "$out/"
# The packaged manifest names the built files.
node -e '
const manifest = JSON.parse(require("node:fs").readFileSync("package.json", "utf8"));
delete manifest.scripts; delete manifest.devDependencies; delete manifest.optionalDependencies; delete manifest.workspaces;
manifest.bin = { lastmile: "broker/main.js" };
require("node:fs").writeFileSync(process.argv[1], `${JSON.stringify(manifest, null, 2)}\n`);' "$out/package.json"
chmod 755 "$out/broker/main.js"
