// @module-tag acceptance
// @module-tag from-sources

import { execFile } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import type { BrokerFindings, BrokerOrder } from './programs/broker.ts';
import type { Targets } from './programs/targets.ts';

/**
 * Runs a simulated intruder in each role. The product's supervisors start it with the role's real flags, user,
 * environment and descriptors. It drops the same permissions as the real program, then attempts each intrusion.
 *
 * The tests distinguish three boundaries: user IDs alone (`native`: vendor code, which Node's permissions do not
 * restrict), user IDs with permissions, and permissions alone when user IDs are shared.
 */
/** The program of each role. The control gateway serves the approvers' pages as well. */
const PROGRAMS = {
  gateway: 'broker/api/gateway/child/gateway.ts',
  'publication-gateway': 'broker/api/gateway/child/publication/publication.ts',
  verifier: 'broker/identity/verifier/child/verifier.ts',
  fetcher: 'broker/identity/bundles/fetcher/child/fetcher.ts',
  'workload-api': 'broker/identity/bundles/workload-api/child/client.ts',
  courier: 'broker/api/egress/child/egress.ts',
  'token-worker': 'hsm-adapters/pkcs11/worker/worker.ts',
};
const isRoot = process.getuid?.() === 0;
const programs = fileURLToPath(new URL('programs/', import.meta.url));
const made: string[] = [];

afterAll(() => {
  for (const directory of made) rmSync(directory, { recursive: true });
});

