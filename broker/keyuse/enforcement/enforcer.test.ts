import { hash as digestNow, randomBytes } from 'node:crypto';
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { Allowance, Guard, Limit } from '../../../policy/decision.ts';
import type { Quorum } from '../../../policy/quorum.ts';
import { ApprovalFixture, approvalRequirement } from '../../../test/fakes/approvals/approval-fixture.ts';
import { type Awkwardness, awkward } from '../../../test/fakes/cluster/awkward-store.ts';
import { callerOf, callFor, failureOf, withoutLimits } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Performed } from '../../proto/reasons.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { RequestRows } from '../../state/tables/request-rows.ts';
import { type Claim, SqliteWriter } from '../../state/tables/writes.ts';
import { ResponseCache } from '../idempotency/response-cache.ts';
import { Enforcer } from './enforcer.ts';
import { MemoryLimits } from './rate-limits/memory-limits.ts';

const limit = (more: Partial<Limit>): Limit => ({
  id: `r ${more.perMs}`,
  max: 1,
  perMs: undefined,
  by: 'key',
  unit: 'calls',
  window: 'smooth',
  ...more,
});
const FOR_LIFE = limit({});
const HOURLY = limit({ perMs: 3_600_000 });
const ONCE: Guard = { id: 'r subject', kind: 'unique', value: 'x' };
const RISING: Guard = { id: 'r seq', kind: 'monotonic', value: 7n };
const rule = (costs: Partial<Allowance>): Allowance => ({
  rule: 'r',
  limits: [],
  guards: [],
  isOpenAt: () => true,
  ...costs,
});

/** Performs key uses as `useKey` does, over a store that delays and loses responses. */
class Uses {
  /** The contents signed so far. */
  readonly signed: string[] = [];
  /** Errors from reservations that could not be released. */
  readonly errors: string[] = [];
  /** How long the workload is blocked for its earlier refusals. */
  penaltyMs: number | undefined;
  readonly #store: StateStore;
  readonly #enforcer: Enforcer;
  readonly #answers: ResponseCache;

  constructor(awkwardness?: Awkwardness, store = new StateStore(':memory:')) {
    this.#store = store;
    const state = awkward(new SqliteWriter(this.#store), awkwardness);
    this.#enforcer = new Enforcer({
      ...withoutLimits(this.#store),
      limits: new MemoryLimits({ state, startedMs: 0 }),
      state,
      refusals: { refused: () => undefined, penalty: () => this.penaltyMs },
      now: () => 1,
      onError: (message) => this.errors.push(message),
    });
    this.#answers = new ResponseCache({
      requests: {
        store: awkward(asPort(new RequestRows(this.#store))),
        writer: state,
        logged: { find: () => undefined, entry: async () => undefined },
        secret: { value: undefined },
      },
      now: () => 1,
      refuse: async (_caller, _call, _method, failure) => failure,
    });
  }

  /** @param id the request id, or empty for none */
  sign(
    allowance: Allowance,
    { content = 'a', id = Buffer.alloc(0), performed = 'yes' as Performed | 'the broker dies' } = {},
  ): Promise<object> {
    const caller = callerOf();
    const call = callFor();
    const digest = (): Buffer => digestNow('sha256', content, 'buffer');
    const asked = {
      id,
      method: 'KeyUse.Sign',
      isSecret: false,
      digests: () => ({ digest: digest().toString('base64url') }),
    };
    return this.#answers.once(caller, call, asked, async () => {
      const { request } = call;
      const consumed = await this.#enforcer.take({
        decision: { effect: 'allow', rule: 'r', policyHash: '', alternatives: [allowance] },
        identity: caller.identity,
        key: 'app/k',
        bytes: 1,
        isEmergency: false,
        approvalRequirement: () => {
          throw new Error('nobody has to agree');
        },
        request,
      });
      try {
        await consumed.reserve(digest, 'one');
      } catch (error) {
        await consumed.settle('no');
        throw error;
      }
      if (performed === 'the broker dies') throw new Error(performed);
      if (performed !== 'no') this.signed.push(content);
      await consumed.settle(performed);
      // Settling a second time must release nothing.
      await consumed.settle('no');
      if (request !== undefined && performed !== 'no') {
        request.used(consumed.record, [], 0);
        request.released = { bytes: 0, handOut: async () => undefined };
      }
      return { content };
    });
  }

  /** A restarted broker with the same durable state. Its windows are empty, because no use was audited. */
  restarted(): Uses {
    return new Uses(undefined, this.#store);
  }

  close(): void {
    this.#answers.close();
    this.#store.close();
  }
}

