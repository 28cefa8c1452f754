import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, vi } from 'vitest';
import { AuditError } from '../../../broker/audit/entry/entry.ts';
import type { Entry } from '../../../broker/audit/entry/entry-format.ts';
import { warningsOf } from '../../../broker/common/alarms/alarm.ts';
import { ActivePins } from '../../../broker/keys/tokens/workers/active-pins.ts';
import type { SwappingToken } from '../../../broker/keys/tokens/workers/swapping-token.ts';
import { TokenWorkers } from '../../../broker/keys/tokens/workers/token-workers.ts';
import { StateDifferences } from '../../../broker/server/recovery/differences.ts';
import { PinReplay } from '../../../broker/server/recovery/pins.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { PinRows } from '../../../broker/state/tables/pin-rows.ts';
import type { PinReference } from '../../../hsm-adapters/adapter.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { FakeLog } from '../../fakes/audit/fake-log.ts';
import { PIN_LINES, SWAP_LINES } from '../../fakes/instance/change-steps.ts';
import { installNextVersion } from '../../fakes/instance/changing-tokens.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { expectAlarm } from '../../fakes/monitoring/alarms.ts';
import { FAKE_CONFIG, FakeLedger } from '../../fakes/tokens/fake-token-worker.ts';
import { MODULE, makeDirectory, makeToken, TestWorker } from '../../integration/pkcs11/soft-token.ts';
import { becomes, KeyUseUnderLoad } from './harness.ts';

const soft = makeToken(makeDirectory(), 'demo');
const module = new FaultyCryptoki(MODULE);
const rows = new PinRows(new StateStore(':memory:'));
const [audit, ledger] = [new FakeLog(), new FakeLedger()];
const config = {
  profile: 'development' as 'development' | 'production',
  isolation: { uidBase: 64_000 },
  state: soft.directory,
};
let [pins, workers, token, all] = [] as unknown as [ActivePins, TokenWorkers, SwappingToken, KeyUseUnderLoad];
let onLine: (line: string) => unknown = () => undefined;
/** The step whose write fails with a full disk. */
let fullAt = '';
let [next, round, wrongPins] = ['', 0, 0];

beforeAll(async () => {
  const store = asPort(rows);
  pins = await ActivePins.open({
    store: {
      all: () => store.all(),
      put: (row) => (row.step === fullAt ? Promise.reject(new Error('disk full')) : store.put(row)),
    },
    known: ledger,
    audit,
  });
  workers = new TokenWorkers({
    config,
    pins,
    audit,
    tokens: () => [token],
    keys: () => all.keys,
    ledger: () => ledger,
    log: (_, line) => void onLine(line),
  });
  token = workers.open(
    {
      ...FAKE_CONFIG,
      module: module.module,
      profile: 'softhsm2',
      pin: { kind: 'file', path: soft.pinFile },
      directory: soft.directory,
      environment: { SOFTHSM2_CONF: 'softhsm2.conf', ...module.environment },
      hangLimitMs: 10_000,
    },
    false,
    (options) => createTokenAdapter({ ...options, ledger, log: () => undefined }),
  );
  all = new KeyUseUnderLoad([token], []);
  await all.begin([['app/sign', 'ES256']]);
});
beforeEach(async () => {
  next = `${soft.directory}/pin-${++round}`;
  writeFileSync(next, `secret-${round}\n`, { mode: 0o600 });
  const { swaps } = token;
  await offer({ kind: 'file', path: next });
  expect(token.swaps).toBe(swaps);
  wrongPins = module.wrongPins;
});
afterEach(async () => {
  onLine = () => undefined;
  module.heal();
  expect(module.wrongPins).toBe(wrongPins);
  await all.recovered();
  expect((await all.sign()).failure).toBeUndefined();
  expect(JSON.stringify([audit.entries, warningsOf(workers.alarms())])).not.toContain('secret-');
});
afterAll(async () => {
  await workers.close();
  await all.close();
  module.remove();
  rmSync(soft.directory, { recursive: true });
});

/** Reconfigures the token as an operator would, with the active PIN as `pin`. */
const offer = (nextPin: PinReference | undefined, pin = pins.pinOf(token.current.config)) =>
  workers.reconfigure(token, { ...token.current.config, pin, nextPin }, 0);
const until = (is: () => boolean) => vi.waitUntil(is, { timeout: 50_000, interval: 10 });
async function ended(begun: Promise<void> = workers.pins.change(token, true)) {
  await begun;
  await until(() => !workers.pins.describe(token).isRunning);
  return workers.pins.describe(token);
}
const DONE = { step: 'done', problem: '' };
const failed = (why: RegExp) => ({ step: 'none', problem: expect.stringMatching(why) });

