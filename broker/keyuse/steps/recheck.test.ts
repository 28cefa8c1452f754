import { expect, test } from 'vitest';
import { callerOf, callFor } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { recheck } from './recheck.ts';

const allowanceOf = (rule, more = {}) => ({ rule, isOpenAt: () => true, ...more });
const DELEGATED = allowanceOf('pair', { rules: { actor: 'actor', subject: 'subject' } });

/** Rechecks a use that two rules allow, of which `allowance` was charged. */
function refusalFor({ allowance = undefined, frozen = [], freshnessMs = {} }) {
  const allowRules = new Map(Object.entries(freshnessMs).map(([rule, ms]) => [rule, { freshnessMs: ms }]));
  const parts = {
    audit: {},
    callerValidator: { rejectionReason: () => undefined },
    clock: { now: () => 0, uncertaintyMs: () => 0 },
    freezes: { isFrozen: () => false, rules: new Set(frozen) },
    freshness: { isBeyondGrace: () => false, ageMs: () => 60_000 },
    keyPools: { rejectionReason: () => undefined },
    minDecrypt: { rejectionReason: () => undefined },
    policy: () => ({ hash: 'same', allowRules, decide: () => ({ closedWindows: ['it is closed'] }) }),
  };
  const alternatives = [allowanceOf('first'), allowanceOf('second')];
  const decision = { effect: 'allow', rule: 'first', policyHash: 'same', alternatives };
  const permitted = { caller: callerOf(), call: callFor(), key: '', operation: 'random', decision };
  return recheck(parts, permitted, { allowance });
}

const reasonFor = (options) => refusalFor(options)?.reason;

test('stops a use whose time window closed while it waited', () => {
  expect(reasonFor({ allowance: allowanceOf('first') })).toBeUndefined();
  expect(refusalFor({ allowance: allowanceOf('first', { isOpenAt: () => false }) })).toMatchObject({
    reason: 'POLICY_DENIED',
    metadata: { window: 'closed' },
  });
});

test.each([
  ['the charged rule', allowanceOf('second'), 'second', 'POLICY_DENIED'],
  ['a rule that was not charged', allowanceOf('second'), 'first', undefined],
  ['either rule, if the charged one is unknown', undefined, 'second', 'POLICY_DENIED'],
  ["a delegation's actor rule", DELEGATED, 'actor', 'POLICY_DENIED'],
  ["a delegation's subject rule", DELEGATED, 'subject', 'POLICY_DENIED'],
])('after a freeze of %s', (_, allowance, rule, reason) => {
  expect(reasonFor({ allowance, frozen: [rule] })).toBe(reason);
});

test('stops a delegated use if the replica is too old for one of its two rules', () => {
  expect(reasonFor({ allowance: DELEGATED, freshnessMs: { subject: 120_000 } })).toBeUndefined();
  expect(reasonFor({ allowance: DELEGATED, freshnessMs: { subject: 30_000 } })).toBe('STATE_UNAVAILABLE');
});