let uses: Uses;
const opened: Uses[] = [];
const open = (awkwardness?: Awkwardness): Uses => {
  uses = new Uses(awkwardness);
  opened.push(uses);
  return uses;
};
afterEach(() => {
  for (const each of opened.splice(0)) each.close();
});

const reasonsOf = async (running: readonly Promise<object>[]): Promise<readonly string[]> =>
  (await Promise.allSettled(running))
    .map((outcome) => (outcome.status === 'fulfilled' ? 'signed' : String(outcome.reason.reason)))
    .sort();
const both = (allowance: Allowance, ...options: readonly Parameters<Uses['sign']>[1][]) =>
  reasonsOf(options.map((option) => uses.sign(allowance, option)));

describe('Enforcer with delayed and reordered store responses', () => {
  it.each([
    ['a lifetime budget', [FOR_LIFE]],
    ['a rate limit', [HOURLY]],
    ['a rate limit and a lifetime budget', [HOURLY, FOR_LIFE]],
  ])('only one of two concurrent signing requests gets the last unit of %s', async (_, limits) => {
    for (let round = 0; round < 10; round++) {
      open();
      expect(await both(rule({ limits }), {}, {})).toEqual(['RATE_LIMITED', 'signed']);
    }
  });

  it.each([ONCE, RISING])(
    'signs only one of two different concurrent messages that carry the same value for a $kind replay guard',
    async (guard) => {
      for (let round = 0; round < 10; round++) {
        open();
        const outcomes = await both(rule({ guards: [guard] }), { content: 'a' }, { content: 'b' });
        expect(outcomes).toEqual(['POLICY_DENIED', 'signed']);
        expect(uses.signed).toHaveLength(1);
      }
    },
  );

  it('counts concurrent duplicates of a request as one use', async () => {
    open();
    const id = randomBytes(16);
    const costs = rule({ limits: [HOURLY, FOR_LIFE], guards: [ONCE] });
    expect(await both(costs, { id }, { id })).toEqual(['signed', 'signed']);
    expect(uses.signed).toHaveLength(1);
  });

  it('refunds the limits and guard values of a request that the token did not perform, exactly once', async () => {
    open();
    const costs = rule({ limits: [HOURLY, FOR_LIFE], guards: [ONCE] });
    for (const id of [Buffer.alloc(0), randomBytes(16)]) await uses.sign(costs, { id, performed: 'no' });
    expect(await both(costs, { content: 'b' }, { content: 'c' })).toEqual(['RATE_LIMITED', 'signed']);
  });

  it.each([
    ['a lifetime budget', FOR_LIFE],
    ['a rate limit', HOURLY],
  ])(
    'a request that the token did not perform is refunded to %s, while an earlier successful request stays counted',
    async (_, one) => {
      open();
      const costs = rule({ limits: [{ ...one, max: 2 }] });
      await uses.sign(costs);
      await uses.sign(costs, { performed: 'no' });
      expect(await both(costs, {}, {})).toEqual(['RATE_LIMITED', 'signed']);
    },
  );
});

/** Loses the first response to a call of this kind. */
function losing(kind: (method: string, parameters: readonly unknown[]) => boolean): Awkwardness {
  let isLost = false;
  return {
    isLost: (method, parameters) => {
      if (isLost || !kind(method, parameters)) return false;
      isLost = true;
      return true;
    },
  };
}
const claims =
  (kind: Claim['kind']) =>
  (method: string, [taken]: readonly unknown[]): boolean =>
    method === 'reserve' && (taken as readonly Claim[]).some((claim) => claim.kind === kind);

