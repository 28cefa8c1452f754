// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  QUORUM,
  SETTLE,
} from '../../test/fakes/approvals/approval-fixture.ts';
import type { ApprovalRequirement, ApprovalUse } from './request/approval-requirement.ts';

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

it('finds a partly approved request with other content until it expires', async () => {
  const found = () => fixture.service.openWithAnyContent(approvalRequirement('other words'));
  expect(await found()).toEqual([]);
  await fixture.approve(await fixture.ask(), 0);
  expect(await found()).toEqual([approvalRequirement()]);
  expect(await fixture.service.openWithAnyContent(approvalRequirement('', { key: 'other' }))).toEqual([]);
  fixture.now += QUORUM.withinMs;
  expect(await found()).toEqual([]);
});

describe('isApproved', () => {
  const agreed = (asked = approvalRequirement()): Promise<boolean> => fixture.service.isApproved(asked);

  it('reports a request as approved only if it is unchanged, unexpired and has a quorum of votes from approvers who are still enrolled', async () => {
    expect(await agreed()).toBe(false);
    const id = await fixture.ask();
    await fixture.approve(id, 0);
    expect(await agreed()).toBe(false);
    await fixture.approve(id, 1);
    expect(await agreed()).toBe(true);
    await fixture.restart();
    expect(await agreed()).toBe(true);
    expect(await agreed(approvalRequirement('other'))).toBe(false);
    expect(await agreed(approvalRequirement(undefined, {}, { approvals: 3 }))).toBe(false);
    const [alice] = fixture.people;
    fixture.approvers.delete(alice.id);
    expect(await agreed()).toBe(false);
    fixture.approvers.set(alice.id, alice.approver);
    expect(await agreed()).toBe(true);
    fixture.now += QUORUM.withinMs;
    expect(await agreed()).toBe(false);
  });

  it('returns false instead of throwing for a request that cannot be approved', async () => {
    const blind = { kind: 'not-shown', sha256: 'a'.repeat(43), bytes: 32 } as const;
    expect(await agreed(approvalRequirement(undefined, { content: blind }))).toBe(false);
    expect(
      await agreed(approvalRequirement(undefined, { content: { ...blind, sha256: '' } }, { blind: true })),
    ).toBe(false);
    expect(await agreed(approvalRequirement(undefined, {}, { approvals: 0 }))).toBe(false);
    expect(await agreed({ ...approvalRequirement(), allowance: { rule: 'treasury-moves-funds' } })).toBe(
      false,
    );
    fixture.meanings.clear();
    fixture.reload();
    expect(await agreed()).toBe(false);
  });
});

describe('races between checking and reserving an approval', () => {
  /** Runs `take` up to the reservation, which happens in the next turn of the event loop. */
  const almost = async (): Promise<{ readonly use: Promise<unknown> }> => {
    const use = fixture.service.take(approvalRequirement());
    use.catch(() => undefined);
    for (let i = 0; i < 10; i++) await new Promise(process.nextTick);
    return { use };
  };

  it.each([
    ['the approval expires', () => (fixture.now += QUORUM.withinMs)],
    [
      'the rule changes',
      () => {
        fixture.meanings.set('treasury-moves-funds', 'changed');
        fixture.reload();
      },
    ],
    ['an approver is removed', () => fixture.approvers.delete('alice')],
    ['an approver is frozen', () => fixture.frozen.add(fixture.people[0].spiffeId)],
    ['the approval is rejected', () => fixture.service.reject(id, 'no', fixture.people[2].voter)],
  ] as const)('rejects the request without consuming the approval when %s', async (_what, happens) => {
    id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    const { use } = await almost();
    void happens();
    expect(await failureOf(use)).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    expect((await fixture.seen(id)).used).toBe(0);
  });
  let id = '';

  it('lets the request use the approval when nothing changes after the check', async () => {
    await fixture.approve(await fixture.ask(), 0, 1);
    await (await almost()).use;
  });
});

