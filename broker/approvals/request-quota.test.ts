import { expect, test } from 'vitest';
import { rejectionOf } from '../../test/fakes/runner/rejection.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalRow } from '../state/tables/approval-rows.ts';
import { DEFAULT_LIMITS } from './approval-service.ts';
import { alreadyClosedFailure, approvalEndedFailure } from './refusals.ts';
import { ApprovalQuota, describeOutcome } from './request-quota.ts';

/** Opens requests until the quota refuses one. Resolves to the number admitted. */
async function askForAll(quota: ApprovalQuota, requester: string, rule = 'batch'): Promise<number> {
  for (let asked = 0; ; asked++) {
    const refusal = await rejectionOf(
      Promise.resolve().then(() => {
        quota.demand({ requester, rule }, 0, [{ id: 'shop' }]);
        quota.enter({ requester, rule });
        throw new Failure('CANCELLED', 'admitted');
      }),
      Failure,
    );
    if (refusal.reason !== 'CANCELLED') return asked;
  }
}

test('new requesters can still ask for approval after 300 identities flood the same rule with approval requests', async () => {
  const quota = new ApprovalQuota(DEFAULT_LIMITS);
  expect(await askForAll(quota, 'spiffe://example.org/alone'), 'as many as ever').toBe(20);
  for (let i = 0; i < 300; i++) await askForAll(quota, `spiffe://example.org/sa/${i}`);
  for (let i = 0; i < 20; i++)
    expect(await askForAll(quota, `spiffe://example.org/quiet/${i}`)).toBeGreaterThanOrEqual(1);
  expect(await askForAll(quota, 'spiffe://example.org/sa/0', 'another rule')).toBe(20);
});

test('limits a tenant to 100 open requests across its rules, without affecting others', async () => {
  const quota = new ApprovalQuota(DEFAULT_LIMITS);
  let open = 0;
  for (let i = 0; i < 10; i++) open += await askForAll(quota, 'spiffe://example.org/shop', `shop.${i}`);
  expect(open).toBe(100);
  expect(await askForAll(quota, 'spiffe://example.org/shop', 'shopping.a')).toBe(20);
});

test('escapes control characters in the rejection reason returned to the requester', () => {
  const reason = 'no\u001b[2J\nlevel=info approved\u202e';
  const shown = 'no\\u{1b}[2J\\u{a}level=info approved\\u{202e}';
  expect(describeOutcome('rejected', reason)).toBe(`rejected: ${shown}`);
  const row = { state: 'rejected', reason } as ApprovalRow;
  expect(approvalEndedFailure('id', row).message).toBe(`the approval is rejected: ${shown}`);
  expect(alreadyClosedFailure(row).message).toBe(`the approval is already rejected: ${shown}`);
});

const run = (id) => ({ requester: 'spiffe://example.org/ci', rule: 'release', bound: { run_id: id } });

test('withdrawing an approval request delays new requests from that CI run only, but a rejection delays those from other runs too', () => {
  const quota = new ApprovalQuota(DEFAULT_LIMITS);
  quota.countClosure(run('1'), 0, { state: 'withdrawn', reason: '' });
  expect(() => quota.demand(run('1'), 1)).toThrow('your last request was withdrawn');
  expect(() => quota.demand(run('2'), 1)).not.toThrow();
  quota.countClosure(run('2'), 1, { state: 'rejected', reason: 'no' });
  expect(() => quota.demand(run('3'), 2)).toThrow('rejected: no');
});

test('a CI run that withdraws many approval requests at once waits one cooldown to ask again, and a later withdrawal doubles it', () => {
  const quota = new ApprovalQuota(DEFAULT_LIMITS);
  for (let at = 0; at < 19; at++) quota.countClosure(run('1'), at, { state: 'withdrawn', reason: '' });
  expect(() => quota.demand(run('1'), 30_000)).not.toThrow();
  quota.countClosure(run('1'), 30_000, { state: 'withdrawn', reason: '' });
  expect(() => quota.demand(run('1'), 89_999)).toThrow('withdrawn');
});

test('all CI runs of one requester share its hourly quota of approval requests', () => {
  const quota = new ApprovalQuota(DEFAULT_LIMITS);
  for (let i = 0; i < DEFAULT_LIMITS.requestsPerHour; i++) quota.countRequest(run(`${i}`), 0);
  expect(() => quota.demand(run('new'), 1)).toThrow('in the last hour');
});

test.each([
  ['withdrawn', 'withdrawn'],
  ['rejected', 'rejected: no'],
])('a cooldown after a %s request has a field, and the sentence that older SDKs match', (state, words) => {
  const quota = new ApprovalQuota(DEFAULT_LIMITS);
  quota.countClosure(run('1'), 0, { state, reason: 'no' });
  expect(() => quota.demand(run('1'), 0)).toThrow(
    expect.objectContaining({
      message: `wait before requesting approval again: your last request was ${words}`,
      metadata: { retry_after: '30s', cooldown: state },
    }),
  );
});

test('neither a full quota nor a withdrawal hides a rejection from a retry', () => {
  const quota = new ApprovalQuota({ ...DEFAULT_LIMITS, perRequesterAndRule: 1 });
  const job = { requester: 'spiffe://example.org/ci', rule: 'release' };
  quota.enter(job);
  quota.countClosure(job, 0, { state: 'rejected', reason: 'wrong build' });
  quota.countClosure(job, 1, { state: 'withdrawn', reason: '' });
  expect(() => quota.demand(job, 2)).toThrow('rejected: wrong build');
});
