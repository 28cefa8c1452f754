// @module-tag heavy

import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { type Awkwardness, awkward } from '../../test/fakes/cluster/awkward-store.ts';
import { AuditError } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import { SqliteWriter, type Write } from '../state/tables/writes.ts';
import type { ApprovalService } from './approval-service.ts';
import type { ApprovalRequirement, ApprovalUse } from './request/approval-requirement.ts';

let fixture: ApprovalFixture;
let others: ApprovalService[];
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
  others = [];
});
afterEach(async () => {
  for (const other of others) await other.close();
  await fixture.close();
});

async function approvedFor(asked = approvalRequirement()): Promise<string> {
  const id = await fixture.ask(asked);
  await fixture.approve(id, 0, 1);
  return id;
}
let isServing = false;
/** Restarts the service with these faults injected into its store. */
async function reach(awkwardness: Awkwardness): Promise<void> {
  fixture.reach = (store) => awkward(store, awkwardness);
  isServing = false;
  await fixture.restart();
  isServing = true;
}
/** Runs `event` once, just before or just after the store executes `wanted`. Notifications are disabled. */
const during = (wanted: string, isWantedDone: boolean, event: () => Promise<unknown>): Awkwardness => {
  let isOver = false;
  return {
    turns: () => 0,
    // Notification delivery would query the same rows.
    isAway: (method) => method === 'notices',
    meanwhile: async (method, isDone) => {
      if (!isServing || isOver || method !== wanted || isDone !== isWantedDone) return;
      isOver = true;
      await event();
    },
  };
};
const MOMENTS = [
  ['before the store executes the call', false],
  ['before the store responds', true],
] as const;

describe('concurrent use of an approval with a slow database', () => {
  it('allows one use of a single-use approval across two brokers', async () => {
    await reach({});
    for (let round = 0; round < 10; round++) {
      const asked = approvalRequirement(`pay ${round}`);
      const id = await approvedFor(asked);
      const other = await fixture.another();
      others.push(other);
      const takings = [fixture.service, other, fixture.service, other].map((service) => service.take(asked));
      const given = (await Promise.allSettled(takings)).filter(({ status }) => status === 'fulfilled');
      expect(given).toHaveLength(1);
      expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 1 });
    }
  });

  it('assigns distinct use numbers up to the budget of a standing grant', async () => {
    const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 5 });
    await approvedFor(grant);
    await reach({});
    const other = await fixture.another();
    others.push(other);
    const takings = Array.from({ length: 12 }, (_, i) => (i % 2 ? other : fixture.service).take(grant));
    const given = (await Promise.allSettled(takings)).flatMap((one) =>
      one.status === 'fulfilled' ? [one.value.use] : [],
    );
    expect(given.toSorted()).toEqual([1, 2, 3, 4, 5]);
  });

  it("spends one of an approval's uses even if the database's response is lost and the request fails", async () => {
    const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 2 });
    const id = await approvedFor(grant);
    let isLost = true;
    await reach({ turns: () => 0, isLost: (method) => method === 'takeUses' && isLost });
    expect(await failureOf(fixture.service.take(grant))).toMatchObject({ reason: 'BUSY', performed: 'no' });
    isLost = false;
    expect((await fixture.service.take(grant)).use).toBe(2);
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 2 });
  });
});