describe('approval expiry', () => {
  it('an approval request expires at its deadline even if it has already been approved', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    fixture.now += QUORUM.withinMs;
    expect(await fixture.ask()).not.toBe(id);
    expect((await fixture.seen(id)).state).toBe('expired');
  });

  it("expires an approval early by the clock uncertainty, and returns BUSY if the uncertainty exceeds the policy's limit", async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    fixture.uncertaintyMs = 5001;
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject({ reason: 'BUSY' });
    fixture.uncertaintyMs = Number.POSITIVE_INFINITY;
    await fixture.service.tick();
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject({ reason: 'BUSY' });
    fixture.uncertaintyMs = 4000;
    fixture.now += QUORUM.withinMs - 4000;
    expect(await fixture.ask()).not.toBe(id);
  });

  it("requires a new approval if the clock moves back to before the existing approval's validity period", async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    fixture.now -= 60_000;
    expect(await fixture.ask()).not.toBe(id);
  });

  it('keeps an approval open during unseen time', async () => {
    const id = await fixture.ask();
    fixture.unseenMs = 10 * QUORUM.withinMs;
    fixture.now += fixture.unseenMs;
    await fixture.service.tick();
    fixture.now -= fixture.unseenMs;
    fixture.unseenMs = 0;
    expect(await fixture.ask()).toBe(id);
  });

  it('sends one reminder before expiry and a notification at expiry', async () => {
    const id = await fixture.ask();
    await fixture.service.tick();
    fixture.now += QUORUM.withinMs * 0.9;
    await fixture.service.tick();
    // Pending notifications are deduplicated, so a second reminder would only appear after this one is delivered.
    await vi.waitUntil(() => fixture.notices.length >= 2, { interval: 1, timeout: 30_000 });
    await fixture.service.tick();
    fixture.now += QUORUM.withinMs * 0.1;
    await fixture.service.tick();
    await vi.waitUntil(() => fixture.notices.length >= 3, { interval: 1, timeout: 30_000 });
    expect(fixture.notices.map(({ kind, approval }) => [kind, approval])).toEqual([
      ['opened', id],
      ['reminder', id],
      ['expired', id],
    ]);
  });
});

describe('approval budgets', () => {
  const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 10 });
  const race = async (count: number): Promise<ApprovalUse[]> => {
    const all = await Promise.allSettled(
      Array.from({ length: count }, (_, i) =>
        fixture.service.take(approvalRequirement(`pay ${i}`, {}, { covers: 'rule', uses: 10 })),
      ),
    );
    return all.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  };

  it('a standing grant covers any content and allows exactly its budget among 50 concurrent uses', async () => {
    const id = await fixture.ask(grant);
    expect(await fixture.document(id)).toContain('"content":{"kind":"any"}');
    await fixture.approve(id, 0, 1);
    const uses = await race(50);
    expect(uses).toHaveLength(10);
    expect(new Set(uses.map(({ record }) => (record as { use: number }).use)).size).toBe(10);
  });

  it('a single-use approval allows one of 50 concurrent uses', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    const all = await Promise.allSettled(
      Array.from({ length: 50 }, () => fixture.service.take(approvalRequirement())),
    );
    expect(all.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
  });

  it('reserves the uses of a large multi-use approval in batches, and releases the unused ones on clean shutdown', async () => {
    const large = approvalRequirement(undefined, {}, { covers: 'rule', uses: 1000 });
    const id = await fixture.ask(large);
    await fixture.approve(id, 0, 1);
    const numbers = new Set<number>();
    const use = async (): Promise<ApprovalUse> => {
      const taken = await fixture.service.take(large);
      const { use: number } = taken.record as { use: number };
      expect(numbers.has(number)).toBe(false);
      numbers.add(number);
      return taken;
    };
    for (let i = 0; i < 12; i++) await use();
    expect((await fixture.seen(id)).used).toBe(12);
    // A clean restart loses no uses. A crash loses the rest of the reserved batch.
    await fixture.restart();
    expect((await fixture.seen(id)).used).toBe(12);
    await use();
    fixture.crash();
    await fixture.open();
    expect((await fixture.seen(id)).used).toBe(17);
    await (await use()).release();
    expect((await fixture.seen(id)).used).toBe(17);
    numbers.clear();
    const rest = await Promise.allSettled(Array.from({ length: 1100 }, () => fixture.service.take(large)));
    const given = rest.filter(({ status }) => status === 'fulfilled');
    expect(given).toHaveLength(983);
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 1000 });
    await (given[0] as PromiseFulfilledResult<ApprovalUse>).value.release();
    await fixture.service.take(large);
    expect(await fixture.ask(large)).not.toBe(id);
  });

  it('after a crash, closes a multi-use approval whose remaining uses were all reserved, and allows a new request', async () => {
    const large = approvalRequirement(undefined, {}, { covers: 'rule', uses: 400 });
    const id = await fixture.ask(large);
    await fixture.approve(id, 0, 1);
    for (let i = 0; i < 399; i++) await fixture.service.take(large);
    fixture.crash();
    await fixture.open();
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 400 });
    const waiting = fixture.service.approved(id, new AbortController().signal);
    expect((await failureOf(waiting)).message).toContain('used');
    expect(await fixture.ask(large)).not.toBe(id);
  });

  it('closes an exhausted multi-use approval on the next request if the database still lists it as approved', async () => {
    const id = await fixture.ask(grant);
    await fixture.approve(id, 0, 1);
    fixture.db.sql('UPDATE approval SET used = 10, taken = 10').run();
    // The first caller gets the error, and waiters do not hang.
    expect((await failureOf(fixture.service.take(grant))).message).toContain('no uses left');
    const waiting = fixture.service.approved(id, new AbortController().signal);
    expect((await failureOf(waiting)).message).toContain('used');
    expect((await fixture.seen(id)).state).toBe('used');
    expect(await fixture.ask(grant)).not.toBe(id);
  });

  it.each([
    ['use count', 'used = 0'],
    ['use number counter', 'taken = 0'],
  ])(
    'expires a multi-use approval whose %s is rolled back in the database while the broker runs',
    async (_what, change) => {
      const id = await fixture.ask(grant);
      await fixture.approve(id, 0, 1);
      const uses = await race(3);
      await uses[0]!.release();
      expect(await race(1)).toHaveLength(1);
      fixture.db.sql(`UPDATE approval SET ${change}`).run();
      expect((await failureOf(fixture.service.take(grant))).message).toContain('set its uses back');
      expect((await fixture.seen(id)).state).toBe('expired');
      expect(await fixture.ask(grant)).not.toBe(id);
    },
  );

  it('on shutdown, releases the unused reservations of other approvals even if the write for one approval fails', async () => {
    const large = (requester: string): ApprovalRequirement =>
      approvalRequirement(undefined, { requester }, { covers: 'rule', uses: 400 });
    const ids: string[] = [];
    for (const requester of [SETTLE, `${SETTLE}2`]) {
      const id = await fixture.ask(large(requester));
      for (const person of fixture.people.slice(0, 2)) {
        const { document: text } = (await fixture.service.get(id, { spiffeId: requester }))!;
        await fixture.service.approve(id, person.id, await person.sign(text), person.voter);
      }
      await fixture.service.take(large(requester));
      ids.push(id);
    }
    fixture.db
      .sql(
        `CREATE TEMP TRIGGER away BEFORE UPDATE OF used ON main.approval WHEN old.id = '${ids[0]}'
         BEGIN SELECT RAISE(ABORT, 'disk full'); END`,
      )
      .run();
    await fixture.restart();
    const seen = await Promise.all(
      ids.map((id, i) => fixture.service.get(id, { spiffeId: i === 0 ? SETTLE : `${SETTLE}2` })),
    );
    expect(seen.map((view) => view!.used)).toEqual([2, 1]);
  });

  it('an exhausted multi-use approval regains exactly one use when a request returns its reservation, even across a restart', async () => {
    const id = await fixture.ask(grant);
    await fixture.approve(id, 0, 1);
    const uses = await race(10);
    expect((await fixture.seen(id)).state).toBe('used');
    await uses[0]!.release();
    expect(await fixture.seen(id)).toMatchObject({ state: 'approved', used: 9 });
    await fixture.restart();
    const more = await race(5);
    // The released number is reused, so no use number exceeds the budget.
    expect(more.map(({ record }) => (record as { use: number }).use)).toEqual([1]);
  });

  it('a single-use approval that was reserved before a crash cannot be used again after the restart', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    await fixture.service.take(approvalRequirement());
    fixture.crash();
    await fixture.open();
    expect(fixture.service.stopped).toBeUndefined();
    expect(await fixture.ask()).not.toBe(id);
  });

  it('returns BUSY without consuming the approval when the state database cannot be written', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    fixture.crash();
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject({ reason: 'BUSY' });
    await fixture.open();
    await fixture.service.take(approvalRequirement());
    expect((await fixture.seen(id)).used).toBe(1);
  });
});

