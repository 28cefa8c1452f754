/**
 * Builds the native add-ons: Lastmile's own (`OWN_ADDONS`), and pkcs11js if npm left none that loads. npm may skip
 * install scripts, or link pkcs11js against a distribution's libnode, which crashes in another Node.
 *
 * Usage: node deploy/launcher/addon.cjs [DIRECTORY]   the project that has pkcs11js installed; default: this one
 */

const { spawnSync } = require('node:child_process');
const { createHash } = require('node:crypto');
const { accessSync, constants, existsSync, mkdirSync, readFileSync, renameSync, rmSync } = require('node:fs');
const { dirname, join, resolve } = require('node:path');
const { REQUIRED_NODE, requireNode } = require('./node.cjs');

const COMPILER = process.env['CXX'] || 'g++';

const C23 = ['-x', 'c', '-std=gnu23'];

const SHARED_FLAGS = [
  ...['-shared', '-fPIC', '-pthread'],
  ...(process.platform === 'darwin' ? ['-undefined', 'dynamic_lookup'] : []),
];

/** The flags of node-gyp's release build, but for the standard. Calling the compiler directly needs neither make nor Python. */
const FLAGS = [
  ...[...SHARED_FLAGS, '-O3', '-std=gnu++23', '-w'],
  ...['-fno-rtti', '-fno-exceptions', '-fno-strict-aliasing', '-fno-omit-frame-pointer'],
  ...['-DNODE_GYP_MODULE_NAME=pkcs11', '-DBUILDING_NODE_EXTENSION', '-DNAPI_DISABLE_CPP_EXCEPTIONS'],
];
const SOURCES = ['src/dl.cpp', 'src/common.cpp', 'src/main.cpp'];

/** Lastmile's own add-ons. `files` in package.json and the Containerfile also name their sources. */
const OWN_ADDONS = [
  { name: 'shim', directory: 'hsm-adapters/pkcs11/cryptoki', libraries: ['-ldl'] },
  { name: 'ecdsa', directory: 'broker/common/crypto', libraries: [] },
  { name: 'notify', directory: 'broker/server/process', libraries: [] },
];

class NotWritableError extends Error {}

/** @param {string} tool */
const isInstalled = (tool) => spawnSync('sh', ['-c', 'command -v $1', 'sh', tool]).status === 0;

/** @param {string} compiler a shell command, such as `ccache g++` @param {readonly string[]} args @param {string} [cwd] */
const runCompiler = (compiler, args, cwd) =>
  spawnSync('sh', ['-c', `${compiler} "$@"`, 'sh', ...args], { cwd });

const compilesC23 = (compiler = COMPILER) =>
  runCompiler(compiler, [...C23, '-fsyntax-only', '/dev/null']).status === 0;

function installCommand() {
  if (process.platform === 'darwin') return 'xcode-select --install';
  if (existsSync('/usr/bin/dnf')) return 'sudo dnf install -y gcc-c++ make python3';
  return 'sudo apt-get install -y g++ make python3';
}

/**
 * Throws what to install, unless there is a compiler for C23.
 *
 * @param {readonly string[]} others further programs that must be installed
 */
function requireTools(others, compiler = COMPILER) {
  const missing = [compiler, ...others].filter((tool) => !isInstalled(tool));
  if (missing.length > 0) {
    throw new Error(
      `cannot build the PKCS#11 add-on without ${missing.join(', ')}. Run: ${installCommand()}`,
    );
  }
  if (compilesC23(compiler)) return;
  const [version] = String(runCompiler(compiler, ['--version']).stdout).split('\n');
  throw new Error(
    `cannot build the PKCS#11 add-on: it needs a compiler for C23, but ${compiler} is "${version}". ` +
      'Install GCC 14 or later, or Clang 18 or later, and name its C++ compiler in CXX, as in CXX=g++-14.',
  );
}

/** @param {string} project */
const pkcs11jsIn = (project) => dirname(require.resolve('pkcs11js/package.json', { paths: [project] }));

/**
 * @param {string} addon the file to create
 * @param {{ compiler: string, cwd: string, args: readonly string[] }} how
 */