describe('Enforcer with lost store responses', () => {
  const limits = [HOURLY, FOR_LIFE];

  it.each([
    ['a budget', claims('budget')],
    ['a replay guard value', claims('unique')],
  ])(
    'if the database reserves %s but its reply is lost, a retry signs once and counts against the rate limit',
    async (_, kind) => {
      open(losing(kind));
      const id = randomBytes(16);
      const costs = rule({ limits, guards: [ONCE] });
      expect(await failureOf(uses.sign(costs, { id }))).toMatchObject({ reason: 'BUSY' });
      expect(uses.signed).toEqual([]);
      await uses.sign(costs, { id });
      const other = uses.sign(rule({ limits: [HOURLY] }), { content: 'b' });
      expect(await failureOf(other)).toMatchObject({ reason: 'RATE_LIMITED' });
      expect(uses.signed).toEqual(['a']);
    },
  );

  it('a retry does not bypass the rate limit if a store failure prevented refunding the failed first attempt', async () => {
    open({ isAway: (method) => method === 'write' });
    const id = randomBytes(16);
    await uses.sign(rule({ limits }), { id, performed: 'no' });
    expect(uses.errors).toEqual(['a reservation could not be released and stays used']);
    await uses.sign(rule({ limits: [HOURLY] }), { content: 'b' });
    expect(await failureOf(uses.sign(rule({ limits }), { id }))).toMatchObject({ reason: 'RATE_LIMITED' });
    expect(uses.signed).toEqual(['b']);
  });

  it('a retry after a crash is charged against rate limit windows again', async () => {
    open();
    const id = randomBytes(16);
    const costs = rule({ limits });
    await expect(uses.sign(costs, { id, performed: 'the broker dies' })).rejects.toThrow('dies');
    const later = uses.restarted();
    await later.sign(rule({ limits: [HOURLY] }), { content: 'b' });
    expect(await failureOf(later.sign(costs, { id }))).toMatchObject({ reason: 'RATE_LIMITED' });
    expect(later.signed).toEqual(['b']);
    const alone = uses.restarted();
    await alone.sign(costs, { id });
    expect(await failureOf(alone.sign(rule({ limits: [HOURLY] })))).toMatchObject({ reason: 'RATE_LIMITED' });
  });

  it('refuses a workload that is blocked for probing, also on a retry after a crash', async () => {
    open();
    const id = randomBytes(16);
    const costs = rule({ limits: [HOURLY, { ...FOR_LIFE, max: 9 }] });
    await expect(uses.sign(costs, { id, performed: 'the broker dies' })).rejects.toThrow('dies');
    const later = uses.restarted();
    later.penaltyMs = 2000;
    const blocked = { reason: 'RATE_LIMITED', metadata: { retry_after: '2s' } };
    expect(await failureOf(later.sign(costs, { content: 'b' }))).toMatchObject(blocked);
    expect(await failureOf(later.sign(costs, { id }))).toMatchObject(blocked);
    expect(later.signed).toEqual([]);
  });

  it('refunds the rate limit and budget of a failed request that has no request id', async () => {
    open(losing(claims('unique')));
    const costs = rule({ limits, guards: [ONCE] });
    expect(await failureOf(uses.sign(costs))).toMatchObject({ reason: 'BUSY' });
    await uses.sign(costs);
    expect(uses.signed).toEqual(['a']);
  });
});

describe('the choice among approval rules', () => {
  const refusalUnder = async (...quorums: Partial<Quorum>[]) => {
    const fixture = await ApprovalFixture.start();
    const enforcer = new Enforcer({ ...withoutLimits(fixture.db), approvals: fixture.service });
    const alternatives = quorums.map((quorum) => rule(approvalRequirement(undefined, {}, quorum).allowance));
    const decision = { effect: 'allow', rule: 'r', policyHash: '', alternatives } as const;
    const taken = enforcer.take({
      decision,
      identity: callerOf().identity,
      key: 'app/k',
      bytes: 1,
      isEmergency: false,
      approvalRequirement,
    });
    return (await failureOf(Promise.resolve(taken)).finally(() => fixture.close())).message;
  };

  it('requests approval under the next rule if the first ties approvals to an identity claim that the caller lacks', async () => {
    expect(await refusalUnder({ bind: ['environment'] }, { approvals: 3 })).toContain('0 of 3');
  });

  it('suggests `sign-files`, not emergency access, if a rule approves only file manifests and the request has none', async () => {
    expect(await refusalUnder({ covers: 'manifest' }, { emergency: true })).toContain('sign-files');
  });
});

