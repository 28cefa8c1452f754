#!/usr/bin/env bash
# Emits JavaScript and types into dist/: what is packaged and deployed. Node refuses TypeScript inside node_modules,
# and a build starts faster and smaller. What the programs read at run time stands beside them.
set -euo pipefail
cd "$(dirname "$0")/.."
# Whichever npm has installed the packages, the add-on that is deployed beside the build fits this Node.
bash deploy/addon.sh
# Only what an earlier build made is removed.
if [ -e dist ] && ! grep -q '"name": "lastmile"' dist/package.json; then
  echo 'build: dist/ is there, and no earlier build: move it away first' >&2
  exit 1
fi
rm -rf dist
mkdir dist
# From now on it is ours, also when the build fails half-way.
echo '{ "name": "lastmile" }' >dist/package.json
tsc -p tsconfig.build.json
tsc -p tsconfig.pages.json --noEmit false --allowImportingTsExtensions false --rewriteRelativeImportExtensions --rootDir . --outDir dist
(cd broker/proto && find third-party lastmile -name '*.proto' -exec cp --parents {} ../../dist/broker/proto/ \;)
(cd broker/console/pages && cp ./*.html ./*.css ../../../dist/broker/console/pages/)
cp package-lock.json LICENSE dist/
# For whoever runs it: the unit's Documentation= names them.
mkdir -p dist/deploy
cp -r deploy/*.md deploy/audit dist/deploy/
# The packaged manifest names the built files.
node -e '
const manifest = JSON.parse(require("node:fs").readFileSync("package.json", "utf8"));
delete manifest.scripts; delete manifest.devDependencies; delete manifest.optionalDependencies; delete manifest.workspaces;
manifest.bin = { lastmile: "broker/main.js" };
require("node:fs").writeFileSync("dist/package.json", `${JSON.stringify(manifest, null, 2)}\n`);'
chmod 755 dist/broker/main.js
