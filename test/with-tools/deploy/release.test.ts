// @module-tag slow
// @module-tag starts-first

// Follows docs/guides/verify-a-release.md in a clone. minimal-host.test.ts installs the result.

import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { digestOf } from '../../../deploy/release/provenance.ts';
import { CACHE } from '../../counterparts/support.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { violations } from './json-schema.ts';
import { cloneInto } from './releases.ts';

interface Sbom {
  readonly metadata: { readonly component: { readonly hashes: readonly { readonly content: string }[] } };
  readonly components: readonly { 'bom-ref': string; name: string; version: string; licenses?: unknown }[];
  readonly dependencies: readonly { ref: string; dependsOn: readonly string[] }[];
}

const parent = mkdtempSync(join(tmpdir(), 'lastmile-release-'));
const clone = join(parent, 'somebody', 'else');
const fileOf = (ending: string): string =>
  join(clone, 'release', readdirSync(join(clone, 'release')).find((name) => name.endsWith(ending))!);
const sbom = (): Sbom => JSON.parse(readFileSync(fileOf('.cdx.json'), 'utf8')) as Sbom;
const tar = (...args: string[]): string =>
  execFileSync('tar', [...args, '-zf', fileOf('.tar.gz')], {
    encoding: 'utf8',
    maxBuffer: 1 << 26,
    env: { ...process.env, TZ: 'UTC' },
  });
/** Not through bootstrap.sh, whose `npm ci` could empty the linked node_modules. */
const PACKAGE = 'node deploy/release/main.ts package';
let guide: Guide;

beforeAll(async () => {
  cloneInto(clone);
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => name !== 'INIT_CWD'));
  guide = new Guide('docs/guides/verify-a-release.md', {
    cwd: clone,
    env: { ...(env as Record<string, string>), LASTMILE_CACHE: CACHE },
  });
  // The second build runs in another directory, with umask 022 and none of these variables.
  const otherwise = 'umask 077; TZ=Asia/Kathmandu CXXFLAGS=-g TAR_OPTIONS=--exclude=LICENSE';
  await guide.next('Build', { 'npm run package': `${otherwise} ${PACKAGE}` });
}, 900_000);
afterAll(() => rmSync(parent, { recursive: true }));

describe('the package', () => {
  test('is reproducible, with its SBOM, across directories, times and umasks', async () => {
    const other = join(parent, 'another');
    cloneInto(other);
    await guide.next('Reproduce the build', {
      'npm run package -- ../again': `(cd '${other}' && umask 022 && ${PACKAGE} ${clone}/../again)`,
    });
    // The first run's provenance must not pass for that of a build that failed.
    expect(await guide.paste('../again', { 'npm run package --': PACKAGE })).toEqual({
      code: 1,
      printed: expect.stringMatching(/^DIRECTORY_TAKEN/),
    });
  }, 900_000);

  test('names every missing tool', async () => {
    expect(
      await guide.run(`PATH=/none '${process.execPath}' deploy/release/main.ts package ../more`),
    ).toEqual({
      code: 1,
      printed: expect.stringMatching(/^TOOL_MISSING.*micromamba: .*--no-deb.*--no-rpm.*--no-clients/s),
    });
  });

  test("contains only root-owned files and directories, with safe modes and the commit's time", () => {
    const kinds = new Set(
      tar('-tv')
        .trim()
        .split('\n')
        .map((line) => line.replace(/^(\S+ \S+) +\d+ (\S+ \S+) lastmile-[^/]+\/.*/, '$1 $2')),
    );
    expect([...kinds].sort()).toEqual(
      ['-rw-r--r--', '-rwxr-xr-x', 'drwxr-xr-x'].map((mode) => `${mode} 0/0 2026-01-02 03:04`),
    );
  });

  test('has the alert rules, and every runbook that they name', () => {
    const rules = tar(
      '-xO',
      '--wildcards',
      ...['rules', 'alertmanager'].map((name) => `*/deploy/prometheus/${name}.yaml`),
    );
    const runbooks = rules.match(/docs\/[\w/-]+\.md/g) ?? [];
    expect(runbooks).not.toEqual([]);
    expect(tar('-t').split(/^lastmile-[^/]+\/|\n/m)).toEqual(expect.arrayContaining(runbooks));
  });

  test('refuses to build from a dirty clone or overwrite a release', async () => {
    for (const file of ['broker/more.ts', 'deploy/systemd/ignored.log']) {
      writeFileSync(join(clone, file), '');
      const ended = await guide.run('node deploy/release/main.ts package ../more');
      rmSync(join(clone, file));
      expect(ended).toEqual({
        code: 1,
        printed: expect.stringMatching(new RegExp(`^SOURCE_UNUSABLE.*${file}`, 's')),
      });
    }
    expect((await guide.run('node deploy/release/main.ts package')).printed).toMatch(/^DIRECTORY_TAKEN/);
  });
});