describe('counting the remaining uses of an approval under races', () => {
  const grant = (uses: number, more: Partial<ApprovalRequirement> = {}) =>
    approvalRequirement(undefined, more, { covers: 'rule', uses });

  it("a use that one request hands back remains available, even if another request takes the approval's last use at the same time", async () => {
    const id = await approvedFor(grant(2));
    const first = await fixture.service.take(grant(2));
    const isAnswered = Promise.withResolvers<void>();
    const isBack = first.release(async (writes) => {
      await new SqliteWriter(fixture.db).write(writes);
      await isAnswered.promise;
    });
    expect((await fixture.service.take(grant(2))).use).toBe(2);
    expect(await fixture.seen(id)).toMatchObject({ state: 'approved', used: 1 });
    expect((await fixture.service.take(grant(2))).use).toBe(1);
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 2 });
    isAnswered.resolve();
    await isBack;
    expect(await fixture.ask(grant(2))).not.toBe(id);
  });

  it("a use that is returned to a grant stays available even if another request takes the grant's last use at the same time", async () => {
    const id = await approvedFor(grant(400));
    let back: ApprovalUse | undefined;
    await reach({
      turns: () => 0,
      meanwhile: async (method, isDone) => {
        if (isDone || method === 'notices') return;
        const use = back;
        back = undefined;
        await use?.release();
      },
    });
    const [first] = await Promise.all(Array.from({ length: 399 }, () => fixture.service.take(grant(400))));
    back = first;
    expect((await fixture.service.take(grant(400))).use).toBe(400);
    expect(await fixture.seen(id)).toMatchObject({ state: 'approved', used: 399 });
    expect((await fixture.service.take(grant(400))).use).toBe(1);
  });

  it("loses none of an approval's uses when two requests run concurrently or a request fails before its use is stored", async () => {
    await approvedFor(grant(400));
    const other = await fixture.another();
    others.push(other);
    // The batch size is two, so one reserved use remains.
    expect((await fixture.service.take(grant(400))).use).toBe(1);
    expect((await other.take(grant(400))).use).toBe(3);
    const refusing = (): never => {
      throw new Failure('REQUEST_INVALID', 'no room for it');
    };
    await failureOf(fixture.service.take(grant(400, { alongside: refusing })));
    const recorded = grant(400, { alongside: () => [] });
    const both = await Promise.all([fixture.service.take(recorded), fixture.service.take(recorded)]);
    expect(both.map(({ use }) => use)).toEqual([2, 5]);
  });
});

describe('an approval use that the database committed but did not acknowledge', () => {
  const reject = (id: string) => fixture.service.reject(id, 'not our account', fixture.people[2].voter);
  /** Calls `take` with the writes that link the use to a request. The store commits, but its response is lost. */
  async function lostUse(writes: readonly Write[]) {
    await approvedFor();
    await reach({ turns: () => 0, isLost: (method) => method === 'takeUses' });
    const cited: Parameters<NonNullable<ApprovalRequirement['alongside']>>[] = [];
    const alongside: ApprovalRequirement['alongside'] = (...one) => {
      cited.push(one);
      return writes;
    };
    await failureOf(fixture.service.take(approvalRequirement(undefined, { alongside })));
    const [id, use, record] = cited[0]!;
    return { id, use, record };
  }
  const WRITTEN: readonly Write[] = [{ kind: 'give-uses', approval: 'another', numbers: [] }];

  it("can no longer be cancelled by an approver's rejection once the client's retry has run", async () => {
    const taken = await lostUse(WRITTEN);
    const again = await fixture.service.revalidateUse(approvalRequirement(), taken);
    again.keep();
    expect((await failureOf(reject(taken.id))).message).toContain('already used');
    expect((await fixture.seen(taken.id)).state).toBe('used');
  });

  it("is cancelled by an approver's rejection that arrives before the client's retry runs", async () => {
    const taken = await lostUse(WRITTEN);
    const again = await fixture.service.revalidateUse(approvalRequirement(), taken);
    expect((await reject(taken.id)).state).toBe('rejected');
    expect(again.rejectionReason()).toMatchObject({ message: expect.stringContaining('not our account') });
  });

  it('counts as consumed if the client cannot retry it because no idempotency record was stored', async () => {
    const { id } = await lostUse([]);
    expect((await failureOf(reject(id))).message).toContain('already used');
  });
});

