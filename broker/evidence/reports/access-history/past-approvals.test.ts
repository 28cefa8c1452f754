import { expect, it } from 'vitest';
import { AccessLogs } from '../../../../test/fakes/audit/access-logs.ts';
import { History } from '../../../audit/history/history.ts';
import { unknownApprovals } from './past-approvals.ts';

const KEY = 'release/code';
const HOUR = 3_600_000;

/** Opens a request that needs two votes, and allows two uses within an hour. */
async function requested() {
  const site = new AccessLogs();
  const log = await site.open('a');
  const record = (operation: string, detail: object, more = {}) =>
    log.append({ kind: 'approval', operation, key: KEY, detail: { approval: 'r1', ...detail }, ...more });
  const notAfter = new Date(Date.parse(site.now()) + HOUR).toISOString();
  await record('Approvals.Open', { approvals: 2, act: { notAfter, uses: 2 } });
  const use = (number: number, performed = 'yes') =>
    log.append({
      kind: 'key-use',
      operation: 'sign',
      performed,
      inputs: { approval: { id: 'r1', use: number } },
    });
  const unknownAt = async (at = site.now(), more = {}, logs = [log]) => {
    const asked = { key: KEY, at, withinMs: 2 * HOUR, restoredAt: '', ...more };
    return (await unknownApprovals(new History(logs), asked)).map(({ message }) => String(message)).join();
  };
  return { site, log, record, use, unknownAt };
}

async function approved() {
  const request = await requested();
  for (const approver of ['ann', 'bob']) await request.record('Approvals.Approve', { approver });
  return request;
}

it('names a request from the vote that meets its quorum', async () => {
  const { site, record, unknownAt } = await requested();
  await record('Approvals.Approve', { approver: 'ann' });
  await record('Approvals.CopyVote', { approver: 'ann' });
  await record('Approvals.Approve', { approver: 'bob' }, { decision: 'deny', reason: 'POLICY_DENIED' });
  const before = site.now();
  await record('Approvals.Approve', { approver: 'bob' });
  expect(await unknownAt(before)).toBe('');
  expect(await unknownAt()).toContain('still approved: r1.');
  expect(await unknownAt(site.now(), { key: 'other/key' })).toBe('');
});

it('names a request until its last use is performed', async () => {
  const { site, use, unknownAt } = await approved();
  await use(1);
  await use(2, 'no');
  const before = site.now();
  await use(2);
  expect(await unknownAt(before)).toContain('r1');
  expect(await unknownAt()).toBe('');
});

it.each(['Approvals.Reject', 'Approvals.Withdraw'])('names a request until %s', async (operation) => {
  const { site, record, unknownAt } = await approved();
  const before = site.now();
  await record(operation, {});
  expect(await unknownAt(before)).toContain('r1');
  expect(await unknownAt()).toBe('');
});

it('names no request that had expired, or that a restore had voided', async () => {
  const { site, log, unknownAt } = await approved();
  const restoredAt = site.now();
  await log.start(['root']);
  expect(await unknownAt(site.now(), { restoredAt })).toBe('');
  site.pass(HOUR);
  expect(await unknownAt()).toBe('');
});

it('rules nothing out if entries are missing, unless the key needed no approval', async () => {
  const { site, log, unknownAt } = await requested();
  const page = async (...asked) => ({ ...(await log.log.page(...asked)), otherOrigins: ['b'] });
  const partial = [{ ...log, log: { ...log.log, page } }];
  expect(await unknownAt(site.now(), {}, partial)).toContain('not known which requests were approved');
  expect(await unknownAt(site.now(), { withinMs: 0 }, partial)).toBe('');
});
