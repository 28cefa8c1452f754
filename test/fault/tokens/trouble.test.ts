// @module-tag slow
// @module-tag starts-first

import { readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { afterEach, describe, expect, it } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { callFor } from '../../fakes/key-use/key-use-fixture.ts';
import { ALWAYS, type Call } from '../../fakes/modules/faulty-cryptoki.ts';
import { randomFrom, SEED } from '../../fakes/runner/seed.ts';
import { becomes, type FaultySettings, type FaultyToken, FaultyTokens, type Outcome } from './harness.ts';

const nextRandom = randomFrom(SEED);

/** Tokens that crash, hang, are slow, lose their PIN, their files or their sessions. Two of them, real workers. */

let all: FaultyTokens;
afterEach(() => all?.close());

async function start(settings: FaultySettings = {}): Promise<readonly [FaultyToken, FaultyToken]> {
  all = await FaultyTokens.start(settings);
  return all.tokens as readonly [FaultyToken, FaultyToken];
}

const failures = (outcomes: readonly Outcome[]) =>
  outcomes.flatMap(({ failure }) =>
    failure === undefined ? [] : [`${failure.reason} ${failure.performed}`],
  );
const signed = (outcomes: readonly Outcome[]) => outcomes.filter(({ signature }) => signature !== undefined);

/** Runs `act` under load, then checks the invariants. Calls through its `sign` are counted among the outcomes. */
async function meanwhile(
  act: (sign: FaultyTokens['sign']) => Promise<void>,
  { lanes = 12, deadlineMs }: { lanes?: number; deadlineMs?: number } = {},
): Promise<Outcome[]> {
  let isOver = false;
  const direct: Outcome[] = [];
  const acting = act(async (deadline) => {
    const outcome = await all.sign(deadline);
    direct.push(outcome);
    return outcome;
  }).finally(() => {
    isOver = true;
  });
  const [load] = await Promise.all([all.load(lanes, () => isOver, deadlineMs), acting]);
  const outcomes = load.concat(direct);
  expect(all.findings(outcomes)).toEqual([]);
  return outcomes;
}

/** Kills the worker in the middle of a call, and waits for its successor to serve. */
async function replace({ module, adapter }: FaultyToken): Promise<void> {
  const { loginGeneration } = adapter;
  module.crash('C_GenerateRandom');
  await adapter.random(8, callFor()).catch((error: unknown) => expect(error).toBeInstanceOf(AdapterError));
  await becomes(adapter, (token) => token.loginGeneration > loginGeneration || token.state === 'blocked');
  await all.keys.settled();
}

describe('a worker that dies in the middle of signatures', () => {
  it('repeated crashes fail no call while the other token serves', async () => {
    const [one] = await start();
    const outcomes = await meanwhile(async () => {
      for (let round = 0; round < 25; round++) {
        const { loginGeneration } = one.adapter;
        one.module.crash('C_Sign');
        await becomes(one.adapter, (token) => token.loginGeneration > loginGeneration);
        await all.keys.settled();
      }
    });
    expect(one.adapter.worker!.restarts).toBe(25);
    expect(failures(outcomes)).toEqual([]);
  });

  it('fails fast while both workers are down, and resumes when one recovers', async () => {
    const [one, two] = await start();
    for (const { module } of [one, two]) module.fail('C_Initialize', 'CKR_GENERAL_ERROR', ALWAYS);
    const outcomes = await meanwhile(async (sign) => {
      for (const { module, adapter } of [one, two]) {
        module.crash('C_Sign');
        await becomes(adapter, ({ state }) => state === 'down');
      }
      // The test would time out if the call waited for a token or for its deadline.
      const { failure } = await sign(3_600_000);
      expect(failure).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
      two.module.heal();
      await becomes(two.adapter, ({ state }) => state === 'ready');
      await all.keys.settled();
      const again = await sign();
      expect(again.failure).toBeUndefined();
    });
    expect(new Set(failures(outcomes))).toEqual(
      new Set(['TOKEN_UNREACHABLE no', 'TOKEN_UNREACHABLE unknown']),
    );
    expect(signed(outcomes).length).toBeGreaterThan(0);
  });
});

describe('a token that hangs', () => {
  it('fails at most its own calls, at their deadline, and replaces the worker while the other token serves', async () => {
    const [one, two] = await start({ hangLimitMs: 3000 });
    const outcomes = await meanwhile(
      async () => {
        one.module.delay('C_Sign', 60_000);
        await one.module.shows(() => one.module.inFlight('C_Sign') > 0);
        const before = two.module.calls('C_Sign');
        await becomes(one.adapter, ({ state }) => state === 'down');
        // More than the 12 requests that were in flight when the hang began.
        expect(two.module.calls('C_Sign') - before).toBeGreaterThan(12);
        one.module.heal();
        await becomes(one.adapter, ({ state }) => state === 'ready');
        await all.keys.settled();
      },
      { deadlineMs: 1500 },
    );
    expect(one.adapter.worker!.restarts).toBe(1);
    // Only in-flight calls can fail, because an unresponsive token gets no more work. A second attempt may save each.
    expect(failures(outcomes).filter((one) => !one.startsWith('DEADLINE_EXCEEDED'))).toEqual([]);
    expect(failures(outcomes).length).toBeLessThanOrEqual(16 + 1);
  });

  it('marks an otherwise idle token down when C_GenerateRandom hangs, and ready again once the hang ends', async () => {
    const [one] = await start({ hangLimitMs: 2000 });
    one.module.delay('C_GenerateRandom', 60_000);
    await expect(one.adapter.random(8, callFor(200))).rejects.toMatchObject({ reason: 'DEADLINE_EXCEEDED' });
    await becomes(one.adapter, ({ state }) => state === 'down');
    one.module.heal();
    await becomes(one.adapter, ({ state }) => state === 'ready');
  });
});

describe('a token that is much slower than the other', () => {
  it('routes under 10% of requests to the slow token', async () => {
    const [one, two] = await start();
    two.module.delay('C_Sign', 250);
    const before = two.module.calls('C_Sign');
    const outcomes = await meanwhile(() => one.module.called('C_Sign', 3000), { lanes: 16 });
    const slow = two.module.calls('C_Sign') - before;
    expect(failures(outcomes)).toEqual([]);
    expect(slow / outcomes.length).toBeLessThan(0.1);
    expect(one.adapter.state).toBe('ready');
  });
});

describe('sessions', () => {
  it('serves every call when the token grants fewer sessions than configured', async () => {
    const [one] = await start();
    // One is the anchor.
    one.module.sessionLimit = 3;
    await replace(one);
    const outcomes = await meanwhile(() => one.module.called('C_Sign', 200));
    expect(failures(outcomes)).toEqual([]);
    expect(one.module.sessions).toBeLessThanOrEqual(3);
  });
});

describe('a token whose PIN was changed', () => {
  it('tries the PIN once, and blocks the token while the other serves', async () => {
    const [one, two] = await start();
    const before = one.module.calls('C_Login');
    one.module.fail('C_Login', 'CKR_PIN_INCORRECT', ALWAYS);
    const outcomes = await meanwhile(async () => {
      await replace(one);
      await two.module.called('C_Sign', 1000);
    });
    expect(one.adapter.state).toBe('blocked');
    expect(one.module.calls('C_Login')).toBe(before + 1);
    expect(failures(outcomes)).toEqual([]);
    one.module.heal();
    await one.adapter.unblock();
    await all.recovered();
    expect(one.module.calls('C_Login')).toBe(before + 2);
  });
});

describe('a token whose files are gone', () => {
  it('marks the token down, and recovers its keys when the files return', async () => {
    const [one] = await start();
    const tokens = join(one.soft.directory, 'tokens');
    const outcomes = await meanwhile(async () => {
      const { loginGeneration } = one.adapter;
      renameSync(tokens, `${tokens}-away`);
      await becomes(one.adapter, ({ state }) => state === 'down');
      renameSync(`${tokens}-away`, tokens);
      await becomes(one.adapter, (token) => token.loginGeneration > loginGeneration);
      await all.keys.settled();
      await one.module.called('C_Sign', 50);
    });
    expect(failures(outcomes)).toEqual([]);
    expect(all.keys.report(one.adapter).unusable.size).toBe(0);
  });
});

describe('shutdown', () => {
  it('waits for in-flight calls before C_Finalize', async () => {
    const [one, two] = await start();
    for (const { module } of [one, two]) module.delay('C_Sign', 300);
    // The first calls reveal that the token is slow. Later ones run concurrently on threads.
    const running = Array.from({ length: 24 }, () => all.sign());
    await one.module.shows(() => one.module.inFlight('C_Sign') + two.module.inFlight('C_Sign') >= 4);
    await Promise.all(all.tokens.map(({ adapter }) => adapter.close()));
    const outcomes = await Promise.all(running);
    expect(signed(outcomes).length).toBeGreaterThan(0);
    expect(all.findings(outcomes)).toEqual([]);
    for (const { module } of [one, two]) expect(module.calls('C_Finalize')).toBe(1);
  });
});

/** Longer with LASTMILE_SOAK_SECONDS=600. */
const SOAK_SECONDS = Number(process.env['LASTMILE_SOAK_SECONDS'] ?? 12);
const SLICE_SECONDS = 6;

/** Per token, as in `FaultySettings`. */
const SESSIONS = 4;
/** Well above normal growth of tables and buffers, and well below a leak of a few bytes per signature. */
const BROKER_GROWTH_BYTES = 16 << 20;
const WORKER_GROWTH_BYTES = 64 << 20;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Clears the test's own records. */
function forget(): void {
  all.log.entries.length = 0;
  all.log.refusals.length = 0;
  all.lines.length = 0;
}

/** The memory retained by key use, the pool and the supervisors, excluding the test's records. */
async function heldBytes(): Promise<number> {
  forget();
  collectGarbage();
  // The second collection frees objects that only finished jobs referenced.
  await new Promise((resolve) => setImmediate(resolve));
  collectGarbage();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** The current worker's resident set size, from proc(5). */
function residentBytes({ adapter }: FaultyToken): number {
  const status = readFileSync(`/proc/${adapter.worker!.pid}/status`, 'utf8');
  return Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)![1]) * 1024;
}

