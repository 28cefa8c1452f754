/** Tests the checks between the choice of a token and the send, the accounting of a failed use, and cached results. */

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import {
  API,
  callerOf,
  callFor,
  everyUse,
  failureOf,
  isSettled,
  KEYS,
  KeyUseFixture,
  POLICY,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { Failure } from '../../common/errors/failure.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import { MemoryLimits } from '../enforcement/rate-limits/memory-limits.ts';
import { EmptyReservation } from '../enforcement/reservation.ts';
import { Call } from '../idempotency/call.ts';

let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
const onUsed = vi.fn();
beforeEach(async () => {
  fixture = new KeyUseFixture(['one'], (store) => ({
    limits: new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 }),
    now: () => 1,
    onUsed,
  }));
  uses = await everyUse(fixture);
  onUsed.mockClear();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

/** Runs `change` once the pool has chosen a token for the `nth` time. */
function afterChoice(change: () => void, nth = 1) {
  const choose = fixture.pool.choose.bind(fixture.pool);
  let choices = 0;
  vi.spyOn(fixture.pool, 'choose').mockImplementation((...all) => {
    const chosen = choose(...all);
    if (++choices === nth) change();
    return chosen;
  });
}

it.each([
  [
    'a mandatory sink falls behind',
    'AUDIT_UNAVAILABLE',
    () => Object.assign(fixture.sinks, { isStoppingKeyUse: true }),
  ],
  [
    'the key is pinned to another region',
    'TOKEN_UNREACHABLE',
    () => vi.spyOn(fixture.keys.regions, 'admits').mockReturnValue(false),
  ],
  [
    'the token is frozen',
    'TOKEN_UNREACHABLE',
    () => vi.spyOn(fixture.freezes, 'isFrozen').mockImplementation((kind) => kind === 'token'),
  ],
])('sends nothing to the chosen token if %s', async (_, reason, change) => {
  afterChoice(change);
  expect(await failureOf(uses.sign())).toMatchObject({ reason, performed: 'no' });
  expect(fixture.token.count('sign')).toBe(0);
});

it('finishes a re-encryption under its first reservation if the policy changes between its halves', async () => {
  const limited = (hash) =>
    policyOf(
      POLICY.replace('  - id: app-random', '    limits: [{max: 1, per: life, by: key}]\n  - id: app-random'),
      hash,
    );
  fixture.policy = limited('sha256:one');
  afterChoice(() => Object.assign(fixture, { policy: limited('sha256:two') }), 2);
  expect(await uses['re-encrypt']()).toHaveProperty('ciphertext');
});

it.each([
  [
    'a version below the minimum',
    () =>
      vi.spyOn(fixture.minDecrypt, 'rejectionReason').mockReturnValue(new Failure('KEY_UNUSABLE', 'too old')),
  ],
  ['a frozen key', () => vi.spyOn(fixture.freezes, 'isFrozen').mockImplementation((kind) => kind === 'key')],
])('refuses %s before it reserves anything', async (_, restrict) => {
  restrict();
  const choose = vi.spyOn(fixture.pool, 'choose');
  expect(await failureOf(uses.decrypt())).toMatchObject({ reason: 'KEY_UNUSABLE' });
  expect(choose).not.toHaveBeenCalled();
});

it('returns no result before its reservation is settled', async () => {
  const settled = Promise.withResolvers<void>();
  const reached = Promise.withResolvers<void>();
  vi.spyOn(EmptyReservation.prototype, 'settle').mockImplementation(() => {
    reached.resolve();
    return settled.promise;
  });
  const signed = uses.sign();
  await reached.promise;
  expect(await isSettled(signed)).toBe(false);
  settled.resolve();
  await signed;
});

it.each([
  ['unknown', 1],
  ['no', 0],
])(
  'audits a failed use, and counts it for a restart only if it may have run: %s',
  async (performed, counted) => {
    vi.spyOn(fixture.token, 'sign').mockRejectedValue(
      new AdapterError('TOKEN_UNREACHABLE', 'gone', { performed }),
    );
    await failureOf(uses.sign());
    expect(fixture.log.uses).toMatchObject([{ subject: API, performed }]);
    expect(onUsed).toHaveBeenCalledTimes(counted);
  },
);

it('repeats a sealed result only to a caller that has it sealed again', async () => {
  const sealing = { ...callerOf(), seal: async () => '' };
  const sign = (caller, call = callFor()) =>
    fixture.keyUse.once('Sign')(caller, call, { requestId: Buffer.alloc(16, 1) }, () =>
      uses.sign(caller, call),
    );
  expect(await sign(sealing)).toEqual(await sign(sealing));
  expect(await failureOf(sign(callerOf()))).toMatchObject({ reason: 'POLICY_DENIED' });
});

it.each([
  [['a', 'b'], ['b', 'a', 'c'], 'repeated'],
  [['a', 'b'], ['b'], 'POLICY_DENIED'],
  [['a'], ['b'], 'POLICY_DENIED'],
])(
  'a result that the rules %j allowed, for a retry whose identity matches %j: %s',
  async (first, again, outcome) => {
    const [caller, retrying] = [callerOf(), callerOf()];
    retrying.identity.credential.notBefore = 1000;
    const decide = fixture.policy.decide.bind(fixture.policy);
    vi.spyOn(fixture.policy, 'decide').mockImplementation((query) => {
      const rules = query.decisionInputs.svidIssuedAt === 1000 ? again : first;
      const alternatives = rules.map((rule) => ({ rule, limits: [], guards: [], isOpenAt: () => true }));
      return { ...decide(query), alternatives };
    });
    const sign = (by, call = callFor()) =>
      fixture.keyUse.once('Sign')(by, call, { requestId: Buffer.alloc(16, 1) }, () => uses.sign(by, call));
    const { leafIndex } = await sign(caller);
    expect(
      await sign(retrying).then(
        () => 'repeated',
        ({ reason }) => reason,
      ),
    ).toBe(outcome);
    const repeats = fixture.log.entries.filter((entry) => entry.repeats === leafIndex);
    expect(repeats).toHaveLength(Number(outcome === 'repeated'));
  },
);

it('signs a retry with the version that its stored first try is bound to', async () => {
  await fixture.administration.prepareNext(KEYS.sign, []);
  await fixture.catalog.changeStates([fixture.catalog.find(KEYS.sign, 2)], 'active');
  fixture.policy = policyOf(
    POLICY.replace('  - id: app-random', '    windows: [{ zone: UTC, days: mon-sun }]\n  - id: app-random'),
  );
  const request = {
    lookUp: async () => void Object.assign(request, { boundVersion: 1 }),
    used: () => undefined,
    withBorrowedAttempts: (attempts) => attempts,
  };
  expect(await uses.sign(callerOf(), Object.assign(callFor(), { request }))).toMatchObject({ version: 1 });
});

it.each([
  { hasBacklog: false, mayWaitMs: 0 },
  { hasBacklog: true, mayWaitMs: 5 },
])('lets an audit entry wait $mayWaitMs ms for its batch if hasBacklog is $hasBacklog', async (row) => {
  vi.spyOn(fixture.pool, 'hasBacklog', 'get').mockReturnValue(row.hasBacklog);
  vi.spyOn(Call.prototype, 'slackMs', 'get').mockReturnValue(5);
  const append = vi.spyOn(fixture.log, 'append');
  await uses.sign();
  expect(append).toHaveBeenLastCalledWith(expect.anything(), row.mayWaitMs);
});

it.each(['decrypt', 're-encrypt'])(
  "audits the key and the version if a version's state stops %s, during its wait or before",
  async (name) => {
    const choose = fixture.pool.choose.bind(fixture.pool);
    vi.spyOn(fixture.pool, 'choose').mockImplementationOnce(async (...all) => {
      const chosen = await choose(...all);
      await fixture.catalog.changeStates([fixture.catalog.find(KEYS.encrypt, 1)], 'suspended');
      return chosen;
    });
    await failureOf(uses[name]());
    await failureOf(uses[name]());
    const refusal = { reason: 'KEY_UNUSABLE', rule: 'app-keys', key: KEYS.encrypt, inputs: { pinned: 1 } };
    expect(fixture.log.refusals).toMatchObject([refusal, refusal]);
  },
);