describe('votes with a slow store', () => {
  it.each(MOMENTS)(
    'an approval request stays unapproved despite its final vote if it expires %s',
    async (_, isDone) => {
      const id = await fixture.ask();
      await fixture.approve(id, 0);
      const end = async () => {
        fixture.now += 16 * 60_000;
        await fixture.service.tick();
      };
      await reach(during('addVote', isDone, end));
      const vote = fixture.approve(id, 1);
      if (isDone) await vote;
      else expect((await failureOf(vote)).message).toContain('already expired');
      expect(await fixture.seen(id)).toMatchObject({ state: 'expired', used: 0 });
      expect(await fixture.service.isApproved(approvalRequirement())).toBe(false);
      expect(await fixture.ask()).not.toBe(id);
      await fixture.restart();
      expect([fixture.service.stopped, (await fixture.seen(id)).state]).toEqual([undefined, 'expired']);
    },
  );

  it('counts a vote that is in the audit log even if writing it to the state database fails', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0);
    let isAway = true;
    await reach({ turns: () => 0, isAway: (method) => method === 'countVote' && isAway });
    expect((await failureOf(fixture.approve(id, 1))).reason).toBe('BUSY');
    expect((await fixture.service.take(approvalRequirement())).id).toBe(id);
    isAway = false;
    await fixture.service.tick();
    // The approval notification is sent too.
    await vi.waitUntil(() => fixture.notices.some(({ kind }) => kind === 'approved'), {
      interval: 1,
      timeout: 30_000,
    });
  });
});

describe('races between checking and consuming an approval', () => {
  it.each(MOMENTS)(
    'expires the approval and requires a new one if its policy rule changes %s',
    async (_, isDone) => {
      const id = await approvedFor();
      await reach(
        during('takeUses', isDone, async () => {
          fixture.meanings.set('treasury-moves-funds', 'another');
          fixture.reload();
        }),
      );
      expect((await failureOf(fixture.service.take(approvalRequirement()))).reason).toBe('APPROVAL_REQUIRED');
      await fixture.service.tick();
      expect(await fixture.seen(id)).toMatchObject({ state: 'expired', used: 0 });
      fixture.meanings.set('treasury-moves-funds', 'as it was');
      fixture.reload();
      expect(await fixture.ask()).not.toBe(id);
    },
  );

  it.each(MOMENTS)('denies the use if the request is rejected %s', async (_, isDone) => {
    const id = await approvedFor();
    await reach(
      during('takeUses', isDone, async () => {
        await fixture.service.reject(id, 'not our account', fixture.people[2].voter);
      }),
    );
    expect((await failureOf(fixture.service.take(approvalRequirement()))).reason).toBe('APPROVAL_REQUIRED');
    expect(await fixture.seen(id)).toMatchObject({ state: 'rejected', used: 0 });
  });
});

it('an approval request that was audited but at first failed to reach the database can be approved, and used after a restart', async () => {
  let isAway = true;
  await reach({ turns: () => 0, isAway: (method) => method === 'open' && isAway });
  expect((await failureOf(fixture.service.take(approvalRequirement()))).reason).toBe('BUSY');
  const id = await fixture.ask();
  await fixture.service.tick();
  isAway = false;
  await fixture.service.tick();
  await fixture.approve(id, 0, 1);
  await fixture.restart();
  expect((await fixture.service.take(approvalRequirement())).id).toBe(id);
  expect(fixture.log.of('approval').map(({ operation }) => operation)).toEqual([
    'Approvals.Open',
    'Approvals.Approve',
    'Approvals.Approve',
  ]);
});

