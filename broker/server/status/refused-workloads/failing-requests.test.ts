import { describe, expect, test } from 'vitest';
import { expectAlarm } from '../../../../test/fakes/monitoring/alarms.ts';
import { alarm } from '../../../common/alarms/alarm.ts';
import { incidentsOf, withCauses } from '../../../common/alarms/causes.ts';
import { RepairedEffects } from '../repaired-effects.ts';
import { FailingRequests, ROUND_MS } from './failing-requests.ts';
import { outageAlarm } from './outage-alarm.ts';
import { outcomeOf } from './outcome.ts';

const STEP_MS = 5;
const versions = new Map();

function operationOf(key: string, token: string, bytes = 32) {
  const spec = { type: 'ec' };
  const version = versions.getOrInsert(key, {
    name: key,
    version: 1,
    spec,
    objects: [{ tokenSerial: token }],
  });
  return { version, call: 'sign', algorithm: 'ES256', bytes };
}

/** A broker with a fair queue before each device. `a` has every key but `elsewhere`. */
function broker(options = {}) {
  let now = 0;
  let pausedMs = 0;
  let turn = 0;
  const judge = new FailingRequests({
    now: () => now,
    pausedMs: () => pausedMs,
    hasAccess: (id) => id !== 'stranger',
    isFrozen: (operation) => operation.version.name === 'frozen',
    ...options,
  });
  const devices = {
    a: { ms: 10, lanes: 8, running: [], queues: new Map() },
    b: { ms: 10, lanes: 8, running: [], queues: new Map() },
  };
  const seen = { served: 0, failed: 0, raisedAt: undefined };
  const end = (request, reason?: string, cause?: string) => {
    if (request.isOver) return;
    request.isOver = true;
    seen[reason === undefined ? 'served' : 'failed']++;
    const isCancelled = reason === 'CANCELLED';
    const elapsedMs = now - request.at;
    judge.ended({ ...request, reason, cause, isCancelled, elapsedMs });
  };
  const send = (load, index: number) => {
    const { who = 'orders', keys = 1, timeMs = 5000, fails, cause, hasWork = true, factor = 1 } = load;
    const key = load.key ?? `key-${index % keys}`;
    const token = key === 'elsewhere' ? 'b' : 'a';
    const begun = hasWork ? judge.began(operationOf(key, token, load.bytes)) : undefined;
    const request = {
      workload: who,
      begun,
      timeMs,
      at: now,
      factor,
      answer: load.answer,
      expiry: load.expiry ?? 'DEADLINE_EXCEEDED',
    };
    const queue = devices[token].queues.getOrInsert(who, []);
    if (fails !== undefined || !hasWork) end(request, fails, cause);
    else if (queue.length >= 500 || (load.expiry === 'BUSY' && queue.length >= 4))
      end(request, 'BUSY', 'token-overloaded');
    else queue.push(request);
  };
  const work = (device) => {
    const isLate = ({ at, timeMs }) => now - at >= timeMs;
    for (const request of device.running) {
      if (isLate(request)) end(request, request.expiry);
      if (request.doneAt <= now) end(request, request.answer);
    }
    device.running = device.running.filter(({ doneAt }) => doneAt > now);
    for (const queue of device.queues.values()) {
      const isHopeless = ([first]) => first && now + 2 * device.ms * first.factor > first.at + first.timeMs;
      while (queue.length > 1 && isHopeless(queue) && queue[0].expiry !== 'CANCELLED')
        end(queue.shift(), 'BUSY', 'token-overloaded');
      while (queue.length > 0 && isLate(queue[0])) end(queue[0], queue.shift().expiry);
    }
    while (device.running.length < device.lanes) {
      const waiting = [...device.queues.values()].filter((queue) => queue.length > 0);
      if (waiting.length === 0) return;
      const request = waiting[turn++ % waiting.length].shift();
      request.doneAt = now + device.ms * request.factor;
      device.running.push(request);
    }
  };
  /** Returns the share of the requests that failed, and the second at which the outage was first reported. */
  const run = (seconds: number, ...loads) => {
    Object.assign(seen, { served: 0, failed: 0, raisedAt: undefined });
    const sent = loads.map(() => 0);
    for (let ms = 0; ms < seconds * 1000; ms += STEP_MS) {
      for (const [i, load] of loads.entries())
        while (sent[i] <= (ms * load.rate) / 1000) send(load, sent[i]++);
      work(devices.a);
      work(devices.b);
      now += STEP_MS;
      pausedMs += STEP_MS * (state.pausedShare ?? 0);
      if (now % ROUND_MS !== 0) continue;
      judge.endRound();
      if (judge.outage !== undefined) seen.raisedAt ??= (ms + STEP_MS) / 1000;
    }
    return { failedShare: seen.failed / (seen.failed + seen.served), raisedAt: seen.raisedAt };
  };
  const slow = (ms = 400, lanes = 2) => Object.assign(devices.a, { ms, lanes });
  const state = { judge, run, slow, pausedShare: 0, heal: () => slow(10, 8) };
  return state;
}