/**
 * Counts the token's open sessions beyond the anchor and the configured ones. A session that the module refused to
 * close lasts until its worker is replaced, and is not our leak.
 */
function beyond({ module }: FaultyToken): number {
  return module.sessions - (SESSIONS + 1) - module.fired('C_CloseSession');
}

async function allSign(signatures: number): Promise<void> {
  let more = 0;
  await all.load(12, () => ++more > signatures);
}

describe('soak test', () => {
  const CODES = ['CKR_SESSION_HANDLE_INVALID', 'CKR_DEVICE_ERROR', 'CKR_FUNCTION_FAILED', 'CKR_HOST_MEMORY'];
  const CALLS: readonly Call[] = ['C_SignInit', 'C_Sign', 'C_OpenSession', 'C_CloseSession'];
  const random = <T>(choices: readonly T[]): T => choices[Math.floor(nextRandom() * choices.length)]!;

  it(
    `leaks no sessions or memory during ${SOAK_SECONDS} s of random faults`,
    async () => {
      await start({ hangLimitMs: 2000 });
      await allSign(300);
      const heldBefore = await heldBytes();
      const residentBefore = all.tokens.map(residentBytes);
      let mostBeyond = 0;
      const misbehave = async (seconds: number): Promise<void> => {
        const end = performance.now() + seconds * 1000;
        const signedSoFar = () => all.log.uses.filter(({ reason }) => reason === undefined).length;
        while (performance.now() < end || signedSoFar() <= seconds * 50) {
          const { module } = random(all.tokens);
          const what = nextRandom();
          if (what < 0.6) module.fail(random(CALLS), random(CODES));
          else if (what < 0.75) module.crash('C_Sign');
          else if (what < 0.9) module.delay('C_Sign', random([5, 50, 200]));
          else module.sessionLimit = 3;
          await new Promise((resolve) => setTimeout(resolve, 400));
          module.heal();
          for (const token of all.tokens) mostBeyond = Math.max(mostBeyond, beyond(token));
        }
      };
      // Check and discard results in slices, because millions of signatures do not fit in memory.
      let signatures = 0;
      const told = new Set<string | undefined>();
      for (let left = SOAK_SECONDS; left > 0; left -= SLICE_SECONDS) {
        forget();
        const outcomes = await meanwhile(() => misbehave(Math.min(left, SLICE_SECONDS)), {
          deadlineMs: 5000,
        });
        signatures += signed(outcomes).length;
        for (const one of failures(outcomes)) told.add(one.split(' ')[0]);
        outcomes.length = 0;
      }
      for (const { module, adapter } of all.tokens) {
        module.heal();
        if (adapter.state === 'blocked') await adapter.unblock();
      }
      await all.recovered();
      await allSign(300);
      // Check before replacing the workers, which would hide leaks. Binding keys opens one extra session.
      expect(mostBeyond).toBeLessThanOrEqual(1);
      for (const token of all.tokens) expect(beyond(token)).toBeLessThanOrEqual(0);
      for (const [i, token] of all.tokens.entries())
        expect(residentBytes(token) - residentBefore[i]!).toBeLessThan(WORKER_GROWTH_BYTES);
      for (const token of all.tokens) await replace(token);
      await all.recovered();
      await allSign(300);
      expect(signatures).toBeGreaterThan(SOAK_SECONDS * 50);
      for (const { module } of all.tokens) {
        expect(module.sessions).toBeLessThanOrEqual(SESSIONS + 1);
        expect(module.finalizedInFlight).toBe(0);
      }
      // Two attempts cannot mask both tokens failing at once. No other error is acceptable.
      for (const reason of told) expect(['TOKEN_UNREACHABLE', 'BUSY', 'DEADLINE_EXCEEDED']).toContain(reason);
      expect((await heldBytes()) - heldBefore).toBeLessThan(BROKER_GROWTH_BYTES);
    },
    // Each slice is checked when it is over, which takes a while as well.
    (2 * SOAK_SECONDS + 300) * 1000,
  );
});