it('a confirmed PIN change runs once without failing any request, after which a repeat of it and the old PIN are rejected', async () => {
  await offer({ kind: 'command', argv: ['/bin/cat', next] });
  const waiting = await ended(workers.pins.change(token, false));
  await expectAlarm('pin-change-waiting', workers.alarms());
  expect([waiting.advice, module.calls('C_SetPIN')]).toEqual([
    expect.stringContaining(`tokens hold ${soft.serial}`),
    0,
  ]);
  const load = all.load(2, () => workers.pins.describe(token).step === 'done');
  const first = ended();
  await expect(workers.pins.change(token, true)).rejects.toMatchObject({ reason: 'CONFLICT' });
  await expect(workers.pins.hold(token)).rejects.toMatchObject({ reason: 'CONFLICT' });
  expect(await first).toMatchObject(DONE);
  await expectAlarm('pin-setting-outdated', workers.alarms());
  await expect(ended()).rejects.toThrow(/nothing is changed.*already.*set `pin` to that source/);
  expect(module.calls('C_SetPIN')).toBe(1);
  expect((await load).flatMap(({ failure }) => failure ?? [])).toEqual([]);
  await expect(offer(undefined, token.current.config.pin)).rejects.toThrow('is not sent any more');
  const outsider = new TestWorker(soft);
  expect(await outsider.logIn()).toMatchObject({ outcome: 'rejected' });
  await outsider.exited;
});

it.each<[string, () => unknown, RegExp]>([
  ['is too short', () => writeFileSync(next, '1'), /refused the next PIN.*CKR_PIN_LEN_RANGE/],
  ['equals the current one', () => writeFileSync(next, 'secret-1'), /is the same/],
  ['is missing', () => rmSync(next), /ENOENT/],
])("keeps the token's current PIN when the new PIN %s", async (_, prepare, why) => {
  prepare();
  expect(await ended()).toMatchObject(failed(why));
  await expectAlarm('pin-change-failed', workers.alarms());
});

it('uses one login attempt to find out whether the PIN changed after C_SetPIN crashes or returns a device error', async () => {
  module.crash('C_SetPIN');
  expect(await ended()).toMatchObject(failed(/one wrong login/));
  wrongPins++;
  module.fail('C_SetPIN', 'CKR_DEVICE_ERROR', 1, 'after');
  expect(await ended()).toMatchObject(DONE);
});

it('tries a stale PIN once, and resumes with the PIN that the operator selects', async () => {
  const stale = `${soft.directory}/pin-${round - 1}`;
  copyFileSync(stale, next);
  writeFileSync(stale, 'no longer right');
  for (const _ of [1, 2]) expect(await ended()).toMatchObject(failed(/rejected.*tokens release/));
  wrongPins++;
  expect(await ended(workers.pins.release(token, 'next_pin'))).toMatchObject(DONE);
});

it('a PIN change resumes after a full disk at each step, and calls C_SetPIN only once, after the change is audited', async () => {
  const calls = module.calls('C_SetPIN');
  fullAt = 'changing';
  await expect(ended()).rejects.toThrow('disk full');
  fullAt = 'changed';
  audit.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'disk full');
  await expect(ended()).rejects.toThrow('disk full');
  await ended(Promise.resolve());
  expect(module.calls('C_SetPIN')).toBe(calls);
  audit.rejection = () => undefined;
  expect(await ended()).toMatchObject({ step: 'changing', problem: expect.stringContaining('disk full') });
  await expectAlarm('pin-changing', workers.alarms());
  await expectAlarm('pin-change-stuck', workers.alarms());
  await expect(token.replaceWorker()).rejects.toThrow('logins are held');
  await expect(offer(undefined)).rejects.toThrow('while its PIN is being changed');
  fullAt = 'done';
  expect(await ended()).toMatchObject({ step: 'changed', problem: expect.stringContaining('disk full') });
  fullAt = '';
  expect([await ended(), module.calls('C_SetPIN')]).toMatchObject([DONE, calls + 1]);
});

it.each([...PIN_LINES.slice(1), ...SWAP_LINES.slice(0, -1)])(
  'completes the PIN change when the worker is killed at "%s"',
  async (at) => {
    let killed: number | undefined;
    onLine = (line) => {
      if (line !== at || killed !== undefined) return;
      killed = token.worker!.pid;
      process.kill(killed, 'SIGKILL');
    };
    await ended();
    // As the timer does.
    expect(await ended(workers.pins.runPlan(token))).toMatchObject(DONE);
    await until(() => token.worker?.pid !== killed);
    expect(killed).toBeDefined();
  },
);