describe('the SBOM', () => {
  test('conforms to the CycloneDX 1.6 schema', () => {
    const wrong = {
      ...sbom(),
      components: [{ type: 'library', name: 'x', hashes: [{ alg: 'SHA-256', content: 'x' }] }],
    };
    expect(violations('bom-1.6.schema.json', [sbom(), wrong])).toEqual([
      expect.stringMatching(/^components.0.hashes.0.content: /),
    ]);
  });

  test('names the archive, and exactly the packages in it, each with its licence', () => {
    expect(sbom().metadata.component.hashes[0]?.content).toBe(digestOf(fileOf('.tar.gz')));
    // The bundler marks each module with its path; a package that is not bundled has its manifest in the archive.
    const marks = tar('-xO', '--wildcards', '*.js').matchAll(
      /^\s*\/\/ ((?:\S*\/)?node_modules\/(?:@[^/]+\/)?[^/]+)/gm,
    );
    const copied = tar('-t').matchAll(/^[^/]+\/(node_modules\/[^/]+)\/package\.json$/gm);
    const { components } = sbom();
    const listed = components.map((each) => each['bom-ref']);
    expect(listed).toEqual(
      expect.arrayContaining([...new Set([...marks, ...copied].map(([, path]) => path))]),
    );
    expect(components.length).toBeGreaterThan(50);
    const licences = tar('-xO', '--wildcards', '*/THIRD-PARTY-LICENSES').matchAll(/^== (\S+ \S+) /gm);
    expect([...licences].map(([, name]) => name).sort()).toEqual(
      components
        .filter(({ name }) => name !== 'pkcs11js')
        .map(({ name, version }) => `${name} ${version}`)
        .sort(),
    );
    expect(components.map(({ name }) => name)).toEqual(
      expect.arrayContaining(['pkcs11js', 'node', 'libatomic']),
    );
    expect(components.filter(({ licenses }) => licenses === undefined)).toEqual([]);
  });

  test('has a connected dependency graph without development dependencies', () => {
    const { components, dependencies } = sbom();
    const reached = new Set(['lastmile']);
    for (const ref of reached)
      for (const next of dependencies.find((each) => each.ref === ref)!.dependsOn) reached.add(next);
    expect([...reached].slice(1).sort()).toEqual(components.map((each) => each['bom-ref']).sort());
    expect(
      components.filter(({ name }) => /vitest|typescript|rolldown|playwright|fast-check/.test(name)),
    ).toEqual([]);
  });
});

describe('the provenance', () => {
  const WITHOUT_NPM = {
    'npm run package:sign --': 'node deploy/release/main.ts sign',
    'npm run package:verify --': 'node deploy/release/main.ts verify',
  };
  const VERIFY =
    'node deploy/release/main.ts verify --public-key ../release-key.pub --commit "$(git rev-parse HEAD)"';

  test('verifies when Lastmile has signed it', async () => {
    const instance = await startInstance();
    try {
      await guide.next('Sign', { '--as payments': `--as payments --instance ${instance.directory}` });
    } finally {
      await instance.stop();
    }
    expect(await guide.run(VERIFY)).toMatchObject({ code: 0 });
    expect(await guide.run(VERIFY.replace(/ --commit .*/, ''))).toMatchObject({
      code: 1,
      printed: expect.stringContaining('--commit'),
    });
  });

  test('verifies when a key in a file has signed it', async () => {
    await guide.next('Sign', WITHOUT_NPM);
    const printed = await guide.next('Verify', WITHOUT_NPM);
    for (const ending of ['.tar.gz', '.deb', '.rpm', '.cdx.json', '.whl', '.jar', '.jar.cdx.json', '.pom'])
      expect(printed).toContain(digestOf(fileOf(ending)));
    expect(printed).toMatch(/lastmile-client-[\d.]+tgz.*lastmile-go-[\d.]+tgz/s);
    expect(guide.left()).toEqual([]);
  });

  test('reports a changed package and an invalid key file', async () => {
    appendFileSync(fileOf('.tar.gz'), '\0');
    expect(await guide.paste('package:verify', WITHOUT_NPM)).toEqual({
      code: 1,
      printed: expect.stringMatching(/^DIGEST_MISMATCH: lastmile-/),
    });
    expect(await guide.run(VERIFY.replace('../release-key.pub', 'LICENSE'))).toEqual({
      code: 1,
      printed: expect.stringMatching(/^KEY_UNUSABLE/),
    });
  });
});
