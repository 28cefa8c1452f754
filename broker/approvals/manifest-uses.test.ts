import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { startApprovalCluster } from '../../test/fakes/approvals/approval-cluster.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { AuditError } from '../audit/entry/entry.ts';
import { contentProof, parseApprovalRequest } from './request/approval-request.ts';
import { findCoverageGap } from './request/coverage.ts';
import { parseManifest } from './request/manifest.ts';

const listOf = (contents: string[]) =>
  contents.map((text, i) => `${hash('sha256', text)}  file-${i}\n`).join('');
const numbered = (length: number) => listOf(Array.from({ length }, (_, i) => String(i + 1)));
const LIST = listOf(['a', 'b', 'a', 'c']);
const inputOf = (text: string) =>
  ({ kind: 'digest', bytes: 32, sha256: hash('sha256', text, 'base64url') }) as const;
const request = (text: string, list = LIST) =>
  approvalRequirement(
    text,
    { manifest: { list: Buffer.from(list), input: inputOf(text) } },
    { covers: 'manifest' },
  );

describe('an approval of a checksum list', () => {
  let fixture: ApprovalFixture;
  beforeEach(async () => {
    fixture = await ApprovalFixture.start();
  });
  afterEach(() => fixture.close());

  const approved = async (first = request('a')) => {
    const id = await fixture.ask(first);
    await fixture.approve(id, 0, 1);
    return id;
  };
  const sign = async (text: string, list = LIST) => {
    const use = await fixture.service.take(request(text, list));
    use.keep();
    await fixture.record(use.record);
    return use.use;
  };

  test('allows one signature per listed file, in any order, and closes when all are signed', async () => {
    const id = await approved();
    expect([...fixture.lists]).toEqual([LIST]);
    expect([await sign('c'), await sign('a'), await sign('a')]).toEqual([4, 1, 3]);
    for (const text of ['a', 'c'])
      expect((await failureOf(sign(text))).metadata).toEqual({ signed_under: id, cause: 'approval-terms' });
    expect(await sign('b')).toBe(2);
    expect((await fixture.seen(id)).state).toBe('used');
  });

  test('lets only one of several concurrent requests sign a listed file, and allows another if that one cancels its reservation', async () => {
    await approved();
    const all = await Promise.allSettled(Array.from({ length: 9 }, () => fixture.service.take(request('b'))));
    const uses = all.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
    expect(uses.map(({ use }) => use)).toEqual([2]);
    await uses[0]!.release();
    expect(await sign('b')).toBe(2);
  });

  test('remembers which of 2,000 listed files are signed after an audit log snapshot and a restart', async () => {
    const list = numbered(2000);
    await approved(request('1', list));
    await sign('2000', list);
    for (let i = 0; i < 300; i++) await fixture.record({});
    await fixture.restart();
    expect(fixture.log.entries.at(-1)?.operation).toBe('approvals.snapshot');
    expect((await failureOf(sign('2000', list))).reason).toBe('POLICY_DENIED');
    expect(await sign('1999', list)).toBe(1999);
  });

  test('refuses to sign if restoring an old state database would allow a file to be signed twice', async () => {
    await approved();
    await sign('c');
    await fixture.copyState('old');
    await fixture.open();
    await sign('b');
    await fixture.putBack('old');
    expect((await failureOf(sign('b'))).reason).toBe('BUSY');
  });

  test('does not allow signing a file outside the approved list, or signing with a different list or no list', async () => {
    const id = await approved();
    expect((await failureOf(sign('d'))).message).toBe('the content to sign is not in the list');
    expect(await fixture.ask(request('a', listOf(['a', 'd'])))).not.toBe(id);
    const { message } = await failureOf(fixture.service.take({ ...request('a'), manifest: undefined }));
    expect(message).toContain('sign-files');
  });

  test('refuses a vote from an approver who has not fetched the list', async () => {
    const id = await fixture.ask(request('a'));
    const [alice] = fixture.people;
    const vote = fixture.service.approve(
      id,
      alice.id,
      await alice.sign(await fixture.document(id)),
      alice.voter,
    );
    expect((await failureOf(vote)).message).toMatch(/content|attach/);
  });

  test('tells a requester who is waiting for approval that an approver rejected the request', async () => {
    const id = await fixture.ask(request('a'));
    await fixture.service.reject(id, 'wrong tag', fixture.people[0].voter);
    const { metadata } = await failureOf(fixture.service.approved(id, new AbortController().signal));
    expect(metadata).toEqual({ approval: id, state: 'rejected' });
  });

  test('signing fails with AUDIT_UNAVAILABLE if the approved list cannot be saved with the audit log', async () => {
    await approved();
    await fixture.service.close();
    const keep = () => Promise.reject(new AuditError('AUDIT_UNAVAILABLE', 'disk full'));
    fixture.service = await fixture.another({ evidence: { keep } });
    expect((await failureOf(sign('a'))).reason).toBe('AUDIT_UNAVAILABLE');
  });

  test("fails audit verification if a signature cites another file's line, and cannot be fully verified without the list", async () => {
    const approval = await approved();
    const act = parseApprovalRequest(await fixture.document(approval));
    const { content, linesOf } = parseManifest(Buffer.from(LIST));
    const check = (number: number, lines?: readonly number[]) =>
      findCoverageGap(act, {
        ...act,
        approval,
        number,
        at: fixture.now,
        uncertaintyMs: 0,
        content: { shownSha256: content.sha256, lines },
      })?.finding;
    expect(check(2, linesOf(inputOf('b')))).toBeUndefined();
    expect(check(1, linesOf(inputOf('b')))).toBe('other');
    expect(check(2, linesOf({ ...inputOf('b'), bytes: 48 }))).toBe('other');
    expect(check(2)).toBe('untold');
  });

  test.each([
    ['a duplicate name', LIST + LIST, 'names `file-0` twice'],
    ['a bidirectional override', LIST.replace('file-1', 'a\u202eb'), 'line 2'],
    ['a line separator', LIST.replace('file-1', 'a\u2028b'), 'line 2'],
    ['no final line feed', LIST.trim(), 'line feed'],
    ['over 512 KiB', LIST.replace('file-1', 'x'.repeat(512 * 1024)), 'over 512 KiB'],
    ['invalid UTF-8', Buffer.from(LIST.replace('file-1', 'é'), 'latin1'), 'must be UTF-8'],
    ['2,001 files', numbered(2001), 'the limit is 2000'],
  ])('refuses a list with %s', async (_what, list, message) => {
    expect(await failureOf(sign('a', list))).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining(message),
    });
    expect(fixture.lists.size).toBe(0);
  });
});

test('three brokers together sign each listed file once', async () => {
  await using cluster = await startApprovalCluster();
  const [first] = cluster.brokers;
  const id = await first.ask(request('a'));
  const { document } = (await first.service.get(id, { approver: 'alice' }))!;
  for (const person of cluster.fixture.people.slice(0, 2))
    await first.service.approve(
      id,
      person.id,
      await person.sign(document),
      person.voter,
      contentProof(id, Buffer.from(LIST)),
    );
  const outcomes = await Promise.all(
    cluster.brokers.flatMap(({ service }) =>
      ['c', 'a'].map((text) =>
        service.take(request(text)).then(
          ({ use }) => use,
          ({ reason }) => reason,
        ),
      ),
    ),
  );
  expect(outcomes.sort()).toEqual([1, 3, 4, ...Array(3).fill('POLICY_DENIED')]);
  expect((await cluster.brokers[2].service.take(request('b'))).use).toBe(2);
  expect(await first.ask(request('b'))).not.toBe(id);
});
