import { chmodSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { resolveDoctorTarget } from '../../../broker/cli/commands/doctor/target.ts';
import type { DoctorOptions } from '../../../broker/cli/shared/doctor-report.ts';
import { warningsOf } from '../../../broker/common/alarms/alarm.ts';
import { ConfiguredTokens } from '../../../broker/keys/tokens/configured-tokens.ts';
import { recheckToken } from '../../../broker/keys/tokens/readmission.ts';
import type { LastmileConfig } from '../../../broker/server/config/config.ts';
import { tokenChanges } from '../../../broker/server/reload/tokens.ts';
import { RestrictionWrites } from '../../../broker/state/restriction-writes.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { FreezeRows } from '../../../broker/state/tables/freeze-rows.ts';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { FakeLog } from '../../fakes/audit/fake-log.ts';
import { digestOf, installNextVersion } from '../../fakes/instance/changing-tokens.ts';
import { SMALLEST_CONFIG } from '../../fakes/instance/smallest-config.ts';
import { expectAlarm } from '../../fakes/monitoring/alarms.ts';
import { FAKE_CONFIG, FAKE_INFO, FakeWorker } from '../../fakes/tokens/fake-token-worker.ts';

const supervise: typeof createTokenAdapter = (options) => {
  if (device.isReal) return createTokenAdapter(options);
  let worker: FakeWorker;
  const token = createTokenAdapter({
    ...options,
    startWorker: (spec, handlers) => (worker = new FakeWorker(spec, handlers)),
  });
  const found = { ...FAKE_INFO, serial: device.serial, moduleSha256: digestOf(at('m.so')) };
  setImmediate(() => worker.say(WorkerFrame.Found, 0, found));
  const unwatch = token.watch(() => {
    if (worker.logins === 0) return;
    unwatch();
    const { pin } = options.config;
    const outcome = pin.kind === 'file' && pin.path === at(device.pin) ? 'accepted' : 'rejected';
    device.logins.push(outcome);
    setImmediate(() => worker.say(WorkerFrame.LoggedIn, 0, { outcome }));
  });
  return token;
};

/** The device that fake workers find, and the file with its PIN. `isReal` starts real worker processes. */
let device: { serial: string; pin: string; logins: string[]; isReal?: true };
let directory: string;
let store: StateStore;
let tokens: ConfiguredTokens;
let inForce: LastmileConfig;
const at = (name: string) => join(directory, name);
const file = (name: string) => ({ kind: 'file', path: at(name) }) as const;
const keys = {
  testRemaining: async () => undefined,
  proofs: 0,
  selfTestInWorker: async () => void keys.proofs++,
  report: () => ({ proven: [], unusable: new Map() }),
  addToken: () => undefined,
  removeToken: () => undefined,
};

beforeEach(() => {
  device = { serial: 'cafe', pin: 'pin', logins: [] };
  directory = mkdtempSync(join(tmpdir(), 'lastmile-changes-'));
  for (const name of ['bundle.pem', 'broker.pem', 'broker.key', 'policy.yaml', 'pin', 'next', 'm.so'])
    writeFileSync(at(name), '1234', { mode: 0o600 });
  mkdirSync(at('state'));
  store = new StateStore(at('state/state.db'));
});
afterEach(async () => {
  await tokens.workers.close();
  await tokens.flushAudit();
  await tokens.close();
  store.close();
  rmSync(directory, { recursive: true });
});

const configWith = (token: object) =>
  ({
    sha256: JSON.stringify(token),
    profile: 'production',
    isolation: { uidBase: 64_000 },
    state: at('state'),
    tokens: [{ ...FAKE_CONFIG, name: 'a', module: at('m.so'), pin: file('pin'), directory, ...token }],
  }) as unknown as LastmileConfig;

async function open(token: object = {}) {
  inForce = configWith(token);
  const log = new FakeLog();
  const query = async () =>
    log.entries.filter(({ operation }) => operation === 'login-accepted').map((entry) => ({ entry }));
  tokens = await ConfiguredTokens.open({
    config: inForce,
    users: { workers: [], assign: async () => [], record: async () => undefined } as never,
    store,
    supervise,
    writes: new RestrictionWrites(),
    audit: Object.assign(log, { reader: { query } }) as never,
    log: () => undefined,
  });
  tokens.setTokenKeys(keys as never);
  if (device.isReal !== true) await tokens.settled();
  return tokens.all[0]!;
}

/** `undo`: another part of the broker refuses the file. */
async function reload(token: Partial<TokenConfig>, end: 'commit' | 'undo' = 'commit') {
  const sources = { tokens, keys, pool: { forget: async () => undefined }, catalog: { all: () => [] } };
  const prepared = await tokenChanges(sources as never).prepare(configWith(token), inForce);
  await prepared![end]!();
  if (end === 'commit') inForce = configWith(token);
  await tokens.settled();
  return tokens.all[0]!;
}

it.each<[string, () => unknown]>([
  ['drained', () => tokens.drain('a', () => undefined)],
  ['frozen', () => new FreezeRows(store).put({ kind: 'token', subject: 'a', reason: '', by: '', since: '' })],
  ['held', () => tokens.workers.pins.hold(tokens.all[0]!)],
])(
  'a %s token that is renamed in the configuration is blocked without a new login, and the hint gives its old name',
  async (word, restrict) => {
    await open();
    await restrict();
    await vi.waitUntil(() => !tokens.workers.pins.describe(tokens.all[0]!).isRunning, 30_000);
    const { state, advice } = await reload({ name: 'b' });
    expect([state, advice, device.logins]).toEqual([
      'blocked',
      expect.stringContaining(`${word} under the name a`),
      ['accepted'],
    ]);
  },
);

it('draining a token takes effect even if the state database cannot be written', async () => {
  const token = await open();
  store.sql('PRAGMA query_only = ON').run();
  await expect(tokens.drain('a', () => undefined)).rejects.toMatchObject({ performed: 'yes' });
  store.sql('PRAGMA query_only = OFF').run();
  expect(token.state).toBe('draining');
});

it('a serving token can be renamed in the configuration, but a drained token is blocked until its old name is restored', async () => {
  await open();
  expect((await reload({ name: 'b' })).state).toBe('ready');
  await tokens.drain('b', () => undefined);
  expect((await reload({ name: 'a' })).state).toBe('blocked');
  expect((await reload({ name: 'b' })).state).toBe('draining');
});

it('selecting a token by label instead of serial sends no PIN to a different device, even while the token is down', async () => {
  const token = await open({ label: undefined, serial: 'cafe' });
  await token.current.adapter.close();
  device.serial = 'beef';
  expect([(await reload({})).unrecognisedSerial, device.logins]).toEqual(['beef', ['accepted']]);
});

it('a rejected reload does not bring a token into service', async () => {
  await open({ require: { mode: 'fips' } });
  expect([(await reload({}, 'undo')).state, device.logins]).toEqual(['blocked', []]);
  expect((await reload({})).state).toBe('ready');
});

it('rolling back a configuration reload does not send the old PIN to a token that accepted the new PIN', async () => {
  await open();
  device.pin = 'next';
  await reload({ pin: file('next'), sessions: 1 }, 'undo');
  expect(device.logins).not.toContain('rejected');
  expect(tokens.configOf('a').sessions).toBe(FAKE_CONFIG.sessions);
});

it('start-up does not wait for its timeout when a module never loads', async () => {
  device.isReal = true;
  const token = await open();
  // The timeout is set on a fake clock that never advances.
  vi.useFakeTimers({ toFake: ['setTimeout'] });
  const settled = tokens.settled();
  vi.useRealTimers();
  await settled;
  expect(token.state).toBe('down');
});

it('does not restart a worker while its module is world-writable', async () => {
  device.isReal = true;
  const token = await open();
  chmodSync(at('m.so'), 0o666);
  process.kill(token.worker!.pid, 'SIGKILL');
  await vi.waitFor(() => expect(token.advice).toMatch(/m\.so can be changed/), 30_000);
  expect(token.worker).toBeUndefined();
  chmodSync(at('m.so'), 0o600);
  await vi.waitUntil(() => token.worker !== undefined, 30_000);
});

it('`doctor` refuses to log in to a token while `tokens hold` pauses its logins, or with a PIN that has been replaced', async () => {
  const token = await open({ nextPin: file('next') });
  const { pins } = tokens.workers;
  const doctor = (pin: string) => {
    const line = `{ name: a, module: ${at('m.so')}, profile: generic, serial: cafe, pin: { file: ${pin} } }`;
    writeFileSync(at('lastmile.yaml'), `${SMALLEST_CONFIG}tokens: [${line}]\n`);
    return resolveDoctorTarget({ config: { path: at('lastmile.yaml'), token: 'a' } } as DoctorOptions);
  };
  await doctor('pin');
  await pins.hold(token);
  await expect(doctor('pin')).rejects.toThrow('logins are on hold');
  device.pin = 'next';
  await pins.release(token, 'next_pin');
  await expect(doctor('pin')).rejects.toThrow('was replaced by the PIN in');
  await doctor('next');
});

it('aborts a broker upgrade if token logins were put on hold since it began, or a PIN change is in progress', async () => {
  const token = await open();
  const { pins } = tokens.workers;
  const sinceStart = pins.checkForUpgrade();
  sinceStart();
  await pins.hold(token);
  expect(sinceStart).toThrow('token a');
  await pins.release(token, 'pin');
  expect(pins.checkForUpgrade()).toThrow('token a');
  await pins.runPlan(token);
  pins.checkForUpgrade()();
});

it("refuses to use a `next_pin` file that was modified after it became the token's active PIN, on reload and on restart", async () => {
  const token = await open({ nextPin: file('next') });
  device.pin = 'next';
  await tokens.workers.pins.release(token, 'next_pin');
  await tokens.workers.pins.runPlan(token);
  utimesSync(at('next'), 1, 1);
  await expect(reload({ pin: file('next') })).rejects.toThrow('was rewritten');
  await tokens.close();
  const { advice } = await open({ nextPin: file('next') });
  expect([advice, device.logins.length]).toEqual([expect.stringContaining('was rewritten'), 2]);
});

it('refuses a PIN change if logins were resumed with `tokens release --use pin` but the token has not accepted that PIN', async () => {
  const token = await open({ nextPin: file('next') });
  const { pins } = tokens.workers;
  device.pin = 'another';
  await pins.release(token, 'pin');
  await pins.runPlan(token);
  await expect(pins.change(token, true)).rejects.toThrow('tokens release');
});

it('refuses to recheck a drained token while `tokens hold` pauses its logins, because it could not log in again', async () => {
  const token = await open();
  await tokens.drain('a', () => undefined);
  await tokens.workers.pins.hold(token);
  await expect(recheckToken(keys as never, token)).rejects.toThrow(/logins are held.*tokens release/);
  expect(token.state).toBe('draining');
});

it('defers loading an updated PKCS#11 module until paused token logins resume, and can shut down while testing that module', async () => {
  const token = await open();
  const { pins, modules } = tokens.workers;
  await pins.hold(token);
  const digest = installNextVersion(at('m.so'));
  for (const _ of [1, 2]) await modules.poll();
  expect([modules.isPending(token), modules.problem(token)]).toEqual([false, '']);
  expect(warningsOf(tokens.workers.alarms()).join()).toContain('new module file waits');
  await expectAlarm('pin-logins-held', tokens.workers.alarms());
  await expectAlarm('module-swap-held', tokens.workers.alarms());
  expect(() => modules.swap([token])).toThrow(/logins are held.*tokens release/);
  await pins.release(token, 'pin');
  await vi.waitUntil(() => token.info?.moduleSha256 === digest, 30_000);
  // A swap without a trial stops after one round of self-tests.
  keys.proofs = 0;
  await vi.waitUntil(() => keys.proofs > 4, 30_000);
  await tokens.workers.close();
  expect(pins.describe(token).step).toBe('changed');
});

it('asks an operator to swap the module of a token with a shared login', async () => {
  const token = await open();
  token.current.config = { ...token.current.config, overrides: { sharedLogin: true } };
  installNextVersion(at('m.so'));
  for (const _ of [1, 2]) await tokens.workers.modules.poll();
  await expectAlarm('module-swap-manual', tokens.workers.alarms());
});
