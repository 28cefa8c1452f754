/**
 * Builds pkcs11js, the one native add-on, if npm left none that loads: npm may skip install scripts, or link the add-on
 * against a distribution's libnode, which crashes in another Node.
 *
 * Usage: node deploy/launcher/addon.cjs [DIRECTORY]   the project that has pkcs11js installed; default: this one
 *        node deploy/launcher/addon.cjs --check-tools  fails with the install command if npm could not compile pkcs11js
 */

const { spawnSync } = require('node:child_process');
const { accessSync, constants, existsSync, mkdirSync, renameSync, rmSync } = require('node:fs');
const { dirname, join, resolve } = require('node:path');
const { findNode } = require('./node.cjs');

const COMPILER = process.env['CXX'] || 'g++';

/** The flags of node-gyp's release build. Calling the compiler directly needs neither make nor Python. */
const FLAGS = [
  ...['-shared', '-fPIC', '-pthread', '-O3', '-std=gnu++17', '-w'],
  ...['-fno-rtti', '-fno-exceptions', '-fno-strict-aliasing', '-fno-omit-frame-pointer'],
  ...['-DNODE_GYP_MODULE_NAME=pkcs11', '-DBUILDING_NODE_EXTENSION', '-DNAPI_DISABLE_CPP_EXCEPTIONS'],
  ...(process.platform === 'darwin' ? ['-undefined', 'dynamic_lookup'] : []),
];
const SOURCES = ['src/dl.cpp', 'src/common.cpp', 'src/main.cpp'];

/** @param {readonly string[]} tools */
function requireTools(tools) {
  const missing = tools.filter((tool) => spawnSync('sh', ['-c', 'command -v $1', 'sh', tool]).status !== 0);
  if (missing.length === 0) return;
  const install =
    process.platform === 'darwin'
      ? 'xcode-select --install'
      : existsSync('/usr/bin/dnf')
        ? 'sudo dnf install -y gcc-c++ make python3'
        : 'sudo apt-get install -y g++ make python3';
  throw new Error(`cannot build the PKCS#11 add-on without ${missing.join(', ')}. Run: ${install}`);
}

/**
 * @param {string} node the executable that will load the add-on
 * @param {string} [project] the directory from which pkcs11js is resolved
 */
function ensureAddon(node, project = __dirname) {
  const directory = dirname(require.resolve('pkcs11js/package.json', { paths: [project] }));
  const addon = join(directory, 'build/Release/pkcs11.node');
  // In a child process, because an unsuitable add-on can crash it.
  const load = () =>
    spawnSync('sh', ['-c', 'ulimit -c 0; exec "$@"', 'sh', node, '-e', 'require(process.argv[1])', addon]);
  if (load().status === 0) return;

  requireTools([COMPILER]);
  const headers = resolve(node, '../../include/node');
  if (!existsSync(join(headers, 'node_api.h')))
    throw new Error(`cannot build the PKCS#11 add-on: Node's headers are not in ${headers}`);
  try {
    mkdirSync(dirname(addon), { recursive: true });
    accessSync(dirname(addon), constants.W_OK);
  } catch {
    throw new Error(
      `cannot build the PKCS#11 add-on: ${directory} is not writable. Run once: sudo ${node} ${__filename}`,
    );
  }
  process.stderr.write('lastmile: building the PKCS#11 add-on (first use only)\n');
  // Renamed into place, so that concurrent first uses never load a partial file.
  const partial = `${addon}.${process.pid}`;
  try {
    const args = [...FLAGS, `-I${headers}`, '-Iincludes', ...SOURCES, '-o', partial];
    const built = spawnSync('sh', ['-c', `${COMPILER} "$@"`, 'sh', ...args], { cwd: directory });
    if (built.status !== 0) throw new Error(`cannot build the PKCS#11 add-on:\n${built.stderr}`);
    renameSync(partial, addon);
  } finally {
    rmSync(partial, { force: true });
  }
  const loaded = load();
  if (loaded.status !== 0) throw new Error(`the new PKCS#11 add-on does not load:\n${loaded.stderr}`);
}

module.exports = { ensureAddon };

if (require.main === module) {
  try {
    const [argument] = process.argv.slice(2);
    if (argument === '--check-tools') requireTools([COMPILER, 'make', 'python3']);
    else ensureAddon(findNode(), argument && resolve(argument));
  } catch (error) {
    process.stderr.write(`lastmile: ${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 1;
  }
}