function expectOutage({ failedShare, raisedAt }, withinSeconds = 35): void {
  expect(failedShare).toBeGreaterThan(0.5);
  expect(raisedAt).toBeLessThanOrEqual(withinSeconds);
}

function expectExcused({ failedShare, raisedAt }): void {
  expect(failedShare).toBeGreaterThan(0.5);
  expect(raisedAt).toBeUndefined();
}

const USUAL = { rate: 20 };

describe('slowed tokens', () => {
  test.each(['DEADLINE_EXCEEDED', 'BUSY', 'CANCELLED'])(
    'are an outage if requests end as %s, until they recover',
    (expiry) => {
      const b = broker();
      b.run(1, { rate: 60 });
      b.slow();
      expectOutage(b.run(40, { ...USUAL, expiry }));
      expect(b.judge.outage).toMatchObject({ workloads: ['orders'], failing: 'overload' });
      b.heal();
      b.run(30, USUAL);
      expect(b.judge.outage).toBeUndefined();
    },
  );

  test.each([1, 200])(
    'are an outage if calls for %i keys take as long as before, but no longer overlap',
    (keys) => {
      const b = broker();
      b.slow(100, 16);
      b.run(20, { rate: 100, keys });
      b.slow(100, 2);
      expectOutage(b.run(40, { rate: 100, keys }));
    },
  );

  test('are an outage for a caller that sends one request in a minute', () => {
    const b = broker();
    b.run(180, { rate: 1 / 60 });
    b.slow(8000);
    expectOutage(b.run(240, { rate: 1 / 60 }), 190);
    expect(b.judge.outage).toBeDefined();
  });

  test('are an outage while retries triple the requests, quiet workloads are served, and another token is flooded', () => {
    const b = broker();
    const quiet = ['x', 'y', 'z'].map((who) => ({ who, rate: 0.3 }));
    b.run(30, USUAL, ...quiet, { who: 'batch', rate: 1, key: 'elsewhere' });
    b.slow();
    expect(
      b.run(40, { rate: 60 }, ...quiet, { who: 'batch', rate: 700, key: 'elsewhere' }).raisedAt,
    ).toBeLessThanOrEqual(35);
    expect(b.judge.outage.workloads).toEqual(['orders']);
  });

  test('are an outage once the load returns, although a quiet night has passed without failures', () => {
    const b = broker();
    b.run(30, USUAL);
    b.slow();
    expect(b.run(600, { rate: 2 })).toEqual({ failedShare: 0, raisedAt: undefined });
    expectOutage(b.run(40, USUAL));
  });

  test('never become usual, and the outage ends when its callers stop', () => {
    const b = broker();
    b.slow(100, 16);
    b.run(10, { rate: 50 });
    b.slow(200, 2);
    b.run(1800, { rate: 50, expiry: 'BUSY', timeMs: 1000 }, { who: 'quiet', rate: 1 });
    expect(b.judge.outage).toBeDefined();
    b.run(55);
    expect(b.judge.outage).toBeUndefined();
  });

  test('are an outage after a restart only if the previous broker had it, and only until requests are served', () => {
    const fresh = broker();
    fresh.slow();
    expectExcused(fresh.run(60, USUAL));
    const b = broker({ wasOverloaded: true });
    b.slow();
    expectOutage(b.run(60, USUAL));
    b.heal();
    b.run(60, USUAL);
    expectExcused(b.run(60, { rate: 100, factor: 40, key: 'costly' }));
  });

  test('are an outage if the load rises at the same time to what they could deliver before', () => {
    const b = broker();
    b.run(30, { rate: 1 });
    b.slow();
    expectOutage(b.run(40, USUAL));
  });

  test('are an outage although the very first request stalled', () => {
    const b = broker();
    b.slow(4000);
    b.run(5, { rate: 0.1 });
    b.heal();
    b.run(5, { rate: 1 });
    b.slow();
    expectOutage(b.run(40, USUAL));
  });

  test.each([
    ['a few requests', 0.5],
    ['a flood', 200],
  ])('are an outage beside %s for a key that they have never served fast', (_, rate) => {
    const b = broker();
    b.run(30, USUAL);
    b.slow(850, 1);
    expectOutage(b.run(40, USUAL, { who: 'other', key: 'new', rate }));
  });

  test('are no outage for ten seconds in each minute', () => {
    const b = broker();
    for (let i = 0; i < 5; i++) {
      b.heal();
      expect(b.run(48, USUAL).raisedAt).toBeUndefined();
      b.slow(10_000);
      expectExcused(b.run(12, { ...USUAL, timeMs: 2000 }));
    }
  });
});