describe('with several approval rules', () => {
  /** Each rule has an approval that would cover the request. `failure` is what taking the first one throws. */
  async function take(quorums: Record<string, object>, { manifest, failure } = {}) {
    const store = new StateStore(':memory:');
    const asked = [];
    const approvals = {
      isApproved: async () => true,
      take: async ({ allowance }) => {
        asked.push(allowance.rule);
        if (failure !== undefined && asked.length === 1) throw failure;
        return { id: 'a', use: 1, record: 'a' };
      },
    };
    const alternatives = Object.entries(quorums).map(([id, quorum]) =>
      rule({ rule: id, quorum: { emergency: false, ...quorum } }),
    );
    const taken = new Enforcer({ ...withoutLimits(store), approvals }).take({
      decision: { effect: 'allow', rule: '', policyHash: '', alternatives },
      identity: callerOf().identity,
      key: 'app/k',
      bytes: 1,
      isEmergency: false,
      approvalRequirement: () => ({ manifest }),
    });
    return (await Promise.resolve(taken).finally(() => store.close())).rule;
  }
  const list = { covers: 'manifest' };

  it('uses only a rule for lists if the request has one, and only the others if it has none', async () => {
    expect(await take({ grant: {}, list }, { manifest: {} })).toBe('list');
    expect(await take({ list, grant: {} })).toBe('grant');
    expect(await take({ grant: {}, list, glass: { emergency: true } }, { manifest: {} })).toBe('list');
  });

  it.each(['BUSY', 'STATE_UNAVAILABLE', 'AUDIT_UNAVAILABLE'])(
    'tries no second rule after %s, because the first approval may be spent',
    async (reason) => {
      const failure = new Failure(reason, 'no answer');
      await expect(take({ first: {}, second: {} }, { failure })).rejects.toBe(failure);
    },
  );

  it('uses the approval of a later rule if the first has none', async () => {
    const failure = new Failure('APPROVAL_REQUIRED', 'not yet');
    expect(await take({ first: {}, second: {} }, { failure })).toBe('second');
  });
});

describe('a retry under an approval rule', () => {
  function retry(record: object, approvals: object) {
    const store = new StateStore(':memory:');
    const request = {
      earlier: { record, isCounted: true },
      lookUp: async () => undefined,
      reusableAllowance: ([first]) => first,
      complete: vi.fn(),
    };
    const taken = new Enforcer({ ...withoutLimits(store), approvals }).take({
      decision: { effect: 'allow', rule: 'r', policyHash: '', alternatives: [rule({ quorum: {} })] },
      identity: callerOf().identity,
      key: 'app/k',
      bytes: 1,
      isEmergency: false,
      approvalRequirement: () => ({}),
      request,
    });
    return { request, taken: Promise.resolve(taken).finally(() => store.close()) };
  }

  it.each([
    ['APPROVAL_REQUIRED', { signed_under: 'a' }],
    ['BUSY', {}],
  ])('is refused if its approval cannot be verified again: %s', async (reason, metadata) => {
    const revalidateUse = () => Promise.reject(new Failure(reason, 'no'));
    const failure = await failureOf(retry({ approval: { id: 'a' } }, { revalidateUse }).taken);
    expect([failure.reason, failure.metadata]).toEqual([reason, metadata]);
  });

  it('takes and remembers the approval that its first try did not reach', async () => {
    const approval = { id: 'a', use: 1, record: 'cited' };
    const { request, taken } = retry({ rule: 'r' }, { take: async () => approval });
    expect((await taken).approval).toBe(approval);
    expect(request.complete).toHaveBeenCalledWith({ rule: 'r', approval });
  });
});
