import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import {
  egressFlags,
  entryUrl,
  gatewayFlags,
  isolationReport,
  roleUsers,
  treeRoot,
  workerFlags,
} from './isolation.ts';
import { EGRESS_CODE, GATEWAY_CODE, WORKER_CODE } from './role-code.ts';

let base: string;

beforeEach(() => {
  base = realpathSync(mkdtempSync(join(tmpdir(), 'lastmile-tree-')));
});
afterEach(() => rmSync(base, { recursive: true }));

const granted = (flags: readonly string[]) =>
  flags.filter((flag) => flag.startsWith('--allow-fs-read=')).map((flag) => flag.slice(16).replace(base, ''));

const inClone = (path: string) => `/clone/${path}${path.endsWith('/') ? '' : '.ts'}`;

function makeTree(root: string, ...directories: readonly string[]): void {
  for (const directory of directories) mkdirSync(join(base, directory), { recursive: true });
  writeFileSync(join(base, root, 'package.json'), '{}');
}

describe('child process permissions', () => {
  test("grants read access to the code in a git checkout, but not to its root, which may hold a broker's data", () => {
    makeTree(
      'clone',
      'clone/node_modules/pkcs11js',
      'clone/node_modules/long',
      'clone/node_modules/jose',
      'clone/.lastmile',
    );
    const root = join(base, 'clone/');
    expect(granted(workerFlags(root, { module: '/lib/m.so', pinFile: '/etc/pin' }))).toEqual([
      ...WORKER_CODE.own.map(inClone),
      '/clone/node_modules/pkcs11js/',
      '/clone/package.json',
      '/lib/m.so',
      '/etc/pin',
    ]);
    expect(granted(gatewayFlags(root))).toEqual([
      ...GATEWAY_CODE.own.map(inClone),
      '/clone/broker/api/approver-pages/pages/',
      '/clone/node_modules/long/',
      '/clone/package.json',
    ]);
  });

  test('grants an installed build access to its sibling packages', () => {
    makeTree('app/node_modules/lastmile', 'app/node_modules/lastmile/dist', 'app/node_modules/pkcs11js');
    const root = join(base, 'app/node_modules/lastmile/dist/');
    expect(granted(workerFlags(root, { module: '/lib/m.so' }))).toEqual([
      ...WORKER_CODE.own
        .map(inClone)
        .map((path) => path.replace('/clone', '/app/node_modules/lastmile/dist')),
      '/app/node_modules/pkcs11js/',
      '/app/node_modules/lastmile/package.json',
      '/lib/m.so',
    ]);
  });

  test('grants read access to the targets of symlinked packages and PKCS#11 modules', () => {
    makeTree('clone', 'clone/node_modules', 'store/pkcs11js');
    writeFileSync(join(base, 'real.so'), '');
    symlinkSync(join(base, 'store/pkcs11js'), join(base, 'clone/node_modules/pkcs11js'));
    symlinkSync(join(base, 'real.so'), join(base, 'link.so'));
    const flags = workerFlags(join(base, 'clone/'), { module: join(base, 'link.so') });
    expect(granted(flags)).toEqual(expect.arrayContaining(['/store/pkcs11js/', '/link.so', '/real.so']));
  });

  test.each(['/etc/*', '/etc/a,b'])(
    'rejects a PIN path that Node would treat as a wildcard or list: %s',
    (pinFile) => {
      expect(() => workerFlags('/srv/', { module: '/m', pinFile })).toThrow('cannot be granted');
    },
  );

  test('limits the outbound network process to its code, secrets and queue, and lets it run programs only if hooks are configured', () => {
    makeTree('clone', 'clone/broker', 'queue');
    const files = {
      queueDirectory: join(base, 'queue'),
      files: [join(base, 'secret')],
      hasHooks: false,
    };
    const flags = egressFlags(join(base, 'clone/'), files);
    expect(granted(flags)).toEqual([
      ...EGRESS_CODE.own.map(inClone),
      '/clone/package.json',
      '/secret',
      '/queue/',
    ]);
    expect(flags.filter((flag) => /write/.test(flag))).toEqual([`--allow-fs-write=${join(base, 'queue')}/`]);
    expect(flags).not.toContain('--allow-child-process');
    expect(egressFlags(join(base, 'clone/'), { ...files, hasHooks: true })).toContain(
      '--allow-child-process',
    );
    expect(() => egressFlags('/srv/', { ...files, queueDirectory: '/var/*' })).toThrow('cannot be granted');
  });

  test('gateways and workers may not write files, spawn processes or open the inspector', () => {
    for (const flags of [gatewayFlags(treeRoot()), workerFlags(treeRoot(), { module: '/m' })]) {
      expect(flags).toContain('--permission');
      expect(flags).toContain('--disable-sigusr1');
      const options = flags.map((flag) => flag.split('=')[0] ?? '');
      expect(options.filter((option) => /write|child|wasi|inspect/.test(option))).toEqual([]);
    }
    expect(gatewayFlags(treeRoot())).not.toContain('--allow-addons');
  });

  test('escapes special characters in an entry point’s URL', () => {
    expect(entryUrl('hsm-adapters/pkcs11/worker/worker', '/srv/a b#1/').href).toBe(
      'file:///srv/a%20b%231/hsm-adapters/pkcs11/worker/worker.ts',
    );
  });
});

describe('user ids', () => {
  test('assigns a distinct, unreserved user id to each role and token', () => {
    const users = roleUsers({ isRoot: true });
    const all = [
      users.gateway,
      users.controlGateway,
      users.courier,
      users.publicationGateway,
      users.metricsGateway,
      users.worker(0),
      users.worker(1),
    ];
    expect(all.map((user) => user?.uid)).toEqual([64_000, 64_001, 64_002, 64_003, 64_007, 64_010, 64_011]);
    expect(isolationReport(all, 0)).toBe('processes isolated by user id');
    expect(() => roleUsers({ isRoot: true, uidBase: 65_500 }).worker(24)).toThrow('nobody');
    expect(() => roleUsers({ isRoot: true, uidBase: 0 })).toThrow('1000');
    expect(() => users.worker(-1)).toThrow('no user id');
  });

  test('reports no isolation if the broker is not root', () => {
    const users = roleUsers({ isRoot: false });
    expect(isolationReport([users.gateway, users.controlGateway, users.worker(0)], 1000)).toBe(
      'processes not isolated',
    );
  });

  test.each([
    ['two roles share a user id', [1, 1]],
    ['a role has the broker’s user id', [0, 1]],
  ])("reports the broker's child processes as not isolated if %s", (_what, uids) => {
    const users = uids.map((uid) => ({ uid, gid: uid, groups: [] }));
    expect(isolationReport(users, 0)).toBe('processes not isolated');
  });

  test('gives a token worker its configured supplementary Unix groups, and rejects an unknown group or the root group', () => {
    const users = roleUsers({ isRoot: true });
    expect(users.worker(0, ['daemon'])?.groups).toEqual([1]);
    expect(() => users.worker(0, ['no-such-group'])).toThrow('no-such-group');
    expect(() => users.worker(0, ['root'])).toThrow('root');
  });
});
