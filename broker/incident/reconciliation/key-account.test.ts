import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { MeteredObject, Tally } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { KeyAccount } from './key-account.ts';

const call = fc.record({
  at: fc.nat(40),
  runsAfter: fc.nat(4),
  answeredAfter: fc.nat(4),
  lag: fc.nat(6),
  outcome: fc.constantFrom('done', 'done', 'refused', 'failed', 'failed and counted'),
});
const history = fc.record({
  calls: fc.array(call, { maxLength: 60, size: 'max' }),
  delayMs: fc.constantFrom(0, 6),
  every: fc.integer({ min: 3, max: 9 }),
  around: fc.array(fc.nat(40), { maxLength: 4 }),
});
type History = typeof history extends fc.Arbitrary<infer T> ? T : never;

/** Simulates a history in 1 ms steps. A reading takes three steps: tally, token count, tally. */
function play({ calls, delayMs, every, around }: History, beginsAt?: number) {
  const tally = new Tally();
  const [object, account] = [new MeteredObject(tally), new KeyAccount(tally)];
  if (beginsAt !== undefined) account.takeBaseline();
  let [count, taken, found, behind, before] = [0, 0, 0, 0, { ...tally }];
  for (let now = 0; now < 130; now++) {
    count += around.filter((at) => at === now).length;
    for (const { at, runsAfter, answeredAfter, lag, outcome } of calls) {
      if (now === at) object.asked(1, false);
      if (now === at + runsAfter + Math.min(lag, delayMs) && /done|counted/.test(outcome)) count += 1;
      if (now !== at + runsAfter + answeredAfter) continue;
      if (outcome === 'done') object.done(1);
      else object.failed(1, outcome !== 'refused');
    }
    if (now % every === 0) before = { ...tally };
    if (now % every === 1) [taken, count] = [count, 0];
    if (now % every !== 2 || now < (beginsAt ?? 0)) continue;
    found += account.compareToken(taken, { before, after: { ...tally }, now: now - 2, delayMs });
    behind += account.behind;
  }
  return { found, behind };
}

it('never mistakes overlapping, failed or delayed broker calls for direct HSM access, regardless of when counting starts', async () => {
  await fc.assert(
    fc.property(history, fc.option(fc.nat(40), { nil: undefined }), (one, beginsAt) => {
      expect(play({ ...one, around: [] }, beginsAt)).toEqual({ found: 0, behind: 0 });
    }),
    { numRuns: 500 },
  );
});

it("counts each HSM key use that bypassed the broker exactly once, provided that none of the broker's own HSM calls failed", async () => {
  await fc.assert(
    fc.property(history, (one) => {
      const calls = one.calls.filter(({ outcome }) => !outcome.startsWith('failed'));
      expect(play({ ...one, calls }).found).toBe(one.around.length);
    }),
  );
});

it('detects a key use that bypassed the broker, even after failed broker calls that the HSM may or may not have counted', async () => {
  await fc.assert(fc.property(history, (one) => play({ ...one, around: [110] }).found === 1));
});
