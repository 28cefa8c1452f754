// @module-tag heavy

import { afterEach, beforeEach, expect, it } from 'vitest';
import { ApprovalFixture, approvalRequirement, Person } from '../../test/fakes/approvals/approval-fixture.ts';
import { AuditLogFixture } from '../../test/fakes/audit/audit-log-fixture.ts';
import { ApprovalRows } from '../state/tables/approval-rows.ts';
import { OPEN_STATES } from './open-approvals.ts';
import { readSnapshot } from './snapshots.ts';

const USES = 1000;
const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: USES });
let fixture: ApprovalFixture;
let id: string;

function busy(entries: number): void {
  const other = { kind: 'key-use', subject: 'other', operation: 'sign', decision: 'allow' } as const;
  for (let i = 0; i < entries; i++) fixture.log.entries.push(other);
}

async function use(): Promise<number> {
  const taken = await fixture.service.take(grant);
  await fixture.record(taken.record);
  taken.keep();
  return taken.use;
}

async function snapshot(): Promise<void> {
  busy(50_000);
  await fixture.service.tick();
}

async function crash(): Promise<void> {
  fixture.crash();
  await fixture.open();
}

beforeEach(async () => {
  fixture = await ApprovalFixture.start({ limits: { perRequesterAndRule: 500, requestsPerHour: 500 } });
  id = await fixture.ask(grant);
  await fixture.approve(id, 0, 1);
  // Uses are reserved in batches of five.
  for (let i = 0; i < 7; i++) await use();
});
afterEach(() => fixture.close());

it('a long-lived standing grant keeps its remaining uses across clean restarts, without replaying the whole audit log', async () => {
  for (const next of [8, 9]) {
    busy(300_001);
    await fixture.restart();
    expect(await use()).toBe(next);
  }
  expect(fixture.entriesRead).toBeLessThan(10);
});

it('records the state of 300 open approval requests across several audit entries, and reads all of them back', async () => {
  for (let i = 0; i < 300; i++) await fixture.ask(approvalRequirement(`pay ${i}`));
  busy(1000);
  await fixture.restart();
  expect(fixture.log.of('log').length).toBeGreaterThan(1);
  expect(await fixture.service.list('alice', { limit: 500 })).toHaveLength(301);
  expect(fixture.entriesRead).toBeLessThan(10);
  // The real log drops a `detail` that is too long.
  const real = await new AuditLogFixture().open();
  for (const draft of fixture.log.of('log')) await real.append(draft);
  const rows = new ApprovalRows(fixture.db);
  const { approvals } = await readSnapshot(real.reader, rows.inStates(OPEN_STATES), rows.votes([id]));
  await real.close();
  expect(approvals.size).toBe(301);
});

it('recovers an approval after a crash from the last audit log snapshot and the uses and votes logged since', async () => {
  await snapshot();
  for (let i = 0; i < 5; i++) await use();
  await fixture.approve(id, 2);
  await crash();
  expect(fixture.entriesRead).toBeLessThan(10);
  expect(await use()).toBe(16);
});

it("after a crash, rebuilds an approval's use count from individual audit entries if the log has no saved summary of it", async () => {
  busy(300_001);
  await fixture.service.tick();
  fixture.log.entries.splice(-1, 1, fixture.log.entries.at(-2)!);
  await crash();
  expect(await use()).toBe(11);
});

it.each([
  'UPDATE approval SET used = 0, taken = 0',
  'UPDATE approval SET taken = 2',
  'UPDATE approval SET used = 7',
  "UPDATE approval SET used = 9, returned = '[8]'",
  'UPDATE approval SET opened_leaf = 40000',
  'UPDATE approval_vote SET leaf = leaf + 100',
])('refuses to use an approval whose database rows were tampered with: %s', async (statement) => {
  await snapshot();
  expect(await use()).toBe(8);
  await fixture.service.tick();
  fixture.db.sql(statement).run();
  await crash();
  // The next snapshot must not legitimise the tampered state.
  await fixture.restart();
  await expect(use()).rejects.toMatchObject({ reason: expect.stringMatching(/BUSY|APPROVAL_REQUIRED/) });
});

it("after a crash, an approval's uses that the audit log shows as spent stay spent, even if the database marks them available", async () => {
  fixture.db.sql("UPDATE approval SET used = 8, returned = '[1,2]'").run();
  await snapshot();
  await crash();
  expect(await use()).toBe(11);
  expect((await fixture.seen(id)).state).toBe('approved');
});

it('blocks approvals at startup if the database shows a request as approved but the audit log records its rejection', async () => {
  await snapshot();
  await fixture.service.reject(id, 'no', fixture.people[2].voter);
  await snapshot();
  fixture.db.sql("UPDATE approval SET state = 'approved', closed_at = 0").run();
  await fixture.restart();
  expect(fixture.service.stopped).toContain('a rejection or withdrawal');
});

it("writes only one audit entry when replacing an approver's key invalidates their vote, even across a restart", async () => {
  fixture.approvers.set('alice', new Person('alice').approver);
  fixture.reload();
  await snapshot();
  await fixture.restart();
  await fixture.service.tick();
  expect(fixture.log.entries.filter(({ operation }) => operation === 'Approvals.LoseVote')).toHaveLength(1);
});