function compile(addon, { compiler, cwd, args }) {
  requireTools([], compiler);
  const headers = resolve(process.execPath, '../../include/node');
  if (!existsSync(join(headers, 'node_api.h')))
    throw new Error(`cannot build the PKCS#11 add-on: Node's headers are not in ${headers}`);
  try {
    mkdirSync(dirname(addon), { recursive: true });
    accessSync(dirname(addon), constants.W_OK);
  } catch {
    throw new NotWritableError(
      `cannot build the PKCS#11 add-on: ${dirname(addon)} is not writable. Run once: sudo ${process.execPath} ${__filename}`,
    );
  }
  // Renamed into place, so that concurrent first uses never load a partial file.
  const partial = `${addon}.${process.pid}`;
  try {
    const built = runCompiler(compiler, [`-I${headers}`, ...args, '-o', partial], cwd);
    if (built.status !== 0) throw new Error(`cannot build the PKCS#11 add-on:\n${built.stderr}`);
    renameSync(partial, addon);
  } finally {
    rmSync(partial, { force: true });
  }
}

/** @param {string} source */
function buildId(source) {
  const digest = createHash('sha256').update(readFileSync(source)).digest('hex');
  return `${process.platform}-${process.arch}-${digest}`;
}

/** @param {string} addon @param {string} id */
const hasBuildId = (addon, id) => existsSync(addon) && readFileSync(addon).includes(id);

/**
 * A check that starts no process, for every start of a broker.
 *
 * @param {string} root the directory that contains `hsm-adapters/`
 */
function areAddonsBuilt(root) {
  if (!existsSync(join(pkcs11jsIn(root), 'build/Release/pkcs11.node'))) return false;
  return OWN_ADDONS.every(({ name, directory }) =>
    hasBuildId(join(root, `native/${name}.node`), buildId(join(root, directory, `${name}.c`))),
  );
}

/**
 * Builds Lastmile's own add-ons in `native/`, unless they were built from the current source for this platform.
 *
 * @param {string} root the directory that contains `hsm-adapters/`
 * @param {string} [compiler]
 */
function ensureShim(root, compiler = COMPILER) {
  for (const { name, directory, libraries } of OWN_ADDONS) {
    const cwd = join(__dirname, '../..', directory);
    const addon = join(root, `native/${name}.node`);
    const id = buildId(join(cwd, `${name}.c`));
    if (hasBuildId(addon, id)) continue;
    const includes = `-I${join(pkcs11jsIn(__dirname), 'includes')}`;
    const args = [...SHARED_FLAGS, '-O2', includes, `-DBUILD_ID="${id}"`, ...C23, `${name}.c`, ...libraries];
    compile(addon, { compiler, cwd, args });
  }
}

/**
 * @param {string} project the directory from which pkcs11js is resolved
 */
function ensurePkcs11js(project) {
  const directory = pkcs11jsIn(project);
  const addon = join(directory, 'build/Release/pkcs11.node');
  // In a child process, because an unsuitable add-on can crash it.
  const probe = [process.execPath, '-e', 'require(process.argv[1])', addon];
  const load = () => spawnSync('sh', ['-c', 'ulimit -c 0; exec "$@"', 'sh', ...probe]);
  if (load().status === 0) return;

  requireTools([]);
  // A notice that cannot be written must not stop `serve`.
  process.stderr
    .on('error', () => undefined)
    .write('lastmile: building the PKCS#11 add-on (first use only)\n');
  compile(addon, { compiler: COMPILER, cwd: directory, args: [...FLAGS, '-Iincludes', ...SOURCES] });
  const loaded = load();
  if (loaded.status !== 0) throw new Error(`the new PKCS#11 add-on does not load:\n${loaded.stderr}`);
}

/** @param {string} [project] */
function ensureAddon(project = __dirname) {
  ensurePkcs11js(project);
  // A clone or a build has its programs at the top. The npm package has them in dist/. The image's build has neither
  // yet, and must not get a dist/ here, because deploy/build/main.ts refuses one that it did not create.
  const top = join(__dirname, '../..');
  const root = [top, join(top, 'dist')].find((one) => existsSync(join(one, 'hsm-adapters/pkcs11/worker')));
  ensureShim(root ?? top);
}

module.exports = {
  NotWritableError,
  areAddonsBuilt,
  pkcs11jsIn,
  ensureAddon,
  ensureShim,
  compilesC23,
  requireTools,
};

if (require.main === module) {
  requireNode(REQUIRED_NODE);
  try {
    const [argument] = process.argv.slice(2);
    ensureAddon(argument && resolve(argument));
  } catch (error) {
    process.stderr.write(`lastmile: ${error instanceof Error ? error.message : error}\n`);
    process.exitCode = 1;
  }
}
