import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { startApprovalCluster } from '../../test/fakes/approvals/approval-cluster.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  SETTLE,
  START,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { AT_ONCE, changeHeading, NO_KEY, POLICY_ACTIVATE, shownContent } from './governed-change.ts';

const MINUTE = 60_000;
const DAY = 86_400_000;
const PAYMENT = 'pay 100 to DE02';

describe('a request after a rejection', () => {
  let fixture: ApprovalFixture;
  beforeEach(async () => {
    fixture = await ApprovalFixture.start();
  });
  afterEach(() => fixture.close());

  /** Has carol reject the request, and waits out the requester's longest pause. */
  async function rejected(asked = approvalRequirement(), reason = 'not our account'): Promise<string> {
    const id = await fixture.ask(asked);
    await fixture.service.reject(id, reason, fixture.people[2].voter);
    fixture.now += 15 * MINUTE;
    return id;
  }
  const viewOf = (id: string, approver = 'alice') => fixture.service.get(id, { approver });
  const shownFor = async (asked = approvalRequirement()) =>
    (await viewOf(await fixture.ask(asked))).earlierRejections;

  it('shows who rejected the same request, when and why', async () => {
    const id = await rejected();
    const at = new Date(START).toISOString();
    const expected = [{ id, requester: SETTLE, by: 'carol', at, reason: 'not our account', isSame: true }];
    expect(await shownFor()).toEqual(expected);
    expect(await fixture.service.list('bob')).toMatchObject([{ earlierRejections: expected }]);
    expect((await viewOf(id)).earlierRejections).toEqual([]);
  });

  it.each([
    ['context', { context: { reason: 'urgent', ticket: 'INV-2' } }],
    ['justification', { why: 'urgent' }],
    ['algorithm', { algorithm: 'ES384' }],
    ['pinned version', { version: 1 }],
    ['requester', { requester: 'spiffe://example.org/ns/treasury/sa/other' }],
    ['rule', { allowance: { ...approvalRequirement().allowance, rule: 'renamed' } }],
  ])('is still a repeat with another %s', async (_what, change) => {
    fixture.meanings.set('renamed', 'as it was');
    const id = await rejected();
    expect(await shownFor(approvalRequirement(PAYMENT, change))).toMatchObject([{ id, isSame: true }]);
  });

  it('is still a repeat after a withdrawn copy, a restart and 29 days, but not after 30', async () => {
    const id = await rejected();
    await fixture.service.withdraw(await fixture.ask(), { spiffeId: SETTLE });
    fixture.now += 29 * DAY;
    await fixture.restart();
    expect(await shownFor()).toMatchObject([{ id, isSame: true }]);
    fixture.now += DAY;
    expect(await shownFor()).toEqual([]);
  });

  it('marks a copy that was opened before the rejection, unless it had closed by then', async () => {
    const copy = await fixture.ask(approvalRequirement(PAYMENT, { context: { reason: 'a copy' } }));
    const earlier = await fixture.ask(approvalRequirement(PAYMENT, { context: { reason: 'earlier' } }));
    await fixture.service.withdraw(earlier, { spiffeId: SETTLE });
    fixture.now += MINUTE;
    const id = await rejected();
    expect((await viewOf(copy)).earlierRejections).toMatchObject([{ id, isSame: true }]);
    expect((await viewOf(earlier)).earlierRejections).toEqual([]);
  });

  it('mentions other content from the same requester and key for a day, and nothing else', async () => {
    const id = await rejected();
    expect(await shownFor(approvalRequirement('pay 99'))).toMatchObject([{ id, isSame: false }]);
    expect(await shownFor(approvalRequirement(PAYMENT, { key: 'treasury/other' }))).toEqual([]);
    expect(await shownFor(approvalRequirement('pay 99', { requester: `${SETTLE}-2` }))).toEqual([]);
    fixture.now += DAY;
    expect(await shownFor(approvalRequirement('pay 98'))).toEqual([]);
  });

  it('lists the same request first, however many similar ones were rejected since, and counts the rest', async () => {
    const same = await rejected();
    const similar = [];
    for (const amount of [1, 2, 3, 4]) similar.unshift(await rejected(approvalRequirement(`pay ${amount}`)));
    const { earlierRejections, moreRejections } = await viewOf(await fixture.ask());
    expect(earlierRejections.map(({ id }) => id)).toEqual([same, similar[0], similar[1]]);
    expect(moreRejections).toBe(2);
  });

  it("marks a standing grant as a repeat of the same requester's grant", async () => {
    const grant = (text: string, more = {}) => approvalRequirement(text, more, { covers: 'rule', uses: 5 });
    const id = await rejected(grant('one'));
    expect(await shownFor(grant('two', { context: { reason: 'new' } }))).toMatchObject([
      { id, isSame: true },
    ]);
    expect(await shownFor(grant('one', { requester: `${SETTLE}-2` }))).toEqual([]);
  });

  describe('a policy change', () => {
    function proposal(after: string, text: string, isAttached = false) {
      const whole = `${changeHeading(fixture.policy.hash, after)}${text}\n`;
      const attachment = Buffer.from(whole);
      const sha256 = hash('sha256', whole, 'base64url');
      const content = isAttached
        ? { attachment, content: { kind: 'attached', sha256, bytes: attachment.length } }
        : { content: shownContent('policy', whole) };
      return approvalRequirement('', { ...NO_KEY, operation: POLICY_ACTIVATE, ...content });
    }

    it.each([false, true])(
      'repeats one for the same policy in other words (attached: %s)',
      async (isAttached) => {
        const id = await rejected(proposal('sha256:a', 'eve gains', isAttached));
        fixture.reload();
        await fixture.restart();
        expect(fixture.service.stopped).toBeUndefined();
        const again = proposal('sha256:a', 'in other words', isAttached);
        expect(await shownFor(again)).toMatchObject([{ id, isSame: true }]);
      },
    );

    it.each([false, true])(
      'repeats one with the same differences, and only resembles another (attached: %s)',
      async (isAttached) => {
        const id = await rejected(proposal('sha256:a', 'eve gains', isAttached));
        const again = proposal('sha256:b', `${AT_ONCE}\nreason: new\neve gains`, isAttached);
        expect(await shownFor(again)).toMatchObject([{ id, isSame: true }]);
        const other = proposal('sha256:c', 'bob gains', isAttached);
        expect(await shownFor(other)).toMatchObject([{ id, isSame: false }]);
      },
    );
  });

  it('is still a repeat if a list has the same files in another order and under other names', async () => {
    const listing = (prefix: string, ...files: string[]) => {
      const list = Buffer.from(files.map((file) => `${hash('sha256', file)}  ${prefix}${file}\n`).join(''));
      const input = { kind: 'message', sha256: hash('sha256', 'a', 'base64url'), bytes: 1 };
      return approvalRequirement('a', { manifest: { list, input } }, { covers: 'manifest' });
    };
    const id = await rejected(listing('', 'a', 'b'));
    await fixture.restart();
    expect(await shownFor(listing('new-', 'b', 'a'))).toMatchObject([{ id, isSame: true }]);
    expect(await shownFor(listing('', 'a', 'c'))).toMatchObject([{ id, isSame: false }]);
  });

  it("is still a repeat if only the message's digest is sent", async () => {
    const id = await rejected();
    const digest = hash('sha256', PAYMENT, 'buffer');
    const content = { kind: 'not-shown', sha256: hash('sha256', digest, 'base64url'), bytes: 32 };
    const bare = approvalRequirement('', { content, digest: digest.toString('hex') }, { blind: true });
    expect(await shownFor(bare)).toMatchObject([{ id, isSame: true }]);
  });

  it('hides a rejection from the requester, and from approvers and channels outside its groups', async () => {
    fixture.groups.set('security', new Set(['carol']));
    fixture.meanings.set('other', 'as it was');
    const { quorum } = approvalRequirement(PAYMENT, {}, { groups: ['security'] }).allowance;
    const id = await rejected(approvalRequirement(PAYMENT, { allowance: { rule: 'other', quorum } }));
    const again = await fixture.ask();
    const none = { earlierRejections: [], moreRejections: 0 };
    expect((await viewOf(again, 'carol')).earlierRejections).toMatchObject([{ id }]);
    expect(await viewOf(again, 'alice')).toMatchObject(none);
    expect(await fixture.service.list('alice')).toMatchObject([none]);
    expect(await fixture.seen(again)).toMatchObject(none);
    expect((await noticeOf(again)).repeats).toBeUndefined();
  });

  it("hides a rejection from a channel that only some of the request's groups share with it", async () => {
    fixture.groups.set('security', new Set(['carol']));
    await rejected();
    const wider = approvalRequirement(PAYMENT, { why: 'again' }, { groups: ['treasury', 'security'] });
    expect((await noticeOf(await fixture.ask(wider))).repeats).toBeUndefined();
  });

  const noticeOf = (id: string) =>
    vi.waitUntil(() => fixture.notices.find(({ approval }) => approval === id), {
      interval: 1,
      timeout: 30_000,
    });

  it('names the rejection in the notification of a repeat, but not of a similar request', async () => {
    const id = await rejected();
    expect((await noticeOf(await fixture.ask())).repeats).toMatchObject({ id, by: 'carol' });
    expect((await noticeOf(await fixture.ask(approvalRequirement('pay 99')))).repeats).toBeUndefined();
  });
});

