// @module-tag heavy

/** Three brokers share one device. Each has its own token name and PIN files. */

import { writeFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { custodyFile, sealId } from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { expectAlarm } from '../../../../test/fakes/monitoring/alarms.ts';
import { type DeviceBroker, SharedDevice } from '../../../../test/fakes/tokens/shared-device.ts';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import { SerialRows } from '../../../state/tables/serial-rows.ts';

vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 });

const SERIAL = 'cafe0001';
let device: SharedDevice;
let a: DeviceBroker;
let b: DeviceBroker;
let c: DeviceBroker;

beforeEach(() => {
  device = new SharedDevice();
});
afterEach(() => device[Symbol.asyncDispose]());

const until = (check: () => unknown) => vi.waitFor(check, { timeout: 40_000, interval: 5 });
const states = (...brokers: DeviceBroker[]) => brokers.map(({ token }) => token.state);
const allAre = (state: string, ...brokers: DeviceBroker[]) =>
  until(() => expect(states(...brokers)).toEqual(brokers.map(() => state)));
const plans = ({ tokens }: DeviceBroker) => tokens.workers.shared!.plans;
const pinOf = ({ tokens, token }: DeviceBroker) => tokens.workers.pins.describe(token);
const copy = ({ member }: DeviceBroker) => new SerialRows(member.store);
const unblock = ({ tokens, token }: DeviceBroker) => tokens.unblock(token.name);
const warnings = ({ tokens }: DeviceBroker) => warningsOf(tokens.workers.alarms()).join('\n');

/** Starts all brokers, and waits until their tokens are ready and that state has replicated. */
async function startAll(settings = {}, ofC = settings): Promise<void> {
  [a, b, c] = (await device.start({ a: settings, b: settings, c: ofC })) as [
    DeviceBroker,
    DeviceBroker,
    DeviceBroker,
  ];
  await allAre('ready', a, b, c);
  await until(() => {
    for (const one of [a, b, c]) {
      expect(copy(one).turn(SERIAL)).toMatchObject({ number: 3, isOpen: false });
      for (const { reports } of one.member.cluster.peers())
        expect(reports).toHaveProperty(['tokens', SERIAL]);
    }
  });
}

async function cut({ member }: DeviceBroker): Promise<void> {
  member.line.isCut = true;
  await once(member, () => member.cluster.writeBlockedReason !== undefined);
}

/** Resolves when its next worker is logged in. */
async function logsInAgain(broker: DeviceBroker): Promise<void> {
  const before = broker.token.loginGeneration;
  broker.crashWorker();
  await until(() => expect(broker.token.loginGeneration).toBe(before + 1));
}

/** Resolves when the device receives that call from this broker's worker. The call never returns. */
function hangs(origin: string, at: 'login' | 'change'): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  device.hangs = (who, what) => {
    if (who !== origin || what !== at) return false;
    device.hangs = () => false;
    resolve();
    return true;
  };
  return promise;
}

