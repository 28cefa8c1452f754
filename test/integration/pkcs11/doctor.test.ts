// @module-tag slow

import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { diagnose } from '../../../broker/cli/commands/doctor/diagnose.ts';
import type { DoctorOptions } from '../../../broker/cli/shared/doctor-report.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { ALWAYS, type Call, FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { MODULE, makeDirectory, makeToken, reconnectingModule } from './soft-token.ts';

/** Under root, the module runs as a worker's user. Otherwise it runs as the current user. */
const user = roleUsers().worker(7);
const uid = user?.uid ?? process.getuid?.();

let directory: string;
let tokens: string;
beforeEach(() => {
  directory = makeDirectory();
  tokens = join(directory, 'tokens');
  chmodSync(directory, 0o755);
  if (user !== undefined) chownSync(tokens, user.uid, user.gid);
});
afterEach(() => rmSync(directory, { recursive: true }));

const options = (more: Partial<DoctorOptions> = {}): DoctorOptions => ({
  module: MODULE,
  profile: undefined,
  label: undefined,
  serial: undefined,
  pinFile: undefined,
  directory,
  environment: { SOFTHSM2_CONF: 'softhsm2.conf' },
  config: undefined,
  initialise: undefined,
  sessions: 1,
  measureMs: 10,
  hangLimitMs: 30_000,
  ...more,
});

test('doctor warns of a second line in the PIN file', async () => {
  makeToken(directory, 'one', user);
  const pinFile = join(directory, 'stray-pin');
  writeFileSync(pinFile, '1234\n  \n', { mode: 0o600 });
  const warnings: string[] = [];
  await diagnose(options({ label: 'one', pinFile, warn: (message) => warnings.push(message) }));
  expect(warnings).toEqual([expect.stringContaining('has several lines')]);
});

test('doctor gives the call and the number of a vendor’s code while it lists the tokens', async () => {
  chmodSync(tokens, 0o755);
  const faulty = new FaultyCryptoki(MODULE);
  onTestFinished(() => faulty.remove());
  const environment = { SOFTHSM2_CONF: 'softhsm2.conf', ...faulty.environment };
  const failingIn = (call: Call) => {
    faulty.heal();
    faulty.fail(call, '0x80000384', ALWAYS);
    return diagnose(options({ module: faulty.module, environment }));
  };
  await expect(failingIn('C_Initialize')).rejects.toThrow('C_Initialize or C_GetInfo: 0x80000384');
  for (const call of ['C_GetSlotList', 'C_Finalize'] as const) {
    await expect(failingIn(call)).rejects.toThrow(`${call}: 0x80000384, a vendor-specific code`);
  }
  for (const call of ['C_GetTokenInfo', 'C_GetMechanismList'] as const) {
    expect((await failingIn(call)).silentSlots).toEqual([expect.stringContaining(`${call}: 0x80000384`)]);
  }
});

test('doctor names the directory of an unwritable token, and the commands that repair it', async () => {
  const { pinFile } = makeToken(directory, 'one', user);
  const store = join(tokens, readdirSync(tokens)[0] ?? '');
  chmodSync(store, 0o500);
  const report = await diagnose(options({ label: 'one', pinFile }));
  expect(report.findings[0]).toContain(`cannot create keys in ${store}`);
  expect(JSON.stringify(report)).not.toContain('CKA_TOKEN');
  for (const [, command] of report.findings[0].matchAll(/`(.*?)`/g)) execFileSync('sh', ['-c', command]);
  expect(statSync(store).mode & 0o700).toBe(0o700);
}, 120_000);

