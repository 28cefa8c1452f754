// `npm run pack:client` writes lastmile-client-VERSION.tgz to the given directory, by default the root of this clone.
// The package has JavaScript for Node 26 and later, types, the .proto files, `lastmile-agent` and `lastmile-gpg`.
// It has no native add-on or install script. The SDK is CommonJS, which `import`, `require` and Jest all load as one copy.
// The agent is ES modules.
import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type protobuf from 'protobufjs';
import { build, type OutputChunk } from 'rolldown';
import { loadDefinitions as loadWorkloadApi } from '../broker/client/workload-api/definitions.ts';
import { restoreCommandHeader } from './build/command-header.ts';
import { loadProtoFiles, tableLiteral, typeTable } from './build/type-table.ts';
import { writeSbom } from './release/sbom.ts';

const ROOT = fileURLToPath(new URL('../', import.meta.url));
const ENTRY = {
  code: 'client/client.js',
  types: 'client/client.d.ts',
  agent: 'client/agent/main.js',
  gpg: 'client/agent/gpg.js',
};

const AGENT = 'client/agent/';
/** No workload can call these services, and they would be a fifth of the package. */
const OMITTED_PROTOS = ['admin.proto', 'audit.proto'];
/** It has only ES modules, which Jest cannot `require`. npm installs the other libraries. */
const BUNDLED = '@exodus/bytes';
const JAVASCRIPT = ['--declaration', 'false', '--removeComments', '--noCheck'];