describe.each([true, false])(
  'logins by several brokers to a shared token (the token reports failed PIN attempts: %s)',
  (showsWrongPins) => {
    beforeEach(() => {
      device.showsWrongPins = showsWrongPins;
    });

    test('three brokers with a wrong PIN try it only once per `tokens unblock`, and one unblock restores all after it is corrected', async () => {
      const all = await device.start({ a: { pin: 'x' }, b: { pin: 'x' }, c: { pin: 'x' } });
      await allAre('blocked', ...all);
      expect(device.wrongPins).toBe(1);
      expect(all.filter(({ token }) => /at [abc], and no broker logs in/.test(token.advice!))).toHaveLength(
        2,
      );
      await unblock(all[1]!);
      await until(() =>
        expect([device.wrongPins, ...states(...all)]).toEqual([2, 'blocked', 'blocked', 'blocked']),
      );
      for (const origin of 'abc') device.write(origin, 'pin', 'right');
      await until(() => expect(copy(all[2]!).turn(SERIAL).refusedAt).not.toBe(''));
      await unblock(all[2]!);
      await allAre('ready', ...all);
      expect(device.wrongPins).toBe(2);
    });

    test("brokers that are logged in to a token stay ready, and one warns, when the token rejects another broker's PIN", async () => {
      await startAll();
      device.write('c', 'pin', 'typo');
      c.crashWorker();
      await until(() =>
        expect(warnings(a)).toMatch(/rejected the PIN of file:\S+ at c.*tokens unblock token-of-a/),
      );
      await expectAlarm('pin-rejected-at-member', a.tokens.workers.alarms());
      expect(states(a, b)).toEqual(['ready', 'ready']);
    });

    test('a broker waits while another logs in with the correct PIN, and logs in itself if the other broker dies', async () => {
      await startAll();
      const hanging = hangs('c', 'login');
      c.crashWorker();
      await hanging;
      a.crashWorker();
      await until(() => expect(a.token.advice).toBe('its login waits for the login of c'));
      await device.kill(c);
      await allAre('ready', a);
      expect(device.wrongPins).toBe(0);
    });

    test('does not retry a wrong PIN after a worker crashes during the login', async () => {
      const hanging = hangs('a', 'login');
      [a] = (await device.start({ a: { pin: 'x' } })) as [DeviceBroker];
      await hanging;
      [b] = (await device.start({ b: { pin: 'x' } })) as [DeviceBroker];
      await until(() => expect(b.token.advice).toBe('its login waits for the login of a'));
      a.crashWorker();
      await allAre('blocked', a, b);
      expect([device.wrongPins, b.token.advice]).toEqual([1, expect.stringContaining('started at a')]);
    });

    test('during a database outage, a broker logs in to a token only if the token reports that no wrong PIN has been tried', async () => {
      await startAll();
      await cut(a);
      if (showsWrongPins) await logsInAgain(a);
      device.isCountLow = showsWrongPins;
      a.crashWorker();
      await until(() => expect(a.token.advice).toContain('waits for the shared database'));
      a.member.line.isCut = false;
      await allAre('ready', a);
    });
  },
);

test('a PIN rejection during a database outage replicates later, even after a restart', async () => {
  await startAll();
  await cut(a);
  device.pin = 'changed by the vendor';
  a.crashWorker();
  await allAre('blocked', a);
  await device.kill(a);
  [a] = (await device.start({ a: {} })) as [DeviceBroker];
  await until(() => expect(warnings(b)).toContain('at a, and no broker logs in'));
  b.crashWorker();
  await allAre('blocked', a, b);
  expect(device.wrongPins).toBe(1);
});

test('writes nothing to the database while idle', async () => {
  await startAll();
  const { version } = device.cluster.database.head;
  let looks = 0;
  await once(a.member, () => ++looks > 10);
  expect(device.cluster.database.head.version).toBe(version);
});

describe('taking a shared token out of service', () => {
  beforeEach(() => startAll());

  test('a drain applies at all brokers, and any broker can undo it', async () => {
    await a.tokens.drain(a.token.name, () => undefined);
    for (const { member } of [b, c]) await member.cluster.catchUp();
    expect(states(a, b, c)).toEqual(['draining', 'draining', 'draining']);
    await device.stop(c);
    await b.tokens.undrain(b.token.name);
    [c] = (await device.start({ c: {} })) as [DeviceBroker];
    await allAre('ready', a, b, c);
  });

  test('a quarantine applies at all brokers, and any broker can lift it', async () => {
    a.token.quarantine('wrong bytes');
    await allAre('blocked', a, b, c);
    expect(c.token.advice).toMatch(/^wrong bytes.*unblock token-of-c/);
    await unblock(c);
    await allAre('ready', a, b, c);
  });

  test.each([
    ['a drain', () => a.tokens.drain(a.token.name, () => undefined), 'draining'],
    ['a quarantine', () => a.token.quarantine('wrong bytes'), 'blocked'],
  ])(
    '%s during a database outage takes effect at this broker, survives its restart, and reaches the other brokers afterwards',
    async (_, act, state) => {
      await cut(a);
      await act();
      await expect(state === 'blocked' ? unblock(a) : a.tokens.undrain(a.token.name)).rejects.toMatchObject({
        reason: 'STATE_UNAVAILABLE',
      });
      await device.kill(a);
      [a] = (await device.start({ a: { isCut: true } })) as [DeviceBroker];
      await allAre(state, a);
      expect(states(b, c)).toEqual(['ready', 'ready']);
      a.member.line.isCut = false;
      await allAre(state, a, b, c);
    },
  );

  test('a hold on token logins set during a database outage reaches all brokers later, and any broker can release it', async () => {
    await cut(a);
    await plans(a).hold(a.token);
    await device.kill(a);
    [a] = (await device.start({ a: { isCut: true } })) as [DeviceBroker];
    await allAre('blocked', a);
    a.member.line.isCut = false;
    await until(() =>
      expect([b, c].map(pinOf)).toMatchObject([{ isHeld: true, isRunning: false }, { isHeld: true }]),
    );
    await plans(b).release(b.token, 'pin');
    await until(() => expect([a, b, c].map((one) => pinOf(one).isHeld)).toEqual([false, false, false]));
    await allAre('ready', a, b, c);
  });
});

