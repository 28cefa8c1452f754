import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { ApprovalFixture, failureOf, petition } from '../../test/fakes/approval-fixture.ts';
import { type Awkwardness, awkward } from '../../test/fakes/awkward-store.ts';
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

async function approvedFor(asked = petition()): Promise<string> {
  const id = await fixture.ask(asked);
  await fixture.approve(id, 0, 1);
  return id;
}
let isServing = false;
/** From now on the service reaches its store like this. */
async function reach(awkwardness: Awkwardness): Promise<void> {
  fixture.reach = (store) => awkward(store, awkwardness);
  isServing = false;
  await fixture.restart();
  isServing = true;
}
/** The first time that this is on its way to the store, or done and its answer on the way back. Nobody is told anything. */
const during = (wanted: string, isWantedDone: boolean, event: () => Promise<unknown>): Awkwardness => {
  let isOver = false;
  return {
    turns: () => 0,
    // Whoever delivers notices asks for the same rows.
    isAway: (method) => method === 'notices',
    meanwhile: async (method, isDone) => {
      if (!isServing || isOver || method !== wanted || isDone !== isWantedDone) return;
      isOver = true;
      await event();
    },
  };
};
const MOMENTS = [
  ['before the store has done it', false],
  ['before its answer comes', true],
] as const;

describe('two uses at once', () => {
  it('of one approval are one use, also at two brokers', async () => {
    await reach({});
    for (let round = 0; round < 10; round++) {
      const asked = petition(`pay ${round}`);
      const id = await approvedFor(asked);
      const other = await fixture.another();
      others.push(other);
      const takings = [fixture.service, other, fixture.service, other].map((service) => service.take(asked));
      const given = (await Promise.allSettled(takings)).filter(({ status }) => status === 'fulfilled');
      expect(given).toHaveLength(1);
      expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 1 });
    }
  });

  it('of a standing grant have numbers of their own, and are as many as there are', async () => {
    const grant = petition(undefined, {}, { covers: 'rule', uses: 5 });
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

  it('are two, the first of which nobody has, when its answer got lost', async () => {
    const grant = petition(undefined, {}, { covers: 'rule', uses: 2 });
    const id = await approvedFor(grant);
    let isLost = true;
    await reach({ turns: () => 0, isLost: (method) => method === 'takeUses' && isLost });
    expect(await failureOf(fixture.service.take(grant))).toMatchObject({ reason: 'BUSY', performed: 'no' });
    isLost = false;
    expect((await fixture.service.take(grant)).use).toBe(2);
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 2 });
  });
});