describe('doctor distinguishes an unreadable token from a missing one', () => {
  test('reports an unreadable token directory with its owner and mode', async () => {
    makeToken(directory, 'one', user);
    chmodSync(tokens, 0o000);
    await expect(diagnose(options())).rejects.toThrow(
      `user id ${uid} may not read ${tokens}, which belongs to user id ${uid} and has mode 0000`,
    );
  });

  test('an unreadable token in a readable directory is not reported as a free slot', async () => {
    makeToken(directory, 'one', user);
    const closed = join(tokens, readdirSync(tokens)[0] ?? '');
    chmodSync(closed, 0o000);
    const report = await diagnose(options());
    expect(report.closed).toEqual([expect.stringContaining(`may not read ${closed},`)]);
    expect(report.findings[0]).toContain('the token list may be incomplete');
    expect(report.findings.join()).not.toContain('--initialise');
    await expect(diagnose(options({ label: 'one' }))).rejects.toThrow(`may not read ${closed},`);
  });

  test.each(['generic', 'luna'])(
    'an unreadable token is recognised under the profile %s',
    async (profile) => {
      // Without a profile that locates the tokens, the working directory's owner selects the user.
      if (user !== undefined) chownSync(directory, user.uid, user.gid);
      makeToken(directory, 'one', user);
      const closed = join(tokens, readdirSync(tokens)[0] ?? '');
      chmodSync(closed, 0o000);
      const report = await diagnose(options({ profile }));
      expect(report.closed).toContainEqual(expect.stringContaining(`may not read ${closed},`));
      expect(report.findings.join()).not.toContain('--initialise');
    },
  );

  test('rejects the name of a Unix group that does not exist on the host', async () => {
    await expect(diagnose(options({ groups: ['no-such-group'] }))).rejects.toThrow('has no such group');
  });

  test('an empty directory is reported as empty, and its user can initialise a token there', async () => {
    const empty = await diagnose(options());
    expect(empty).toMatchObject({ closed: [], user: expect.stringContaining(`user id ${uid},`) });
    expect(empty.findings[0]).toContain('no token is initialised: initialise one with --initialise LABEL');
    const [pinFile, soPinFile] = [join(directory, 'pin'), join(directory, 'so-pin')];
    const made = await diagnose(options({ pinFile, initialise: { label: 'mine', soPinFile } }));
    expect(made.examined).toMatchObject({ token: 'mine', login: 'accepted', end: 'done' });
    expect(statSync(join(tokens, readdirSync(tokens)[0] ?? '')).uid).toBe(uid);
  });

  test('a missing directory is reported as missing', async () => {
    rmSync(tokens, { recursive: true });
    await expect(diagnose(options())).rejects.toThrow(`${tokens} does not exist`);
  });
});

test('doctor recommends only environment variables that the broker allows, and names the others', async () => {
  makeToken(directory, 'one', user);
  const environment = { SOFTHSM2_CONF: 'softhsm2.conf', LD_LIBRARY_PATH: '/opt/hsm', UV_USE_IO_URING: '0' };
  const report = await diagnose(options({ environment }));
  expect(report.recommended).toContain('SOFTHSM2_CONF');
  expect(`${report.recommended} ${report.initOptions}`).not.toMatch(/LD_LIBRARY_PATH|UV_USE/);
  expect(report.findings.join()).toContain('the broker refuses LD_LIBRARY_PATH, UV_USE_IO_URING');
});

test('doctor suggests ldconfig instead of a configuration if the module needs LD_LIBRARY_PATH', async () => {
  makeToken(directory, 'one', user);
  const module = join(directory, 'module.so');
  const gcc = (...args: string[]) => execFileSync('gcc', ['-shared', '-xc', '/dev/null', '-xnone', ...args]);
  gcc('-o', module, '-Wl,--no-as-needed', `-L${dirname(MODULE)}`, '-lsofthsm2');
  const environment = { SOFTHSM2_CONF: 'softhsm2.conf', LD_LIBRARY_PATH: dirname(MODULE) };
  const report = await diagnose(options({ module, profile: 'softhsm2', environment }));
  expect(report.recommended).toBeUndefined();
  expect(report.findings.join()).toContain('ldconfig');
});

test.each([
  ['wolf', { end: 'done', left: [] }],
  ['doctor-only', { end: 'failed', endDetail: expect.stringContaining('a token worker does not start') }],
])(
  'doctor ends by starting a worker with its advice, on the module variant %s',
  async (variant, expected) => {
    const { pinFile } = makeToken(directory, 'one', user);
    writeFileSync(join(directory, variant), '');
    const report = await diagnose(
      options({ module: reconnectingModule(directory), profile: 'softhsm2', pinFile }),
    );
    expect(report.examined).toMatchObject(expected);
  },
);