describe('PIN changes', () => {
  const NEXT = { next: 'new' };
  const change = (at: DeviceBroker, othersHold = false) => plans(at).change(at.token, othersHold);
  const areDone = (...brokers: DeviceBroker[]) =>
    until(() =>
      expect(brokers.map(pinOf)).toMatchObject(brokers.map(() => ({ step: 'done', isHeld: false }))),
    );
  const areFree = (...brokers: DeviceBroker[]) =>
    until(() => {
      for (const one of brokers)
        expect([copy(one).plan(SERIAL), pinOf(one)]).toMatchObject([
          { number: 1, step: 'none' },
          { isHeld: false },
        ]);
    });

  test('runs one of two concurrent changes, and all brokers switch PIN without downtime', async () => {
    await startAll(NEXT);
    const seen = new Set<string>();
    for (const { token } of [a, b, c]) token.watch(({ state }) => seen.add(state));
    const begun = await Promise.allSettled([change(a), change(b)]);
    expect(begun.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    await areDone(a, b, c);
    await until(() => expect(plans(a).behind(SERIAL)).toEqual({ lines: [], isAwaited: false }));
    expect([...seen]).toEqual(['ready']);
    for (const one of [a, b, c]) await logsInAgain(one);
    expect(device).toMatchObject({ pin: 'new', changes: 1, wrongPins: 0 });
  });

  test('a Crypto User leads last, and refuses a PIN change with brokers of another role', async () => {
    await startAll(NEXT);
    for (const one of [a, b]) Object.assign(one.token.settings, { profile: 'luna', role: 'crypto-user' });
    const leaders = (...all: DeviceBroker[]) => all.map(({ member }) => member.cluster.isLeader);
    await until(() => expect(leaders(a, b, c)).toEqual([false, false, true]));
    await expect(change(c, true)).rejects.toThrow('a does not report the same `login`');
    await areFree(a, b, c);
    expect(device.changes).toBe(0);
    await device.stop(c);
    await until(() => expect(leaders(a, b)).toEqual([true, false]));
  });

  test('refuses a PIN change while any broker has no new PIN (`next_pin`) configured', async () => {
    await startAll(NEXT, {});
    await expect(change(a, true)).rejects.toThrow(/c cannot join: .*no `next_pin`/);
    await areFree(a, b, c);
    await logsInAgain(c);
    expect(device.changes).toBe(0);
  });

  test("refuses a PIN change if a broker's new PIN (`next_pin`) is still locked in shared custody, or comes from another custody file", async () => {
    await startAll(NEXT);
    for (const [i, broker] of [a, b, c].entries()) {
      const pin = broker.token.current.config.nextPin;
      pin.sealed = `${pin.path}.sealed`;
      writeFileSync(pin.sealed, `seal ${i}`);
      if (broker !== c) writeFileSync(custodyFile(pin), JSON.stringify({ seal: sealId(pin) }));
    }
    const { message } = await change(a, true).catch((error) => error);
    expect(message).toContain('b has another `next_pin`');
    expect(message).toContain('c cannot join: its `next_pin` is sealed');
    expect(device.changes).toBe(0);
  });

  test('a PIN change reports an unresponsive broker, can be forced without it, and that broker uses the new PIN when it returns', async () => {
    await startAll(NEXT);
    await device.stop(c);
    await expect(change(a)).rejects.toThrow(/c is not responding.*--others-hold/);
    await areFree(a, b);
    await change(a, true);
    await areDone(a, b);
    await until(() =>
      expect(plans(a).behind(SERIAL).lines).toEqual([expect.stringMatching(/^c: not responding/)]),
    );
    [c] = (await device.start({ c: NEXT })) as [DeviceBroker];
    await areDone(c);
    expect([c.token.state, device.wrongPins]).toEqual(['ready', 0]);
  });

  test('a broker that missed a PIN change and lacks the new PIN does not log in until an operator supplies it and unblocks login', async () => {
    await startAll(NEXT);
    await device.stop(c);
    await change(a, true);
    await areDone(a, b);
    [c] = (await device.start({ c: {} })) as [DeviceBroker];
    await until(() =>
      expect([c.token.state, warnings(c)]).toEqual(['blocked', expect.stringContaining('cannot tell')]),
    );
    await expectAlarm('pin-change-not-followed', c.tokens.workers.alarms());
    device.write('c', 'pin', 'new');
    await plans(c).release(c.token, 'pin');
    await areDone(c);
    expect([c.token.state, device.wrongPins]).toEqual(['ready', 0]);
  });

  test('a wrong `next_pin` at one broker costs one failed PIN attempt, and all brokers finish once it is corrected', async () => {
    await startAll(NEXT, { next: 'typo' });
    await change(a);
    await until(() => expect(plans(a).behind(SERIAL).lines.join()).toMatch(/c: .*rejected the PIN/));
    device.write('c', 'next', 'new');
    await unblock(a);
    await areDone(a, b, c);
    expect([device.wrongPins, ...states(a, b, c)]).toEqual([1, 'ready', 'ready', 'ready']);
  });

  test.each(['login', 'change'] as const)(
    'completes a PIN change when the broker that started it restarts after dying during its %s',
    async (at) => {
      await startAll(NEXT);
      const hanging = hangs('a', at);
      await change(a);
      await hanging;
      const killed = device.kill(a);
      await until(() => expect(warnings(b)).toContain('a is changing its PIN, and is not responding'));
      a.crashWorker();
      await killed;
      await expectAlarm('pin-changer-silent', b.tokens.workers.alarms());
      b.crashWorker();
      await allAre('blocked', b);
      [a] = (await device.start({ a: NEXT })) as [DeviceBroker];
      await areDone(a, b, c);
      expect([device.changes, device.wrongPins, ...states(a, b, c)]).toEqual([
        1,
        0,
        'ready',
        'ready',
        'ready',
      ]);
    },
  );

  test('other brokers cancel the change if its initiator dies before the first step', async () => {
    await startAll(NEXT);
    await a.tokens.flushAudit();
    await a.member.cluster.call(SerialRows, 'beginPlan', [SERIAL, 'a', 0, 0]);
    await until(() => expect([b, c].map((one) => pinOf(one).isHeld)).toEqual([true, true]));
    await device.kill(a);
    await areFree(b, c);
    await logsInAgain(b);
  });

  test('an operator can complete the change if the initiating broker is lost', async () => {
    await startAll(NEXT);
    const hanging = hangs('a', 'change');
    await change(a);
    await hanging;
    await expect(plans(b).release(b.token, 'next_pin')).rejects.toThrow('run the command there');
    const killed = device.kill(a);
    await until(() => expect(warnings(b)).toContain('is not responding'));
    a.crashWorker();
    await killed;
    await plans(b).release(b.token, 'next_pin');
    await areDone(b, c);
    expect(device.wrongPins).toBe(0);
  });
});