const destination = resolve(process.argv[2] ?? ROOT);
const stage = mkdtempSync(join(tmpdir(), 'lastmile-client-'));
try {
  // Keep comments in the declarations, where editors show them, and strip them from the JavaScript.
  compile(stage, ['--emitDeclarationOnly']);
  compile(stage, JAVASCRIPT);
  const table = tableLiteral(typeTable(loadProtoFiles(OMITTED_PROTOS)));
  writeFileSync(join(stage, 'proto/gen/type-table.js'), `export const TYPE_TABLE = ${table};\n`);
  embed('client/workload-api/definitions.js', loadWorkloadApi());
  const files = [...reachable(Object.values(ENTRY))];
  const sdk = await bundleSdk(files.filter((file) => file.startsWith(AGENT)));
  const kept = files.filter((file) => file.endsWith('.d.ts') || file.startsWith(AGENT));
  keepOnly(new Set(kept));
  for (const file of kept) indentWithTabs(join(stage, file));
  for (const command of [ENTRY.agent, ENTRY.gpg]) {
    const file = join(stage, command);
    writeFileSync(file, restoreCommandHeader(readFileSync(file, 'utf8')));
  }
  for (const { fileName, code } of sdk) {
    mkdirSync(dirname(join(stage, fileName)), { recursive: true });
    writeFileSync(join(stage, fileName), code);
  }
  writeFileSync(join(stage, AGENT, 'package.json'), '{ "type": "module" }\n');
  for (const folder of ['lastmile', 'third-party']) {
    cpSync(join(ROOT, 'broker/proto', folder), join(stage, 'proto', folder), { recursive: true });
  }
  for (const name of OMITTED_PROTOS) rmSync(join(stage, 'proto/lastmile/v1', name));
  for (const file of ['README.md', 'package.json'])
    cpSync(join(ROOT, 'broker/client', file), join(stage, file));
  const licenceIn = (folder: string): string => readFileSync(join(ROOT, folder, 'LICENSE'), 'utf8');
  const notice = `This package contains a part of ${BUNDLED}:\n\n${licenceIn(`node_modules/${BUNDLED}`)}`;
  writeFileSync(join(stage, 'LICENSE'), `${licenceIn('.')}\n${notice}`);
  const manifest = JSON.parse(readFileSync(join(stage, 'package.json'), 'utf8')) as Record<string, unknown>;
  manifest['type'] = 'commonjs';
  // For resolvers that ignore `exports`, such as TypeScript's in older CommonJS projects.
  manifest['main'] = ENTRY.code;
  // The source manifest exports TypeScript, which Node does not run inside node_modules.
  manifest['exports'] = { '.': { types: `./${ENTRY.types}`, default: `./${ENTRY.code}` } };
  manifest['bin'] = { 'lastmile-agent': ENTRY.agent, 'lastmile-gpg': ENTRY.gpg };
  writeFileSync(join(stage, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  writeSbom(ROOT, [`node_modules/${BUNDLED}`], stage);
  // The archive records modes, and those of copied files depend on the clone's umask.
  execFileSync('chmod', ['-R', 'u=rwX,go=rX', stage]);
  mkdirSync(destination, { recursive: true });
  const packed = execFileSync('npm', ['pack', '--silent', `--pack-destination=${destination}`], {
    cwd: stage,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  process.stdout.write(`${join(destination, packed.trim())}\n`);
} finally {
  rmSync(stage, { recursive: true });
}

function compile(outDir: string, options: readonly string[]): void {
  const compiler = join(ROOT, 'node_modules/typescript/bin/tsc');
  const project = ['-p', join(ROOT, 'tsconfig.client.json'), '--outDir', outDir];
  execFileSync(process.execPath, [compiler, ...project, ...options], { stdio: ['ignore', 2, 2] });
}

/**
 * Joins the SDK's modules into a few CommonJS files, which load sooner and are smaller than a hundred.
 * The modules that the agent imports keep their paths and exports. Libraries stay outside, except `BUNDLED`.
 */
async function bundleSdk(agentFiles: readonly string[]): Promise<OutputChunk[]> {
  const shared = agentFiles.flatMap(importsOf).filter((file) => !file.startsWith(AGENT));
  const { output } = await build({
    cwd: stage,
    // Each use of a module's export repeats the entry's name, so the name is not the whole path.
    input: [...new Set([ENTRY.code, ...shared])],
    platform: 'node',
    external: (id, importer, isResolved) => importer !== undefined && !isResolved && isLibrary(id),
    resolve: { modules: [join(ROOT, 'node_modules')] },
    // Its decoders run code when they load, and the SDK uses none of them.
    treeshake: { moduleSideEffects: (id) => !id.includes(BUNDLED) },
    preserveEntrySignatures: 'allow-extension',
    // Otherwise a pair of comments surrounds each module.
    experimental: { attachDebugInfo: 'none' },
    logLevel: 'warn',
    write: false,
    output: {
      format: 'cjs',
      exports: 'named',
      esModule: true,
      strict: true,
      entryFileNames: ({ facadeModuleId }) => relative(realpathSync(stage), facadeModuleId ?? ''),
      chunkFileNames: 'client/[name]-[hash].js',
    },
  });
  return output.filter((file) => file.type === 'chunk');
}

function isLibrary(specifier: string): boolean {
  return !specifier.startsWith('.') && !specifier.startsWith(BUNDLED);
}

/** Replaces a module that reads .proto files, which a bundler would leave behind. */
function embed(file: string, root: protobuf.Root): void {
  const source = `import protobuf from 'protobufjs';\nexport const loadDefinitions = () => protobuf.Root.fromJSON(${JSON.stringify(root)});\n`;
  writeFileSync(join(stage, file), source);
}

/**
 * Returns the emitted files that `entries` import, transitively. Most generated message types belong to other services.
 */
function reachable(entries: readonly string[]): ReadonlySet<string> {
  const found = new Set<string>();
  const visit = (file: string): void => {
    if (found.has(file)) return;
    found.add(file);
    for (const imported of importsOf(file)) visit(imported);
  };
  for (const entry of entries) visit(entry);
  return found;
}

function importsOf(file: string): string[] {
  const text = readFileSync(join(stage, file), 'utf8');
  return [...text.matchAll(/(?:from|import)\s*\(?\s*['"](\.[^'"]+)['"]/g)].map(([, specifier = '']) => {
    const path = join(dirname(file), specifier);
    // Declarations keep the source's import specifiers.
    return file.endsWith('.d.ts') ? path.replace(/\.(ts|js)$/, '.d.ts') : path;
  });
}

/** tsc indents by four spaces, which is nearly a tenth of the package. */
function indentWithTabs(file: string): void {
  const text = readFileSync(file, 'utf8');
  // An unpaired backtick may open a multi-line template literal, whose spaces are content.
  if (text.split('\n').some((line) => line.split(/(?<!\\)`/).length % 2 === 0)) return;
  writeFileSync(
    file,
    text.replace(/^(?: {4})+/gm, (spaces) => '\t'.repeat(spaces.length / 4)),
  );
}

function keepOnly(files: ReadonlySet<string>): void {
  for (const file of readdirSync(stage, { recursive: true, encoding: 'utf8' })) {
    if (/\.(js|d\.ts)$/.test(file) && !files.has(file)) rmSync(join(stage, file));
  }
  const folders = readdirSync(stage, { recursive: true, withFileTypes: true, encoding: 'utf8' })
    .filter((entry) => entry.isDirectory())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort((a, b) => b.length - a.length);
  for (const folder of folders) {
    if (existsSync(folder) && readdirSync(folder).length === 0) rmSync(folder, { recursive: true });
  }
}
