// @module-tag heavy

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { ApprovalFixture, approvalRequirement } from '../../test/fakes/approvals/approval-fixture.ts';
import { Failure } from '../common/errors/failure.ts';

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

async function ask(asked = approvalRequirement()): Promise<string> {
  const error = await fixture.service.take(asked).catch((reason: unknown) => reason);
  if (!(error instanceof Failure)) throw new Error('it was given');
  return error.metadata['approval'] ?? error.reason;
}

async function approve(id: string, ...who: readonly number[]): Promise<void> {
  for (const at of who) {
    const person = fixture.people[at]!;
    const { document } = await fixture.seen(id);
    await fixture.service.approve(id, person.id, await person.sign(document), person.voter);
  }
}

it('preserves requests and votes across restarts', async () => {
  const id = await ask();
  await approve(id, 0);
  await fixture.restart();
  await approve(id, 1);
  await fixture.restart();
  const { record } = await fixture.service.take(approvalRequirement());
  await fixture.record(record);
  await fixture.restart();
  expect(fixture.service.stopped).toBeUndefined();
});

it.each([
  [
    'a use of an approval',
    async () => {
      const id = await ask();
      await approve(id, 0, 1);
      await fixture.copyState('old');
      await fixture.open();
      await fixture.record((await fixture.service.take(approvalRequirement())).record);
    },
  ],
  [
    'the reuse of a released approval use',
    async () => {
      const id = await ask();
      await approve(id, 0, 1);
      (await fixture.service.take(approvalRequirement())).release();
      await fixture.copyState('old');
      await fixture.open();
      await fixture.record((await fixture.service.take(approvalRequirement())).record);
    },
  ],
  [
    'a vote',
    async () => {
      const id = await ask();
      await fixture.copyState('old');
      await fixture.open();
      await approve(id, 0);
    },
  ],
  [
    'a rejection',
    async () => {
      const id = await ask();
      await approve(id, 0, 1);
      await fixture.copyState('old');
      await fixture.open();
      await fixture.service.reject(id, 'no', fixture.people[2].voter);
    },
  ],
  [
    'a request',
    async () => {
      await fixture.copyState('old');
      await fixture.open();
      await ask();
    },
  ],
] as const)(
  'detects a state database rolled back to before %s, and blocks approvals until an operator accepts it',
  async (_what, happens) => {
    await happens();
    await fixture.putBack('old');
    expect(fixture.service.stopped).toContain('older copy');
    expect(await ask()).toBe('BUSY');
    const [alice] = fixture.people;
    await expect(fixture.service.reject('00', 'no', alice.voter)).rejects.toThrow('operator');
    // Restarting does not clear the condition.
    await fixture.restart();
    expect(await ask()).toBe('BUSY');
    const admin = { spiffeId: 'spiffe://example.org/human/admin' };
    await fixture.service.acceptState(admin, 'restored after a disk failure, INC-12');
    expect(fixture.log.entries.at(-1)).toMatchObject({
      kind: 'approval',
      subject: admin.spiffeId,
      operation: 'Approvals.AcceptState',
      detail: { why: 'restored after a disk failure, INC-12' },
    });
    // Open requests must be submitted again, and earlier approvals are void.
    expect(await fixture.service.list('alice')).toEqual([]);
    fixture.now += 3_600_000;
    expect(await ask()).toMatch(/^[0-9a-f]{32}$/);
    await fixture.restart();
    expect(fixture.service.stopped).toBeUndefined();
  },
);

it('blocks approvals at startup if approval rows were deleted or the audit log was truncated', async () => {
  await ask();
  await fixture.copyState('whole');
  await fixture.open();
  fixture.db.sql('DELETE FROM approval').run();
  fixture.db.sql("DELETE FROM log_progress WHERE what = 'approvals'").run();
  fixture.crash();
  await fixture.open();
  expect(fixture.service.stopped).toContain('lost');
  await fixture.putBack('whole');
  expect(fixture.service.stopped).toBeUndefined();
  fixture.log.entries.length = 0;
  await fixture.restart();
  expect(fixture.service.stopped).toContain('ahead of the audit log');
});