describe("an approver's rejection whose database write fails", () => {
  const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 400 });
  const reject = (id: string) => fixture.service.reject(id, 'not our account', fixture.people[2].voter);
  const rejections = () =>
    fixture.log.of('approval').filter(({ operation }) => operation === 'Approvals.Reject');

  it.each([
    ['never arrived', 'isAway'],
    ['lost its response', 'isLost'],
  ])(
    'blocks use of the approval until the write succeeds, and is then audited (the database call %s)',
    async (_, failing) => {
      const id = await approvedFor(grant);
      let isFailing = false;
      await reach({ turns: () => 0, [failing]: (method: string) => method === 'close' && isFailing });
      const use = await fixture.service.take(grant);
      isFailing = true;
      expect((await failureOf(reject(id))).reason).toBe('BUSY');
      expect(use.rejectionReason()).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
      expect((await failureOf(fixture.service.take(grant))).reason).toBe('APPROVAL_REQUIRED');
      await fixture.service.tick();
      expect(rejections()).toEqual([]);
      isFailing = false;
      await fixture.service.tick();
      expect(use.rejectionReason()).toMatchObject({ message: expect.stringContaining('not our account') });
      await fixture.service.tick();
      expect(rejections()).toMatchObject([{ detail: { approval: id, approver: 'carol' } }]);
      expect(await failureOf(fixture.service.take(grant))).toMatchObject({
        reason: 'RATE_LIMITED',
        message: expect.stringContaining('not our account'),
      });
    },
  );

  it('takes effect and is audited on a full disk, and is persisted later', async () => {
    const id = await approvedFor(grant);
    let isFull = false;
    const isAway = (method: string): boolean => {
      if (method === 'close' && isFull) throw Object.assign(new Error('disk is full'), { errcode: 13 });
      return false;
    };
    await reach({ turns: () => 0, isAway });
    isFull = true;
    expect(await failureOf(reject(id))).toMatchObject({
      performed: 'yes',
      message: expect.stringContaining('disk is full'),
    });
    await failureOf(fixture.service.take(grant));
    expect(rejections()).toHaveLength(1);
    isFull = false;
    await fixture.service.tick();
    expect([(await fixture.seen(id)).state, rejections().length]).toEqual(['rejected', 1]);
  });

  it('is audited exactly once despite a retry and an audit log outage', async () => {
    const id = await approvedFor(grant);
    let isLost = false;
    await reach({ turns: () => 0, isLost: (method) => method === 'close' && isLost });
    isLost = true;
    await failureOf(reject(id));
    isLost = false;
    fixture.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'no space left');
    expect((await failureOf(reject(id))).reason).toBe('AUDIT_UNAVAILABLE');
    await fixture.service.tick();
    fixture.log.rejection = () => undefined;
    for (let i = 0; i < 2; i++) await fixture.service.tick();
    expect(rejections()).toHaveLength(1);
    fixture.now += 30_000;
    expect(await fixture.ask(grant)).not.toBe(id);
  });
});

it.each(MOMENTS)("a retried key use fails if an approver's rejection arrives %s", async (_, isDone) => {
  const id = await approvedFor();
  await reach(
    during('find', isDone, () => fixture.service.reject(id, 'not our account', fixture.people[2].voter)),
  );
  const taken = await fixture.service.take(approvalRequirement());
  const failure = await failureOf(fixture.service.revalidateUse(approvalRequirement(), taken));
  expect(failure.message).toContain('not our account');
});

it.each(MOMENTS)(
  "stores an approver's vote only once if the same vote arrives again %s",
  async (_, isDone) => {
    const id = await fixture.ask();
    const [alice] = fixture.people;
    const signature = await alice.sign(await fixture.document(id));
    const vote = () => fixture.service.approve(id, alice.id, signature, alice.voter);
    await reach(during('votes', isDone, vote));
    expect((await failureOf(vote())).message).toContain('has already approved this request');
    expect((await fixture.seen(id)).votes).toHaveLength(1);
  },
);

describe('a caller waiting for approval', () => {
  const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 400 });
  const { signal } = new AbortController();

  it('keeps waiting while a rejection cannot be stored, and receives the rejection once it is', async () => {
    const id = await approvedFor(grant);
    let isAway = false;
    await reach({ turns: () => 0, isAway: (method) => method === 'close' && isAway });
    await fixture.service.take(grant);
    isAway = true;
    await failureOf(fixture.service.reject(id, 'not our account', fixture.people[2].voter));
    let isOver = false;
    const ended = failureOf(
      fixture.service.approved(id, signal).finally(() => {
        isOver = true;
      }),
    );
    await nextTurn();
    expect(isOver).toBe(false);
    isAway = false;
    await fixture.service.tick();
    expect((await ended).message).toContain('not our account');
  });

  it('does not spin in a retry loop if its request was approved but the rule now requires more votes', async () => {
    const id = await approvedFor(grant);
    await fixture.service.take(grant);
    const stricter = approvalRequirement(undefined, {}, { covers: 'rule', uses: 400, approvals: 3 });
    let isTurnOver = false;
    setImmediate(() => {
      isTurnOver = true;
    });
    for (let tries = 0; !isTurnOver; tries++) {
      expect(tries).toBeLessThan(100);
      expect((await failureOf(fixture.service.take(stricter))).metadata['approval']).toBe(id);
      await fixture.service.approved(id, signal);
    }
  });
});