describe('uses of an approval are not lost', () => {
  const grant = (uses: number, more: Partial<ApprovalRequirement> = {}) =>
    petition(undefined, more, { covers: 'rule', uses });

  it('when one comes back while the last one is taken', async () => {
    const id = await approvedFor(grant(2));
    const first = await fixture.service.take(grant(2));
    const isAnswered = Promise.withResolvers<void>();
    const isBack = first.giveBack(async (writes) => {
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

  it('when one comes back while the last that was drawn is handed out', async () => {
    const id = await approvedFor(grant(400));
    let back: ApprovalUse | undefined;
    await reach({
      turns: () => 0,
      meanwhile: async (method, isDone) => {
        if (isDone || method === 'notices') return;
        const use = back;
        back = undefined;
        await use?.giveBack();
      },
    });
    const [first] = await Promise.all(Array.from({ length: 399 }, () => fixture.service.take(grant(400))));
    back = first;
    expect((await fixture.service.take(grant(400))).use).toBe(400);
    expect(await fixture.seen(id)).toMatchObject({ state: 'approved', used: 399 });
    expect((await fixture.service.take(grant(400))).use).toBe(1);
  });

  it('when somebody else was faster, or who asks has no use for one', async () => {
    await approvedFor(grant(400));
    const other = await fixture.another();
    others.push(other);
    // Two are drawn at once, and one of them is left.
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

describe('a use whose answer got lost', () => {
  const reject = (id: string) => fixture.service.reject(id, 'not our account', fixture.people[2].voter);
  /** `take` with what tells which request has it; the store has done it, and nobody heard of it. */
  async function lostUse(writes: readonly Write[]) {
    await approvedFor();
    await reach({ turns: () => 0, isLost: (method) => method === 'takeUses' });
    const cited: Parameters<NonNullable<ApprovalRequirement['alongside']>>[] = [];
    const alongside: ApprovalRequirement['alongside'] = (...one) => {
      cited.push(one);
      return writes;
    };
    await failureOf(fixture.service.take(petition(undefined, { alongside })));
    const [id, use, record] = cited[0]!;
    return { id, use, record };
  }
  const WRITTEN: readonly Write[] = [{ kind: 'give-uses', approval: 'another', numbers: [] }];

  it('can be rejected until the request made again has run', async () => {
    const taken = await lostUse(WRITTEN);
    const again = await fixture.service.revalidateUse(petition(), taken);
    again.keep();
    expect((await failureOf(reject(taken.id))).message).toContain('already used');
    expect((await fixture.seen(taken.id)).state).toBe('used');
  });

  it('is rejected before that, and then the request made again does not run', async () => {
    const taken = await lostUse(WRITTEN);
    const again = await fixture.service.revalidateUse(petition(), taken);
    expect((await reject(taken.id)).state).toBe('rejected');
    expect(again.objection()).toMatchObject({ message: expect.stringContaining('not our account') });
  });

  it('is used where nothing says who has it', async () => {
    const { id } = await lostUse([]);
    expect((await failureOf(reject(id))).message).toContain('already used');
  });
});

describe('a vote and the end of the time at once', () => {
  it.each(MOMENTS)('make nothing possible: it ends %s', async (_, isDone) => {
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
    expect(await fixture.service.isApproved(petition())).toBe(false);
    expect(await fixture.ask()).not.toBe(id);
    await fixture.restart();
    expect([fixture.service.stopped, (await fixture.seen(id)).state]).toEqual([undefined, 'expired']);
  });

  it('count the vote whose entry is durable, whatever the store answered', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0);
    let isAway = true;
    await reach({ turns: () => 0, isAway: (method) => method === 'countVote' && isAway });
    expect((await failureOf(fixture.approve(id, 1))).reason).toBe('BUSY');
    expect((await fixture.service.take(petition())).id).toBe(id);
    isAway = false;
    await fixture.service.tick();
    // Who is to know that it was approved is told as well.
    await vi.waitUntil(() => fixture.notices.some(({ kind }) => kind === 'approved'), {
      interval: 1,
      timeout: 30_000,
    });
  });
});

describe('between the check of a use and its taking', () => {
  it.each(MOMENTS)('another policy comes into force %s: it is not given', async (_, isDone) => {
    const id = await approvedFor();
    await reach(
      during('takeUses', isDone, async () => {
        fixture.meanings.set('treasury-moves-funds', 'another');
        fixture.reload();
      }),
    );
    expect((await failureOf(fixture.service.take(petition()))).reason).toBe('APPROVAL_REQUIRED');
    await fixture.service.tick();
    expect(await fixture.seen(id)).toMatchObject({ state: 'expired', used: 0 });
    fixture.meanings.set('treasury-moves-funds', 'as it was');
    fixture.reload();
    expect(await fixture.ask()).not.toBe(id);
  });

  it.each(MOMENTS)('somebody rejects it %s: it is not given', async (_, isDone) => {
    const id = await approvedFor();
    await reach(
      during('takeUses', isDone, async () => {
        await fixture.service.reject(id, 'not our account', fixture.people[2].voter);
      }),
    );
    expect((await failureOf(fixture.service.take(petition()))).reason).toBe('APPROVAL_REQUIRED');
    expect(await fixture.seen(id)).toMatchObject({ state: 'rejected', used: 0 });
  });
});

it('an approval that is on record is open, whatever the store answered, also after a restart', async () => {
  let isAway = true;
  await reach({ turns: () => 0, isAway: (method) => method === 'open' && isAway });
  expect((await failureOf(fixture.service.take(petition()))).reason).toBe('BUSY');
  const id = await fixture.ask();
  await fixture.service.tick();
  isAway = false;
  await fixture.service.tick();
  await fixture.approve(id, 0, 1);
  await fixture.restart();
  expect((await fixture.service.take(petition())).id).toBe(id);
  expect(fixture.log.of('approval').map(({ operation }) => operation)).toEqual([
    'Approvals.Open',
    'Approvals.Approve',
    'Approvals.Approve',
  ]);
});

describe('an approval that somebody has perhaps rejected', () => {
  const grant = petition(undefined, {}, { covers: 'rule', uses: 400 });
  const reject = (id: string) => fixture.service.reject(id, 'not our account', fixture.people[2].voter);
  const rejections = () =>
    fixture.log.of('approval').filter(({ operation }) => operation === 'Approvals.Reject');

  it.each([
    ['did not arrive', 'isAway'],
    ['was done', 'isLost'],
  ])(
    'is good for nothing until that is known, and is rejected on record: the call %s',
    async (_, failing) => {
      const id = await approvedFor(grant);
      let isFailing = false;
      await reach({ turns: () => 0, [failing]: (method: string) => method === 'close' && isFailing });
      const use = await fixture.service.take(grant);
      isFailing = true;
      expect((await failureOf(reject(id))).reason).toBe('BUSY');
      expect(use.objection()).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
      expect((await failureOf(fixture.service.take(grant))).reason).toBe('APPROVAL_REQUIRED');
      await fixture.service.tick();
      expect(rejections()).toEqual([]);
      isFailing = false;
      await fixture.service.tick();
      expect(use.objection()).toMatchObject({ message: expect.stringContaining('not our account') });
      await fixture.service.tick();
      expect(rejections()).toMatchObject([{ detail: { approval: id, approver: 'carol' } }]);
      expect(await failureOf(fixture.service.take(grant))).toMatchObject({
        reason: 'RATE_LIMITED',
        message: expect.stringContaining('not our account'),
      });
    },
  );

  it('is rejected at once and on record when the disk is full, and stored when there is room', async () => {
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

  it('is rejected on record once, also when that is tried again, and when the log was away', async () => {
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

it.each(MOMENTS)('a request made again finds a rejection that comes %s', async (_, isDone) => {
  const id = await approvedFor();
  await reach(
    during('find', isDone, () => fixture.service.reject(id, 'not our account', fixture.people[2].voter)),
  );
  const taken = await fixture.service.take(petition());
  const failure = await failureOf(fixture.service.revalidateUse(petition(), taken));
  expect(failure.message).toContain('not our account');
});

it.each(MOMENTS)('who votes twice at once has one vote on record: the other comes %s', async (_, isDone) => {
  const id = await fixture.ask();
  const [alice] = fixture.people;
  const signature = await alice.sign(await fixture.document(id));
  const vote = () => fixture.service.approve(id, alice.id, signature, alice.voter);
  await reach(during('votes', isDone, vote));
  expect((await failureOf(vote())).message).toContain('has already approved this request');
  expect((await fixture.seen(id)).votes).toHaveLength(1);
});

describe('whoever waits for an approval', () => {
  const grant = petition(undefined, {}, { covers: 'rule', uses: 400 });
  const { signal } = new AbortController();

  it('that perhaps was rejected waits until that is known', async () => {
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

  it('and is refused again each time keeps nobody else from running', async () => {
    const id = await approvedFor(grant);
    await fixture.service.take(grant);
    const stricter = petition(undefined, {}, { covers: 'rule', uses: 400, approvals: 3 });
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