it('blocks approvals after the use counters are tampered with', async () => {
  const id = await ask();
  await approve(id, 0, 1);
  await fixture.record((await fixture.service.take(approvalRequirement())).record);
  // Reset the uses and progress, as an attacker with write access to the state would.
  fixture.db.sql("UPDATE approval SET used = 0, taken = 0, state = 'approved', closed_at = 0").run();
  await fixture.restart();
  expect(await ask()).toBe('BUSY');
});

it('expires a used approval that was reopened in the database', async () => {
  const id = await ask();
  await approve(id, 0, 1);
  await fixture.record((await fixture.service.take(approvalRequirement())).record);
  fixture.db.sql("UPDATE approval SET used = 0, state = 'approved', closed_at = 0").run();
  await fixture.restart();
  expect(await fixture.seen(id)).toMatchObject({
    state: 'expired',
    reason: 'the log has more uses than the state',
  });
  expect(await ask()).not.toBe(id);
});

it.each([
  [1, 1],
  [400, 400],
])(
  'an approved operation that never ran does not count against the grant after a restart (uses allowed: %i)',
  async (uses, next) => {
    const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses });
    const id = await ask(grant);
    await approve(id, 0, 1);
    const first = await fixture.service.take(grant);
    await first.release();
    await fixture.record(first.record, 'no');
    for (let i = 1; i < uses; i++) await fixture.record((await fixture.service.take(grant)).record);
    // One use remains, and no use number exceeds the budget.
    await fixture.restart();
    expect(fixture.service.stopped).toBeUndefined();
    const last = await fixture.service.take(grant);
    expect(last).toMatchObject({ id, record: { use: next } });
    await fixture.record(last.record);
    await fixture.restart();
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: uses });
  },
);

it('marks a stored approval request as expired at startup if the audit log has no entry for its creation', async () => {
  const id = await ask();
  await approve(id, 0, 1);
  const entries = fixture.log.entries;
  const at = entries.findIndex(({ operation }) => operation === 'Approvals.Open');
  entries[at] = { kind: 'log', subject: 'lastmile', operation: 'other', decision: 'allow' };
  await fixture.restart();
  expect(await fixture.seen(id)).toMatchObject({
    state: 'expired',
    reason: 'the log does not know it',
  });
  expect(await ask()).not.toBe(id);
});

it("does not count a vote that was forged in the state database by copying another approver's signature", async () => {
  const id = await ask();
  await approve(id, 0);
  fixture.db
    .sql(
      `INSERT INTO approval_vote (approval, number, approver, key, signature, leaf)
       SELECT approval, 9, 'bob', key, signature, leaf FROM approval_vote`,
    )
    .run();
  await fixture.restart();
  expect(await ask()).toBe(id);
  expect((await fixture.seen(id)).approvals).toBe(1);
});

it('still counts a vote if the broker crashed after auditing it but before linking its database row to the audit entry', async () => {
  const id = await ask();
  await approve(id, 0);
  const [, bob] = fixture.people;
  const { document } = await fixture.seen(id);
  const signature = await bob.sign(document);
  const gate = fixture.log.hold();
  const pending = Promise.allSettled([
    fixture.service.approve(id, 'bob', signature, bob.voter),
    fixture.service.take(approvalRequirement('other')),
  ]);
  // The vote's row is durable but its audit entry is not. Without the entry, it would not count.
  const unlogged = () =>
    fixture.db.sql('SELECT count(*) AS n FROM approval_vote WHERE leaf IS NULL').get()!['n'];
  await vi.waitUntil(() => unlogged() === 1, { interval: 1, timeout: 30_000 });
  fixture.crash();
  gate.release();
  // The entry is now durable, but the row was never updated. The vote counts after the restart.
  expect((await pending).map(({ status }) => status)).toEqual(['rejected', 'rejected']);
  await fixture.open();
  expect(fixture.service.stopped).toBeUndefined();
  expect(await fixture.seen(id)).toMatchObject({
    approvals: 2,
    state: 'approved',
  });
  await fixture.service.take(approvalRequirement());
});