describe('a repeat in a cluster', () => {
  it('shows the rejection at every member, also after a restart', async () => {
    await using cluster = await startApprovalCluster();
    const [a, b, c] = cluster.brokers;
    const id = await a.ask(approvalRequirement());
    await b.reject(id);
    cluster.fixture.now += 2 * DAY;
    const again = await c.ask(approvalRequirement());
    await a.start();
    for (const { service } of [a, b, c]) {
      const { earlierRejections } = await service.get(again, { approver: 'alice' });
      expect(earlierRejections).toMatchObject([{ id, by: 'carol', reason: 'not ours', isSame: true }]);
    }
  });

  it('shows a rejection that cancelled the last use at another member', async () => {
    await using cluster = await startApprovalCluster();
    const [a, b, c] = cluster.brokers;
    const id = await a.ask(approvalRequirement());
    for (const who of [0, 1]) await a.approve(id, who);
    const use = await b.service.take(approvalRequirement());
    await failureOf(c.reject(id));
    await use.release();
    const again = await b.ask(approvalRequirement());
    await a.start();
    for (const { service } of [a, c]) {
      const { earlierRejections } = await service.get(again, { approver: 'alice' });
      expect(earlierRejections).toMatchObject([{ id, by: 'carol', reason: 'not ours', isSame: true }]);
    }
  });
});