describe('emergency access', () => {
  it('marks the use as an emergency and sends a notification', async () => {
    const urgent = approvalRequirement(undefined, {}, { approvals: 1, emergency: true });
    const id = await fixture.ask(urgent);
    await fixture.approve(id, 0);
    expect(await fixture.service.take(urgent)).toMatchObject({
      isEmergency: true,
      record: { emergency: true },
    });
    await vi.waitUntil(() => fixture.notices.some(({ kind }) => kind === 'emergency-used'), {
      interval: 1,
      timeout: 30_000,
    });
  });

  it('counts an emergency key use and sends its notification before other queued notifications', async () => {
    fixture.notify = () => Promise.reject(new Error('courier is away'));
    for (let i = 0; i < 20; i++) await fixture.ask(approvalRequirement(`pay ${i}`));
    const urgent = approvalRequirement(
      undefined,
      { requester: `${SETTLE}2` },
      { approvals: 1, emergency: true },
    );
    const failure = await failureOf(fixture.service.take(urgent));
    const id = failure.metadata['approval']!;
    const [alice] = fixture.people;
    const { document: text } = (await fixture.service.get(id, { approver: alice.id }))!;
    await fixture.service.approve(id, alice.id, await alice.sign(text), alice.voter);
    expect(fixture.service.emergencyUses).toBe(0);
    fixture.now += 1000;
    await fixture.service.take(urgent);
    expect(fixture.service.emergencyUses).toBe(1);
    const told: string[] = [];
    fixture.notify = ({ kind }) => {
      told.push(kind);
      return Promise.resolve();
    };
    await vi.waitUntil(
      async () => {
        await fixture.service.tick();
        return told.length >= 22;
      },
      { interval: 1, timeout: 30_000 },
    );
    expect(told[0]).toBe('emergency-used');
  });
});