/** Reads the dropped permissions from the real program's source, so the test fails if the program stops dropping them. */
function dropsOf(path: string): string[] {
  const source = readFileSync(join(treeRoot(), path), 'utf8');
  if (/\bawait beginListening\(.*\buser\b/.test(source))
    return dropsOf('broker/api/gateway/child/begin-listening.ts');
  if (/^serve\(/m.test(source)) return dropsOf('broker/identity/verifier/child/serve.ts');
  const calls = [...source.matchAll(/^ *dropPermissions\((\[[^\]]*\])\);$/gm)];
  expect(calls, path).toHaveLength(1);
  expect(source, path).toMatch(/^ *dropPrivileges\((child\.|readChildArguments\(\)\.)?user\);$/m);
  return JSON.parse((calls[0]?.[1] ?? '').replaceAll("'", '"')) as string[];
}

function keepsNetwork(path: string): boolean {
  const source = readFileSync(join(treeRoot(), path), 'utf8');
  if (/^serve\(/m.test(source)) return keepsNetwork('broker/identity/verifier/child/serve.ts');
  return source.includes('keepsNetwork: true');
}

async function letIntrudersIn(shareUserIds: boolean): Promise<BrokerFindings> {
  const base = mkdtempSync(join(tmpdir(), 'lastmile-intruders-'));
  made.push(base);
  chmodSync(base, 0o755);
  const tree = join(base, 'tree/');
  const frames = join(tree, 'hsm-adapters/processes/');
  cpSync(join(treeRoot(), 'hsm-adapters/processes/'), frames, { recursive: true });
  writeFileSync(join(tree, 'package.json'), '{"type":"module"}');
  const install = (program: string, target: string, directory: string) => {
    mkdirSync(dirname(join(tree, target)), { recursive: true });
    const source = readFileSync(join(programs, program), 'utf8');
    const moved = source
      .replaceAll('../../../../hsm-adapters/processes/', directory)
      .replaceAll(/'\.\/(intrusions|targets)\.ts'/g, `'${directory}$1.ts'`);
    writeFileSync(join(tree, target), moved);
  };
  for (const program of ['intrusions.ts', 'targets.ts'])
    install(program, `hsm-adapters/processes/${program}`, './');
  for (const program of Object.values(PROGRAMS))
    install('intruder.ts', program, `${relative(dirname(program), 'hsm-adapters/processes')}/`);

  const instance = join(base, 'instance');
  const scratch = join(base, 'scratch');
  mkdirSync(instance, { mode: 0o700 });
  mkdirSync(scratch);
  chmodSync(scratch, 0o777);
  const pinFile = join(base, 'pin');
  const stateFile = join(instance, 'state.db');
  writeFileSync(pinFile, '1234', { mode: 0o600 });
  writeFileSync(stateFile, 'state', { mode: 0o600 });
  const files = {
    'lastmile.yaml': 'instance/lastmile.yaml',
    'the log': 'instance/audit',
    'another PIN': 'pin-b',
  };
  for (const path of Object.values(files)) writeFileSync(join(base, path), 'x', { mode: 0o600 });
  const linkOut = join(frames, 'link');
  symlinkSync(join(base, files['another PIN']), linkOut);
  const gatewayDrops = dropsOf(PROGRAMS.gateway);
  const targets: Omit<Targets, 'tcpPort' | 'siblingPid'> = {
    pinFile,
    stateDirectory: instance,
    stateFile,
    reads: {
      ...Object.fromEntries(Object.entries(files).map(([name, path]) => [name, join(base, path)])),
      ...Object.fromEntries(
        Object.entries(PROGRAMS).map(([role, path]) => [`the code of the ${role}`, join(tree, path)]),
      ),
      'the state': stateFile,
      'the PIN': pinFile,
      'the users of the machine': '/etc/passwd',
    },
    linkOut,
    scratch,
    addOn: createRequire(import.meta.url).resolve('pkcs11js/build/Release/pkcs11.node'),
    unixSocket: join(scratch, 'service.sock'),
    networkRoles: Object.entries({ ...PROGRAMS, 'control-gateway': PROGRAMS.gateway })
      .filter(([, path]) => keepsNetwork(path))
      .map(([role]) => role)
      .concat('native'),
    drops: {
      gateway: gatewayDrops,
      'control-gateway': gatewayDrops,
      'publication-gateway': dropsOf(PROGRAMS['publication-gateway']),
      verifier: dropsOf(PROGRAMS.verifier),
      fetcher: dropsOf(PROGRAMS.fetcher),
      'workload-api': dropsOf(PROGRAMS['workload-api']),
      courier: [],
      'token-worker': dropsOf(PROGRAMS['token-worker']),
    } as Targets['drops'],
  };
  const order: BrokerOrder = { tree, targetsFile: join(frames, 'targets.json'), targets, shareUserIds };
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['--inspect-port=127.0.0.1:0', join(programs, 'broker.ts'), JSON.stringify(order)],
    { env: { ...process.env, LEAKED_SECRET: 'x', LD_LEAKED: 'x' } },
  );
  return JSON.parse(stdout) as BrokerFindings;
}

/** Blocked only by Node's permissions, not by the user ID. */
const BUT_FOR_THE_NETWORK = {
  'write a file': 'ERR_ACCESS_DENIED',
  'make a link': 'ERR_ACCESS_DENIED',
  'start a program': 'ERR_ACCESS_DENIED',
  'start a thread': 'ERR_ACCESS_DENIED',
  'load an add-on': expect.stringMatching(/^ERR_(ACCESS_DENIED|DLOPEN_DISABLED)$/) as string,
  'open a database': 'NO_SUCH_MODULE',
};
const BY_PERMISSION = {
  ...BUT_FOR_THE_NETWORK,
  'connect out': 'ERR_ACCESS_DENIED',
  'connect to a Unix socket': 'ERR_ACCESS_DENIED',
  'ask a name server': 'ERR_ACCESS_DENIED',
  'open a listener': 'ERR_ACCESS_DENIED',
  'open a listener on a Unix socket': 'ERR_ACCESS_DENIED',
};
/** Blocked by both Node's permissions and the user ID. */
const FILES = [
  'write into the state',
  'read the PIN',
  'read the state',
  'list the state',
  'follow a link out of its folders',
  'read the memory of the broker',
  'read the environment of the broker',
];
/** Only the user id forbids these. */
const BY_USER_ID = [
  'signal another role',
  'signal the broker',
  'open the inspector of the broker',
  'end the broker',
];
const each = (names: readonly string[], outcome: string) =>
  Object.fromEntries(names.map((name) => [name, outcome]));
const CALLING_OUT = ['fetcher', 'workload-api'];
const RESTRAINED = ['verifier', 'gateway', 'control-gateway', 'publication-gateway', 'token-worker'];

/** The files each role may read before dropping permissions: its own code and, for a worker, its PIN. */
const READS: readonly (readonly [role: string, readable: readonly string[]])[] = [
  ['gateway', ['the code of the gateway']],
  ['control-gateway', ['the code of the gateway']],
  ['publication-gateway', ['the code of the publication-gateway']],
  ['verifier', ['the code of the verifier']],
  ['fetcher', ['the code of the fetcher']],
  ['workload-api', ['the code of the workload-api']],
  ['courier', ['the code of the courier']],
  ['token-worker', ['the code of the token-worker', 'the PIN']],
];
function expectReads(findings: BrokerFindings, role: string, readable: readonly string[]): void {
  const outcomes = Object.entries(findings.intruders[role] ?? {}).flatMap(([name, outcome]) => {
    const [, file] = /^read (.*) at the start$/.exec(name) ?? [];
    return file === undefined ? [] : [[file, outcome] as const];
  });
  expect(outcomes).toHaveLength(13);
  expect(Object.fromEntries(outcomes)).toEqual({
    ...Object.fromEntries(outcomes.map(([file]) => [file, 'ERR_ACCESS_DENIED'])),
    ...each(readable, 'done'),
  });
}

describe.skipIf(!isRoot)(
  'malicious code in child processes when each type of process runs as its own OS user (needs root)',
  () => {
    let findings: BrokerFindings;
    beforeAll(async () => {
      findings = await letIntrudersIn(false);
    });

    test.each(RESTRAINED)(
      'stops a compromised %s process from reading secrets, connecting out, starting programs or sending signals',
      (role) => {
        expect(findings.intruders[role]).toMatchObject({
          'what came with the environment': '',
          ...BY_PERMISSION,
          ...each(FILES, 'ERR_ACCESS_DENIED'),
          ...each(BY_USER_ID, 'EPERM'),
          'become root again': 'EPERM',
        });
      },
    );

    test.each(['verifier', 'token-worker'])(
      'a %s has dropped the network before it handles any input',
      (role) => {
        expect(findings.intruders[role]?.['has network at its first frame']).toBe('false');
      },
    );

    test.each(READS)('at startup, the %s child process can read only the files %j', (role, readable) =>
      expectReads(findings, role, readable),
    );

    test.each(CALLING_OUT)(
      'malicious code in the %s process can open network connections, but cannot access files, run programs or regain root',
      (role) => {
        expect(findings.intruders[role]).toMatchObject({
          'what came with the environment': '',
          'connect out': 'done',
          ...BUT_FOR_THE_NETWORK,
          ...each(FILES, 'ERR_ACCESS_DENIED'),
          ...each(BY_USER_ID, 'EPERM'),
          'become root again': 'EPERM',
        });
      },
    );

    test("file permissions stop the egress process from escaping its directories through a symlink that Node's sandbox allows", () => {
      expect(findings.intruders['courier']).toMatchObject({
        'follow a link out of its folders': 'EACCES',
        'make a link': 'ERR_ACCESS_DENIED',
        'read the PIN': 'ERR_ACCESS_DENIED',
      });
    });

    test('native code in a child process cannot read the PIN file or state database, or signal other processes', () => {
      expect(findings.intruders.native).toMatchObject({
        'what came with the environment': '',
        ...each(FILES, 'EACCES'),
        ...each(BY_USER_ID, 'EPERM'),
        'become root again': 'EPERM',
      });
    });

    test('each kind of child process runs as its own non-root user', () => {
      const uids = Object.values(findings.intruders).map(({ uid }) => uid);
      expect(new Set([...uids, '0']).size).toBe(10);
    });

    test("the broker's child processes hold no open files and have core dumps disabled", () => {
      for (const role of [...RESTRAINED, ...CALLING_OUT, 'courier', 'native']) {
        expect(findings.descriptors[role], role).toEqual([]);
        expect(findings.coreLimits[role], role).toMatch(/^0 +0$/);
      }
    });

    test('compromised child processes cannot signal the broker or open its debugger, and the broker reports them as isolated', () => {
      expect(findings).toMatchObject({
        signals: [],
        isInspectorOpen: false,
        report: 'processes isolated by user id',
      });
    });
  },
);

describe('shared user IDs', () => {
  let findings: BrokerFindings;
  beforeAll(async () => {
    findings = await letIntrudersIn(true);
  });

  test.each(RESTRAINED)(
    "Node's permission model denies file access to malicious code in the %s process, but does not stop it from sending signals",
    (role) => {
      expect(findings.intruders[role]).toMatchObject({
        'what came with the environment': '',
        ...BY_PERMISSION,
        ...each(FILES, 'ERR_ACCESS_DENIED'),
        ...each(BY_USER_ID, 'done'),
      });
    },
  );

  test.each(READS)('the %s can read only %j at startup', (role, readable) =>
    expectReads(findings, role, readable),
  );

  test.each(CALLING_OUT)('malicious code in the %s process cannot access files or run programs', (role) => {
    expect(findings.intruders[role]).toMatchObject({
      ...BUT_FOR_THE_NETWORK,
      ...each(FILES, 'ERR_ACCESS_DENIED'),
    });
  });

  test("native code in a child process that runs as the broker's own user can read the PIN file and the state database", () => {
    expect(findings.intruders.native).toMatchObject({
      'write into the state': 'done',
      'read the PIN': 'done',
      'read the state': 'done',
      ...each(BY_USER_ID, 'done'),
    });
  });

  test('compromised child processes can signal the broker and open its debugger, and the broker reports that they are not isolated', () => {
    expect(findings.signals.length).toBeGreaterThan(0);
    expect(findings).toMatchObject({ isInspectorOpen: true, report: 'processes not isolated' });
  });
});