describe('overload of healthy tokens is no outage', () => {
  test.each([
    ['a surge', [{ rate: 140 }]],
    ['a flood', [{ rate: 2000 }]],
    ['a surge of several workloads', [{ rate: 100 }, { who: 'other', rate: 100 }]],
    ['a new, costlier key', [{ ...USUAL, key: 'new', factor: 20 }]],
    ['a costlier key that was rare', [{ ...USUAL, key: 'rare', factor: 20 }]],
    ['a key that is too costly for the deadline', [{ ...USUAL, key: 'new', factor: 500 }]],
    ['longer inputs', [{ ...USUAL, bytes: 3000, factor: 20 }]],
    ['a surge of invalid ciphertexts', [USUAL, { rate: 100, answer: 'CIPHERTEXT_REJECTED' }]],
    ['a flood of requests that are given up', [USUAL, { rate: 1000, answer: 'CANCELLED' }]],
    ['deadlines that are too short', [{ ...USUAL, timeMs: 15 }]],
  ])('%s', (_, loads) => {
    const b = broker();
    b.slow(20, 1);
    b.run(30, USUAL, { who: 'other', rate: 10 }, { rate: 0.2, key: 'rare', factor: 20 });
    expectExcused(b.run(90, ...loads));
  });

  test('a costlier key whose answers all come too late', () => {
    const b = broker();
    const costly = { key: 'costly', factor: 20 };
    b.slow(20, 1);
    b.run(300, USUAL, { ...costly, rate: 0.2 });
    expectExcused(b.run(90, { ...USUAL, ...costly, expiry: 'CANCELLED' }));
  });

  test("another workload's costly requests", () => {
    const b = broker();
    const batch = { who: 'batch', key: 'costly', factor: 20 };
    b.slow(20, 1);
    b.run(30, USUAL, { ...batch, rate: 0.2 });
    expectExcused(b.run(90, USUAL, { ...batch, rate: 20 }));
  });

  test.each([1, 8])(
    "another workload's new, costly key on a device that runs %i calls at a time",
    (lanes) => {
      const b = broker();
      b.slow(20, lanes);
      b.run(30, USUAL);
      expectExcused(b.run(90, { rate: 100 }, { who: 'batch', key: 'new', factor: 40, rate: 50 }));
    },
  );

  test("another workload's invalid ciphertexts", () => {
    const b = broker();
    const invalid = { who: 'batch', key: 'costly', factor: 20 };
    b.slow(20, 1);
    b.run(30, USUAL, { ...invalid, rate: 0.2 });
    expectExcused(b.run(90, USUAL, { ...invalid, rate: 20, answer: 'CIPHERTEXT_REJECTED' }));
  });

  test("another workload's new, costly key, which has half of the results but few of the requests", () => {
    const b = broker();
    b.slow(20, 1);
    b.run(30, USUAL);
    expectExcused(b.run(90, USUAL, { who: 'batch', key: 'new', factor: 40, rate: 1.4 }));
  });

  test("another workload's costly calls, of which it gives up a few", () => {
    const b = broker();
    const batch = { who: 'batch', key: 'new' };
    const givenUp = { ...batch, factor: 45, rate: 0.2, answer: 'CANCELLED' };
    b.slow(20, 1);
    b.run(30, USUAL);
    expectExcused(b.run(90, USUAL, { ...batch, factor: 40, rate: 1 }, givenUp));
  });

  test('a flood that makes the broker deliver less', () => {
    const b = broker();
    b.run(30, USUAL, { who: 'other', rate: 1 });
    b.slow(100, 2);
    expectExcused(b.run(90, { rate: 2000 }, { who: 'other', rate: 1 }));
  });
});

