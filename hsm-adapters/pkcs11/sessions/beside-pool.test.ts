import { setImmediate } from 'node:timers/promises';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { CkrError } from '../cryptoki/cryptoki.ts';
import { openBesidePool } from './beside-pool.ts';
import { SessionPool } from './session-pool.ts';

const SESSION_COUNT = 0xb1;
const DEVICE_ERROR = 0x30;

/** A token with a session limit. Each call takes effect in one step and reports in another, in any order. */
function remoteToken(limit, sessions) {
  const steps = [];
  const refusals = [];
  const token = { sessions: 0 };
  const call = (effect, report) =>
    void steps.push(() => {
      const result = effect();
      steps.push(() => report(result));
    });
  const take = () => {
    if (token.sessions >= limit) return new CkrError(SESSION_COUNT, 'C_OpenSession');
    token.sessions += 1;
    return undefined;
  };
  const open = (opened, failed) => call(take, (error) => (error ? failed(error) : opened({})));
  const close = (_, done) =>
    call(
      () => {
        token.sessions -= 1;
      },
      () => done(undefined),
    );
  const blocks = () => expect.unreachable('a call on the main thread');
  const pool = new SessionPool(
    { open: blocks, close: blocks, mayBeLimit: () => true, offThread: { open, close } },
    { sessions, maxQueued: 100, now: () => 0, closeFailed: blocks },
  );
  const request = (end) =>
    pool.borrow({
      deadline: Number.POSITIVE_INFINITY,
      notSession: -1,
      granted: (session) => void steps.push(() => pool[end](session)),
      refused: (reason) => void refusals.push(reason),
    });
  const step = async (pick) => {
    steps.splice(pick % Math.max(steps.length, 1), 1)[0]?.();
    await setImmediate();
  };
  return { token, pool, refusals, steps, step, request, open: () => new Promise(open) };
}

it('gets a session from a full token in any order of the calls that the pool has in flight', async () => {
  const run = fc.record({
    limit: fc.integer({ min: 2, max: 4 }),
    sessions: fc.integer({ min: 2, max: 6 }),
    requests: fc.array(fc.constantFrom('release', 'release', 'discard'), { minLength: 1, maxLength: 8 }),
    stepsBefore: fc.nat(12),
    picks: fc.iterator(fc.nat(11), { minLength: Infinity }),
  });
  await fc.assert(
    fc.property(run, async ({ limit, sessions, requests, stepsBefore, picks }) => {
      const { token, pool, refusals, steps, step, request, open } = remoteToken(limit, sessions);
      for (const end of requests) request(end);
      for (let done = 0; done < stepsBefore; done += 1) await step(picks.next().value);

      const outcome = openBesidePool(pool, open).then(
        () => 'opened',
        (error) => error.message,
      );
      while (steps.length > 0) await step(picks.next().value);

      expect(await outcome).toBe('opened');
      expect(token.sessions).toBe(pool.open + 1);
      expect(pool.queued).toBe(0);
      // The pool takes a refusal for a lost token once all its sessions have failed.
      if (!requests.includes('discard')) expect(refusals).toEqual([]);
    }),
    { numRuns: 1000 },
  );
});

it.each([
  ['once more if the token is full', SESSION_COUNT, 2],
  ['only once if the token fails', DEVICE_ERROR, 1],
])('tries %s, and the pool has no session to spare', async (_, code, expected) => {
  const { pool } = remoteToken(2, 2);
  const error = new CkrError(code, 'C_OpenSession');
  let tries = 0;
  const open = () => {
    tries += 1;
    return Promise.reject(error);
  };
  await expect(openBesidePool(pool, open)).rejects.toBe(error);
  expect(tries).toBe(expected);
});
