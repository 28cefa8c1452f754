// @module-tag from-sources

import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  doctorFlags,
  egressFlags,
  entryUrl,
  fetcherFlags,
  gatewayFlags,
  metricsFlags,
  publicationFlags,
  treeRoot,
  verifierFlags,
  workerFlags,
  workloadApiFlags,
} from '../../../hsm-adapters/processes/isolation.ts';
import { VERIFIERS } from '../../../hsm-adapters/processes/role-code.ts';

/**
 * Compares each child's read permissions with the code it loads. A probe with the child's flags tries every file, and
 * must succeed only in the folders and packages of the real program.
 */
const root = treeRoot();
const packages = join(root, 'node_modules');
const MODULE = '/usr/lib/softhsm/libsofthsm2.so';

/**
 * Prints the path of every module that the given program loads. The program then fails because it lacks the broker's
 * arguments.
 */
const LOADER = `
import { registerHooks } from 'node:module';
const loaded = [];
registerHooks({ load: (url, context, next) => { loaded.push(url); return next(url, context); } });
await import(process.argv[1]).catch((error) => { if (!/started by the broker/.test(error.message)) throw error; });
const files = loaded.filter((url) => url.startsWith('file:')).map((url) => decodeURIComponent(new URL(url).pathname));
process.stdout.write(JSON.stringify(files));
`;

/** Prints the outcome of reading each given file. */
const READER = `
import { readFileSync } from 'node:fs';
const outcome = (path) => { try { readFileSync(path); return 'read'; } catch (error) { return error.code; } };
const paths = JSON.parse(readFileSync(0, 'utf8'));
process.stdout.write(JSON.stringify(Object.fromEntries(paths.map((path) => [path, outcome(path)]))));
`;

function run<Result>(flags: readonly string[], source: string, { argument = '', input = '' }): Result {
  const argv = [...flags, '--input-type=module', '--eval', source, argument];
  const output = execFileSync(process.execPath, argv, { input, encoding: 'utf8', maxBuffer: 64 << 20 });
  return JSON.parse(output) as Result;
}

function packageOf(path: string): string {
  const [scope = '', name = ''] = relative(packages, path).split('/');
  return scope.startsWith('@') ? `${scope}/${name}` : scope;
}

const isOfPackage = (path: string) => path.startsWith(`${packages}/`);
const sorted = (names: readonly string[]) => [...new Set(names)].sort();
const foldersOf = (paths: readonly string[]) =>
  sorted(paths.filter((path) => !isOfPackage(path)).map((path) => relative(root, dirname(path))));
const packagesOf = (paths: readonly string[]) => sorted(paths.filter(isOfPackage).map(packageOf));

function filesBelow(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}

let elsewhere: string;
let files: readonly string[];
beforeAll(() => {
  elsewhere = mkdtempSync(join(tmpdir(), 'lastmile-role-code-'));
  writeFileSync(join(elsewhere, 'lastmile.yaml'), 'listen: {}');
  const manifests = readdirSync(packages)
    .filter((name) => !name.startsWith('.'))
    .flatMap((name) =>
      name.startsWith('@') ? readdirSync(join(packages, name)).map((inner) => `${name}/${inner}`) : [name],
    )
    .map((name) => join(packages, name, 'package.json'));
  files = [
    ...['broker', 'policy', 'hsm-adapters'].flatMap((top) => filesBelow(join(root, top))),
    ...manifests,
  ];
});
afterAll(() => rmSync(elsewhere, { recursive: true }));

describe.each([
  {
    role: 'gateway',
    program: 'broker/api/gateway/child/gateway',
    flags: () => gatewayFlags(root),
    served: ['broker/api/approver-pages/pages'],
  },
  {
    role: 'fetcher',
    program: 'broker/identity/bundles/fetcher/child/fetcher',
    flags: () => fetcherFlags(root),
    served: [],
  },
  ...Object.entries(VERIFIERS).map(([role, code]) => ({
    role,
    program: code.program,
    flags: () => verifierFlags(root, code),
    served: [],
  })),
  {
    role: 'workload API client',
    program: 'broker/identity/bundles/workload-api/child/client',
    flags: () => workloadApiFlags(root),
    served: ['broker/proto/third-party/spiffe'],
  },
  {
    role: 'publication gateway',
    program: 'broker/api/gateway/child/publication/publication',
    flags: () => publicationFlags(root),
    served: [],
  },
  {
    role: 'metrics gateway',
    program: 'broker/api/gateway/child/metrics/metrics',
    flags: () => metricsFlags(root),
    served: [],
  },
  {
    role: 'courier',
    program: 'broker/api/egress/child/egress',
    flags: () => egressFlags(root, { queueDirectory: join(elsewhere, 'queue'), files: [], hasHooks: false }),
    served: [],
  },
  {
    role: 'token worker',
    program: 'hsm-adapters/pkcs11/worker/worker',
    flags: () => workerFlags(root, { module: MODULE }),
    served: [],
  },
  {
    role: 'doctor',
    program: 'hsm-adapters/pkcs11/doctor/doctor-process',
    flags: () => doctorFlags(root, { module: MODULE }),
    served: [],
  },
])('file access of the $role child process', ({ program, flags, served }) => {
  test('a child process can read the folders and packages that it loads code from or serves, and no other files', () => {
    const loaded = run<string[]>([], LOADER, { argument: entryUrl(program).href });
    const others = [
      join(root, 'README.md'),
      join(root, 'package-lock.json'),
      join(elsewhere, 'lastmile.yaml'),
      '/etc/passwd',
    ];
    const outcomes = run<Record<string, string>>(flags(), READER, {
      input: JSON.stringify([...files, ...others]),
    });
    const readable = files.filter((path) => outcomes[path] === 'read');
    expect(foldersOf(readable)).toEqual(sorted([...foldersOf(loaded), ...served]));
    expect(packagesOf(readable)).toEqual(packagesOf(loaded));
    expect(loaded.filter((path) => files.includes(path) && !readable.includes(path))).toEqual([]);
    expect(sorted(Object.values(outcomes))).toEqual(['ERR_ACCESS_DENIED', 'read']);
    for (const path of others) expect(outcomes[path], path).toBe('ERR_ACCESS_DENIED');
  });

  test('the folders that a child process may read contain no symlink, which Node would follow out of the sandbox', () => {
    const folders = flags().flatMap((flag) => /^--allow-fs-read=(.*)\/$/.exec(flag)?.slice(1) ?? []);
    const entries = folders
      .filter((folder) => existsSync(folder))
      .flatMap((folder) => readdirSync(folder, { recursive: true, withFileTypes: true }));
    expect(entries.length).toBeGreaterThan(folders.length);
    expect(entries.filter((entry) => entry.isSymbolicLink()).map(({ name }) => name)).toEqual([]);
  });
});
