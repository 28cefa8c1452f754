// @module-tag slow

import { execFile, execFileSync } from 'node:child_process';
import {
  accessSync,
  constants,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const FILES = fileURLToPath(new URL('./client-package/', import.meta.url));
const run = promisify(execFile);

const manifest = (path: string): Record<string, Record<string, string>> & { version: string } =>
  JSON.parse(readFileSync(path, 'utf8'));

/** Finds the system's Node, ignoring the one in this clone's node_modules. */
function machineNode(): string {
  for (const folder of (process.env['PATH'] ?? '').split(delimiter)) {
    const program = join(folder, 'node');
    if (resolve(folder).startsWith(join(ROOT, 'node_modules'))) continue;
    try {
      accessSync(program, constants.X_OK);
      return program;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    }
  }
  throw new Error('this machine has no Node of its own, though npm needs one');
}

/** Runs npm without the outer npm's environment variables, which it would read as options. */
function npm(directory: string, ...args: readonly string[]): string {
  const environment = Object.entries(process.env).filter(
    ([name]) => !/^npm_|^NODE_ENV$|^INIT_CWD$/i.test(name),
  );
  return execFileSync('npm', [...args, '--no-audit', '--no-fund', '--ignore-scripts'], {
    cwd: directory,
    encoding: 'utf8',
    env: Object.fromEntries(environment),
    stdio: ['ignore', 'pipe', 'inherit'],
  });
}

describe('the standalone client package', () => {
  let scratch: string;
  let project: string;
  let instance: RunningInstance;
  beforeAll(async () => {
    scratch = mkdtempSync(join(tmpdir(), 'lastmile-project-'));
    project = join(scratch, 'project');
    mkdirSync(project);
    const tarball = execFileSync(process.execPath, [join(ROOT, 'deploy/pack-client.ts'), scratch], {
      encoding: 'utf8',
    }).trim();
    writeFileSync(
      join(project, 'package.json'),
      JSON.stringify({ name: 'project', private: true, type: 'module' }),
    );
    npm(project, 'install', '--prefer-offline', tarball);
    instance = await startInstance();
  });
  afterAll(async () => {
    await instance?.stop();
    rmSync(scratch, { recursive: true });
  });

  const installed = (): string => join(project, 'node_modules/lastmile-client');
  const filesBelow = (folder: string): readonly string[] =>
    readdirSync(folder, { recursive: true, withFileTypes: true, encoding: 'utf8' })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name));

  test('is small and contains only the client', () => {
    const files = filesBelow(installed());
    const bytes = (isOfAgent: boolean) =>
      files
        .filter((file) => file.includes('/client/agent/') === isOfAgent)
        .reduce((sum, file) => sum + statSync(file).size, 0);
    expect(bytes(false)).toBeLessThan(550_000);
    expect(bytes(true)).toBeLessThan(260_000);
    const kinds = new Set(files.map((file) => /\.(d\.ts|\w+)$/.exec(file)?.[1] ?? 'none'));
    expect([...kinds].sort()).toEqual(['d.ts', 'js', 'json', 'md', 'none', 'proto']);
    expect(readdirSync(installed()).sort()).toEqual([
      'LICENSE',
      'README.md',
      'base',
      'client',
      'common',
      'package.json',
      'proto',
      'sbom.cdx.json',
    ]);
  });

  test('has no native code and needs no install script', () => {
    const lock = JSON.parse(readFileSync(join(project, 'package-lock.json'), 'utf8')) as {
      packages: Record<string, { hasInstallScript?: boolean }>;
    };
    const scripts = Object.entries(lock.packages).filter(
      ([, { hasInstallScript }]) => hasInstallScript === true,
    );
    // That script only compares version ranges. Like all install scripts in this file, it was not run.
    expect(scripts.map(([name]) => name)).toEqual(['node_modules/protobufjs']);
    expect(filesBelow(join(project, 'node_modules')).filter((file) => /\.(node|so|gyp)$/.test(file))).toEqual(
      [],
    );
  });

  test("has the broker's version, and depends on the tested package versions", () => {
    const [ours, theirs] = [
      manifest(join(ROOT, 'package.json')),
      manifest(join(installed(), 'package.json')),
    ];
    expect(theirs.version).toBe(ours.version);
    for (const [name, range] of Object.entries(theirs['dependencies'] ?? {})) {
      expect([name, range]).toEqual([name, `^${ours['devDependencies']?.[name]}`]);
    }
  });

  test('type-checks in a strict project without skipLibCheck', () => {
    cpSync(join(FILES, 'consumer.ts'), join(project, 'consumer.ts'));
    const compilerOptions = {
      module: 'nodenext',
      target: 'es2022',
      lib: ['es2023'],
      types: ['node'],
      strict: true,
      exactOptionalPropertyTypes: true,
      skipLibCheck: false,
    };
    writeFileSync(
      join(project, 'tsconfig.json'),
      JSON.stringify({ compilerOptions, files: ['consumer.ts'] }),
    );
    const compiler = join(ROOT, 'node_modules/typescript/bin/tsc');
    expect(execFileSync(process.execPath, [compiler], { cwd: project, encoding: 'utf8' })).toBe('');
  });

  async function signsUnder(node: string): Promise<string> {
    const target = `127.0.0.1:${instance.workloadsPort}`;
    const { stdout } = await run(node, ['consumer.js', target, instance.directory], { cwd: project });
    const { node: version, ...said } = JSON.parse(stdout) as Record<string, unknown> & { node: string };
    expect(said).toEqual({
      signed: true,
      leafIndex: 'number',
      streamed: 20,
      opened: 'from a project of its own',
      refused: ['POLICY_DENIED', 'PERMISSION_DENIED', 'no'],
    });
    return version;
  }

  /** Uses the installed `lastmile-agent`, configured by YAML, with a client of each kind that needs no further set-up. */
  async function agentServesUnder(node: string): Promise<void> {
    writeFileSync(
      join(project, 'agent.yaml'),
      `instance: ${instance.directory}\nas: payments\nssh_key: payments/jwt\n`,
    );
    const script = `set -e
      ssh-add -L | grep payments/jwt > key.pub
      ssh-add -T key.pub
      curl -fsS --unix-socket "$LASTMILE_TRANSIT_SOCKET" -d '{"plaintext":"YQ=="}' http://agent/v1/transit/encrypt/payments/data
      openssl dgst -sha256 -binary key.pub > digest
      id=$(printf payments/jwt | sha256sum | cut -c-40)
      pkcs11-tool --module /usr/lib/*/pkcs11/p11-kit-client.so --sign -m ECDSA --id "$id" -i digest -o signature`;
    const agent = [join(project, 'node_modules/.bin/lastmile-agent'), 'exec', '--config', 'agent.yaml'];
    const { stdout } = await run(node, [...agent, '--', 'sh', '-c', script], { cwd: project });
    expect(stdout).toContain('vault:v1:');
    expect(statSync(join(project, 'signature')).size).toBe(64);
    rmSync(join(project, 'signature'));
  }

  test('installs lastmile-agent as a command', async () => {
    const { stdout } = await run(join(project, 'node_modules/.bin/lastmile-agent'), ['--version']);
    expect(stdout.trim()).toBe(manifest(join(ROOT, 'package.json')).version);
  });

  test('signs when run with the Node version that the repository installs', async () => {
    expect(await signsUnder(process.execPath)).toBe(process.version);
  });

  test("signs with the system's Node", async () => {
    await signsUnder(machineNode());
  });

  test('serves the ssh-agent protocol, Transit and PKCS#11 through the installed agent', async () => {
    await agentServesUnder(process.execPath);
  });

  describe('from CommonJS', () => {
    const EXPECTED = 'true field POLICY_DENIED REQUEST_INVALID';
    const tool = (name: string): string => join(scratch, 'tools/node_modules/.bin', name);
    beforeAll(() => {
      cpSync(join(FILES, 'tools'), join(scratch, 'tools'), { recursive: true });
      npm(join(scratch, 'tools'), 'ci', '--prefer-offline');
      cpSync(join(FILES, 'service.cjs'), join(project, 'service.cjs'));
      writeFileSync(
        join(project, 'main.cjs'),
        "require('./service.cjs').run(process.argv[2]).then(console.log);",
      );
    });

    test('loads with `require` where Node cannot require ES modules, as the same copy that `import` gets', async () => {
      const node = (...args: string[]) =>
        run(process.execPath, ['--no-require-module', ...args], { cwd: project });
      expect(await node('main.cjs', instance.directory)).toMatchObject({
        stdout: `${EXPECTED}\n`,
        stderr: '',
      });
      const same =
        "import('lastmile-client').then((sdk) => console.log(sdk.LastmileError === require('lastmile-client').LastmileError))";
      expect((await node('--input-type=commonjs', '-e', same)).stdout).toBe('true\n');
    });

    const BANNER =
      "--banner:js=import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);";
    test.each([
      ['bundle.cjs', []],
      ['bundle.mjs', ['--format=esm', '--minify', BANNER]],
    ])('bundles with esbuild into %s, which runs alone', async (name, flags) => {
      const bundle = join(scratch, name);
      const args = [
        'main.cjs',
        '--bundle',
        '--platform=node',
        '--log-level=warning',
        `--outfile=${bundle}`,
        ...flags,
      ];
      expect((await run(tool('esbuild'), args, { cwd: project })).stderr).toBe('');
      expect((await run(process.execPath, [bundle, instance.directory], { cwd: scratch })).stdout).toBe(
        `${EXPECTED}\n`,
      );
    });

    test("works under Jest's default configuration", async () => {
      const directory = join(project, 'jest');
      mkdirSync(directory);
      writeFileSync(join(directory, 'package.json'), '{}');
      const call = `require('../service.cjs').run(${JSON.stringify(instance.directory)})`;
      writeFileSync(
        join(directory, 'service.test.js'),
        `test('runs', () => expect(${call}).resolves.toBe('${EXPECTED}'), 120_000);`,
      );
      const args = [
        tool('jest'),
        '--json',
        '--no-watchman',
        `--cacheDirectory=${join(scratch, 'jest-cache')}`,
      ];
      const { stdout } = await run(process.execPath, args, { cwd: directory });
      expect(JSON.parse(stdout)).toMatchObject({ success: true, numPassedTests: 1 });
    });
  });

  test("the reference's unit tests pass without a broker", async () => {
    const source = new Guide('docs/reference/sdk.md', { cwd: project }).take('Unit tests');
    writeFileSync(join(project, 'service.test.mjs'), source);
    const { stdout } = await run(process.execPath, ['--test', 'service.test.mjs'], { cwd: project });
    expect(stdout).toMatch(/pass 2\n. fail 0/);
  });

  test.each([
    ['in this clone', () => mkdtempSync(join(ROOT, '.lastmile.snippet-'))],
    ['in a project that installed it', () => project],
  ])('runs the documented examples as written, %s', async (_where, place) => {
    const snippets = [
      ['the SDK reference', readFileSync(join(ROOT, 'docs/reference/sdk.md'), 'utf8')],
      ['the package’s README.md', readFileSync(join(installed(), 'README.md'), 'utf8')],
    ].flatMap(([from = '', text = '']) =>
      [...text.matchAll(/```ts\n([\s\S]*?)```/g)].map((match) => ({ from, source: match[1] ?? '' })),
    );
    expect(new Set(snippets.map(({ from }) => from)).size).toBe(2);
    const directory = place();
    try {
      symlinkSync(instance.directory, join(directory, '.lastmile'));
      for (const { from, source } of snippets) {
        expect([from, source]).toEqual([from, expect.stringContaining("from 'lastmile-client'")]);
        const told = source.replaceAll('127.0.0.1:7443', `127.0.0.1:${instance.workloadsPort}`);
        const program = join(directory, 'snippet.mts');
        writeFileSync(program, `${told}\nconsole.log(signature.length);\n`);
        const { stdout } = await run(process.execPath, [program], { cwd: directory });
        expect([from, stdout]).toEqual([from, '64\n']);
      }
    } finally {
      if (directory === project) rmSync(join(directory, '.lastmile'));
      else rmSync(directory, { recursive: true });
    }
  });
});