it('refuses a PIN change if the active `next_pin` file was overwritten, and recovers with `tokens release --use pin`', async () => {
  await ended();
  const inUse = readFileSync(next);
  writeFileSync(next, 'secret-again');
  await expect(ended()).rejects.toThrow(/nothing is changed.*was rewritten.*--use pin/);
  expect(warningsOf(workers.alarms()).join()).toContain('was rewritten');
  await expectAlarm('pin-source-unusable', workers.alarms());
  process.kill(token.worker!.pid, 'SIGKILL');
  await becomes(token, ({ state }) => state === 'blocked');
  writeFileSync(`${soft.directory}/pin-${round - 1}`, inUse);
  expect(await ended(workers.pins.release(token, 'pin'))).toMatchObject(DONE);
  const calls = module.calls('C_SetPIN');
  expect([await ended(), module.calls('C_SetPIN')]).toMatchObject([DONE, calls + 1]);
  // Once it is `pin`, the file may be rewritten, even under an existing worker.
  await offer(undefined);
  writeFileSync(next, 'secret-again');
  const { loginGeneration } = token;
  process.kill(token.worker!.pid, 'SIGKILL');
  await becomes(token, (now) => now.state === 'blocked' || now.loginGeneration > loginGeneration);
  expect(token.state).toBe('ready');
});

it('resuming logins to a token keeps the old worker process if the one started for an updated PKCS#11 module dies', async () => {
  await ended(workers.pins.hold(token));
  const [{ swaps, current }, before] = [token, `${module.module}.before`];
  copyFileSync(module.module, before);
  installNextVersion(module.module);
  const released = ended(workers.pins.release(token, 'pin'));
  await until(() => token.swaps > swaps);
  process.kill(token.worker!.pid, 'SIGKILL');
  const wentBack = { step: 'changed', problem: expect.stringContaining('keeps its old worker') };
  expect([await released, await ended(workers.pins.runPlan(token))]).toMatchObject([wentBack, wentBack]);
  expect([token.current === current, token.swaps]).toEqual([true, swaps + 2]);
  renameSync(before, module.module);
  expect(await ended(workers.pins.runPlan(token))).toMatchObject(DONE);
});

it('`tokens hold` blocks new logins but keeps open sessions working, and its state can be rebuilt from the audit log', async () => {
  await ended(workers.pins.hold(token));
  const logins = module.calls('C_Login');
  expect((await all.sign()).failure).toBeUndefined();
  await expect(ended()).rejects.toThrow('logins are held');
  process.kill(token.worker!.pid, 'SIGKILL');
  await becomes(token, ({ state }) => state === 'blocked');
  await workers.unblock(token);
  await becomes(token, ({ state }) => state === 'blocked');
  expect([token.advice, module.calls('C_Login')]).toEqual([
    expect.stringContaining('tokens release'),
    logins,
  ]);
  await expect(
    workers.ledgerForSuccessor(token.name).recordAttempt(soft.serial, 'file:/pin', true),
  ).rejects.toThrow('logins are held');
  const older = new PinRows(new StateStore(':memory:'));
  const replay = new PinReplay(older);
  for (const draft of audit.entries) replay.replayEntry(draft as Entry);
  replay.settle(new StateDifferences());
  expect(older.all()).toEqual(rows.all());
  expect(await ended(workers.pins.release(token, 'pin'))).toMatchObject(DONE);
});

it('loads a changed module automatically, but not during a PIN change or while world-writable', async () => {
  const { swaps } = token;
  copyFileSync(module.module, `${module.module}.new`);
  appendFileSync(`${module.module}.new`, 'next version');
  renameSync(`${module.module}.new`, module.module);
  const logins = module.calls('C_Login');
  expect(await ended()).toMatchObject(failed(/swap-module/));
  config.profile = 'production';
  chmodSync(module.module, 0o777);
  await workers.modules.poll();
  expect(workers.modules.isPending(token)).toBe(false);
  await workers.modules.poll();
  await until(() => !workers.modules.isPending(token));
  expect([workers.modules.problem(token), module.calls('C_Login')]).toEqual([
    expect.stringContaining(module.module),
    logins,
  ]);
  await expectAlarm('module-swap-failed', workers.alarms());
  chmodSync(module.module, 0o755);
  chmodSync(module.environment['FAULTY_CONTROL']!, 0o644);
  for (const _ of [1, 2]) await workers.modules.poll();
  await until(() => token.swaps > swaps);
  expect(workers.modules.problem(token)).toBe('');
});