describe('errors', () => {
  test('an answer that comes after its caller has left at the deadline is a failure', () => {
    const late = { reason: undefined, cause: undefined, hasWork: true, isCancelled: true };
    expect(outcomeOf({ ...late, isExpired: true })).toBe('overload');
    expect(outcomeOf({ ...late, isExpired: false })).toBe('excused');
  });

  test.each([
    ['INTERNAL', undefined, 'internal'],
    ['TOKEN_UNREACHABLE', undefined, 'tokens'],
    ['KEY_UNUSABLE', 'token-refused', 'tokens'],
    ['AUDIT_UNAVAILABLE', 'sink-behind', 'audit'],
    ['STATE_UNAVAILABLE', 'replica-stale', 'state'],
    ['BUSY', 'clock-uncertain', 'clock'],
  ])('%s (%s) is an outage from the start, although lookups succeed', (fails, cause, failing) => {
    const b = broker();
    expect(b.run(20, { ...USUAL, fails, cause }, { rate: 100, hasWork: false }).raisedAt).toBe(20);
    expect(b.judge.outage.failing).toBe(failing);
  });

  test.each([
    { fails: 'REQUEST_INVALID' },
    { fails: 'CIPHERTEXT_REJECTED' },
    { fails: 'POLICY_DENIED' },
    { fails: 'RATE_LIMITED' },
    { fails: 'APPROVAL_REQUIRED' },
    { fails: 'CREDENTIAL_FROZEN' },
    { fails: 'CANCELLED' },
    { fails: 'KEY_UNUSABLE', cause: 'frozen' },
    { fails: 'KEY_UNUSABLE', hasWork: false },
    { fails: 'TOKEN_UNREACHABLE', key: 'frozen' },
    { fails: 'TOKEN_UNREACHABLE', cause: 'key-served-elsewhere' },
    { fails: 'BUSY', cause: 'tenant-quota' },
    { fails: 'BUSY', hasWork: false },
  ])('%j is no outage', (load) => {
    const b = broker();
    b.run(20, USUAL);
    expectExcused(b.run(60, { ...USUAL, ...load }));
  });

  test('a workload without a rule, a newcomer and a minor workload raise no outage by sending much', () => {
    const failing = (who: string) => ({ who, rate: 500, fails: 'INTERNAL' });
    const b = broker();
    expectExcused(b.run(30, failing('stranger')));
    b.run(30, USUAL, { who: 'minor', rate: 1 });
    expectExcused(b.run(30, failing('newcomer')));
    expectExcused(b.run(30, USUAL, failing('minor')));
  });

  test('a workload whose last requests failed does not keep its successor from becoming usual', () => {
    const b = broker();
    const successor = { who: 'successor', rate: 0.2 };
    b.run(20, USUAL);
    b.run(5, { ...USUAL, fails: 'INTERNAL' });
    b.run(3700, successor);
    expectOutage(b.run(30, { ...successor, fails: 'INTERNAL' }));
  });

  test('a flood that is served hides no outage, even if it began earlier', () => {
    const b = broker();
    b.run(60, USUAL);
    const flood = { who: 'batch', rate: 700, key: 'elsewhere' };
    b.run(20, USUAL, flood);
    expect(b.run(30, { ...USUAL, fails: 'TOKEN_UNREACHABLE' }, flood).raisedAt).toBe(20);
  });
});

describe('the alarm', () => {
  function outage(load: object, pausedShare = 0) {
    const b = broker();
    b.run(20, USUAL);
    b.pausedShare = pausedShare;
    b.slow();
    b.run(40, { ...USUAL, ...load });
    return outageAlarm(b.judge.outage, ['a', 'b']);
  }
  const other = (id, ...about) => alarm(id, { about, summary: 'a fault', remedy: [] });
  const incidents = (...all) =>
    incidentsOf(withCauses(all)).map(({ cause, severity }) => `${cause.id} ${severity}`);

  test('is critical, and blames nothing without evidence', async () => {
    const found = await expectAlarm('workloads-refused', [outage({})]);
    expect(found.summary).toMatch(
      /^most requests of the usual callers fail \(orders\): .* longer than before$/,
    );
    const unrelated = [other('token-down', 'c'), other('client-certificate-expired', 'orders')];
    expect(incidents(found, ...unrelated)).toContain('workloads-refused critical');
  });

  test('names a starved process, whose callers leave before their deadlines seem to pass', () => {
    const found = outage({ fails: 'CANCELLED', hasWork: false }, 0.9);
    expect(found.summary).toMatch(/process does not run/);
    expect(incidents(found, other('token-slow', 'a'))).toContain('workloads-refused critical');
  });

  test.each([
    [{}, other('token-slow', 'b')],
    [{}, other('token-drained', 'a')],
    [{}, other('log-unwritable')],
    [{ fails: 'TOKEN_UNREACHABLE' }, other('token-down', 'a')],
    [{ fails: 'KEY_UNUSABLE' }, other('key-unusable', 'key-0@1')],
    [{ fails: 'AUDIT_UNAVAILABLE' }, other('sink-stops-key-use', 'archive')],
    [{ fails: 'STATE_UNAVAILABLE' }, other('cluster-standby-away')],
    [{ fails: 'BUSY', cause: 'clock-uncertain' }, other('clock-stepped')],
  ])('stands under its cause and makes it critical: %j', (load, cause) => {
    expect(incidents(outage(load), cause)).toEqual([`${cause.id} critical`]);
  });

  test('ends with its cause, and returns only if requests go on failing', () => {
    const found = outage({});
    const repaired = new RepairedEffects();
    const after = (rounds: number) => repaired.omit([{ ...found, seenAt: found.seenAt + rounds * ROUND_MS }]);
    expect(repaired.omit(withCauses([found, other('token-slow', 'a')]))).toHaveLength(2);
    expect([0, 1, 2, 3].map((rounds) => after(rounds).length)).toEqual([0, 0, 0, 1]);
  });
});
