import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  QUORUM,
  SETTLE,
} from '../../../../test/fakes/approvals/approval-fixture.ts';
import { makePasskey, passkeyAssertion } from '../../../../test/fakes/approvals/passkey.ts';
import { shownContent, withApproval } from '../../../approvals/governed-change.ts';
import { approvalDigest } from '../../../approvals/request/approval-request.ts';
import { AuditError } from '../../../audit/entry/entry.ts';
import { createPageApprovals } from './page-approvals.ts';

const ORIGIN = 'https://localhost:7445';
const MINUTE = 60_000;
const passkey = makePasskey();
const as = (approver: string) => ({ approver, spiffeId: undefined, peer: '127.0.0.1' });
const [ALICE, BOB, CAROL] = ['alice', 'bob', 'carol'].map(as);

let fixture: ApprovalFixture;
let options: { relyingParty?: object };
beforeEach(async () => {
  options = { relyingParty: { id: 'localhost', origins: [ORIGIN] } };
  fixture = await ApprovalFixture.start(options);
  const { approver, key } = fixture.people[0];
  const { credentialId, publicKey } = passkey;
  fixture.approvers.set('alice', {
    ...approver,
    keys: [key, { method: 'webauthn', credentialId, publicKey }],
  });
});
afterEach(() => fixture.close());

const pages = () =>
  createPageApprovals({ service: fixture.service, policy: () => fixture.policy, isFrozen: () => false });
const refusalOf = async (promise: Promise<unknown>) => (await failureOf(promise)).message;
const grant = (uses: number) => approvalRequirement(undefined, {}, { covers: 'rule', uses });

async function approved(asked = approvalRequirement(), spent = 0): Promise<string> {
  const id = await fixture.ask(asked);
  await fixture.approve(id, 0, 1);
  for (let use = 0; use < spent; use++) (await fixture.service.take(asked)).keep();
  return id;
}

async function voteWithPasskey(id: string, origin = ORIGIN): Promise<string> {
  const challenge = approvalDigest(await fixture.document(id));
  const assertion = passkeyAssertion(passkey, { challenge, rpId: 'localhost', origin });
  return await pages().approve(ALICE, id, { method: 'webauthn', ...assertion }, '');
}

describe('rejecting on the pages', () => {
  it.each([
    ['an open request', {}, [0]],
    ['an approved request', {}, [0, 1]],
    ['a request in its waiting period', { waitMs: 5 * MINUTE }, [0, 1]],
    ['a request under a rule without passkeys', { methods: ['jws'] }, [0, 1]],
    ['a request under joint quorums', { each: [QUORUM, { ...QUORUM, approvals: 1 }] }, [0, 1]],
  ])('an approver who voted can reject %s, also after a restart', async (_kind, quorum, voters) => {
    const asked = approvalRequirement(undefined, {}, quorum);
    const id = await fixture.ask(asked);
    await fixture.approve(id, ...voters);
    await fixture.restart();
    expect(await pages().get(ALICE, id)).toMatchObject({
      vote: 'approve',
      canReject: true,
      used: 0,
      uses: 1,
    });
    expect(await pages().reject(ALICE, id, 'no')).toEqual({ state: 'rejected', outcome: 'Rejected.' });
    expect(await pages().get(ALICE, id)).toMatchObject({ vote: 'reject', canReject: false });
    fixture.now += 6 * MINUTE;
    const again = await fixture.ask(asked);
    expect((await pages().list(BOB)).open).toMatchObject([{ id: again, rejectedBefore: 'same' }]);
    expect((await pages().get(BOB, again)).earlierRejections).toMatchObject([{ id, reason: 'no' }]);
  });

  it.each([5001, 60 * MINUTE, Number.POSITIVE_INFINITY])(
    'an approver can reject while the clock is uncertain by %d ms',
    async (uncertaintyMs) => {
      const id = await approved();
      fixture.uncertaintyMs = uncertaintyMs;
      await fixture.service.tick();
      expect(await pages().get(BOB, id)).toMatchObject({ canReject: true });
      expect((await pages().list(BOB)).approved).toMatchObject([{ id }]);
      expect(await pages().reject(BOB, id, 'no')).toMatchObject({ state: 'rejected' });
      fixture.uncertaintyMs = 0;
      expect((await failureOf(fixture.service.take(approvalRequirement()))).reason).toBe('RATE_LIMITED');
    },
  );

  it('an approved destruction that is then rejected does not run', async () => {
    const content = shownContent('key', '{"version":1}');
    const requirement = approvalRequirement('', { operation: 'Admin.DestroyKeyVersion', content });
    const id = await approved(requirement);
    await pages().reject(ALICE, id, 'still in use');
    const destroy = vi.fn();
    const governed = { approvals: fixture.service, requirement, recheck: () => undefined };
    expect(await refusalOf(withApproval(governed, destroy))).toContain('still in use');
    fixture.now += MINUTE;
    expect((await failureOf(withApproval(governed, destroy))).reason).toBe('APPROVAL_REQUIRED');
    expect(destroy).not.toHaveBeenCalled();
    expect((await pages().list(BOB)).open).toMatchObject([{ rejectedBefore: 'same' }]);
  });

  it('an approver on whose behalf a request was made can reject it, unless frozen', async () => {
    const onBehalfOf = { subject: fixture.people[2].spiffeId, priorActors: [] };
    const id = await approved(approvalRequirement(undefined, { onBehalfOf }));
    fixture.frozen.add('carol');
    expect(await refusalOf(pages().reject(CAROL, id, 'I did not ask'))).toBe('`carol` is frozen');
    fixture.frozen.clear();
    expect(await pages().reject(CAROL, id, 'I did not ask')).toMatchObject({ state: 'rejected' });
  });

  it.each([5, 4000])('stopping a grant of %d uses says how many were spent', async (uses) => {
    const id = await approved(grant(uses), 2);
    expect(await pages().get(BOB, id)).toMatchObject({ canReject: true, used: 2, uses });
    const { outcome } = await pages().reject(BOB, id, 'enough');
    expect(outcome).toBe(`Rejected: 2 of ${uses} uses were already spent, and no more are allowed.`);
    await fixture.restart();
    expect(fixture.service.stopped).toBeUndefined();
    expect(await pages().get(BOB, id)).toMatchObject({ state: 'rejected', used: 2 });
    expect((await failureOf(fixture.service.take(grant(uses)))).reason).toBe('RATE_LIMITED');
  });

  it('stopping a list of files keeps its other files from being signed', async () => {
    const list = Buffer.from(['a', 'b', 'c'].map((name) => `${hash('sha256', name)}  ${name}\n`).join(''));
    const signing = (name: string) => {
      const input = { kind: 'message', sha256: hash('sha256', name, 'base64url'), bytes: 1 };
      return approvalRequirement(name, { manifest: { list, input } }, { covers: 'manifest' });
    };
    const id = await approved(signing('a'), 1);
    const { outcome } = await pages().reject(BOB, id, 'wrong build');
    expect(outcome).toBe('Rejected: 1 of 3 uses was already spent, and no more are allowed.');
    fixture.now += MINUTE;
    expect(await pages().get(BOB, await fixture.ask(signing('b')))).toMatchObject({ rejectedBefore: 'same' });
  });

  it('says that a rejection came too late after the last use, and may have during it', async () => {
    const id = await approved(grant(2), 2);
    expect(await pages().get(BOB, id)).toMatchObject({ canReject: false });
    expect(await refusalOf(pages().reject(BOB, id, 'no'))).toBe(
      'the rejection came too late: the approval is already used, 2 times',
    );
    const underWay = await approved();
    await fixture.service.take(approvalRequirement());
    expect((await pages().reject(BOB, underWay, 'no')).outcome).toContain('perhaps too late');
  });

  it('lists a grant in use apart, whatever was opened or closed since', async () => {
    const id = await approved(grant(5), 1);
    for (let i = 0; i < 11; i++) await approved(approvalRequirement(`closed ${i}`), 1);
    for (let i = 0; i < 101; i++)
      await fixture.ask(approvalRequirement('open', { requester: `${SETTLE}${i}` }));
    const list = await pages().list(CAROL);
    expect(list).toMatchObject({
      approved: [{ id, used: 1, uses: 5 }],
      isApprovedComplete: true,
      isOpenComplete: false,
    });
    expect([list.open.length, list.recent.length]).toEqual([100, 10]);
  });

  it('counts the reason in bytes, and says by how much it is too long', async () => {
    const id = await fixture.ask();
    expect((await pages().get(BOB, id)).maxReasonBytes).toBe(500);
    expect(await refusalOf(pages().reject(BOB, id, 'ü'.repeat(251)))).toContain(
      'the reason is 502 bytes long in UTF-8, and the limit is 500',
    );
    expect(await pages().reject(BOB, id, 'ü'.repeat(250))).toMatchObject({ state: 'rejected' });
  });
});

describe('a call that is sent again after a lost response', () => {
  const rejections = () =>
    fixture.log.entries.filter(
      ({ operation, decision }) => operation === 'Approvals.Reject' && decision === 'allow',
    );

  it('a rejection succeeds again and is audited once, and anyone else learns who rejected', async () => {
    const id = await approved(grant(5), 1);
    const first = await pages().reject(BOB, id, 'no');
    expect(await pages().reject(BOB, id, 'no')).toEqual(first);
    expect(rejections()).toHaveLength(1);
    const told = 'the approval is already rejected by `bob`: no';
    expect(await refusalOf(pages().reject(CAROL, id, 'no'))).toBe(told);
    expect(await refusalOf(pages().reject(BOB, id, 'another reason'))).toBe(told);
  });

  it('a rejection succeeds only once it is audited', async () => {
    const id = await fixture.ask();
    const append = vi
      .spyOn(fixture.log, 'append')
      .mockRejectedValue(new AuditError('AUDIT_UNAVAILABLE', 'full'));
    for (const _attempt of [1, 2]) {
      expect((await failureOf(pages().reject(BOB, id, 'no'))).reason).toBe('AUDIT_UNAVAILABLE');
    }
    append.mockRestore();
    await pages().reject(BOB, id, 'no');
    expect(rejections()).toHaveLength(1);
  });

  it('a vote is reported as recorded, also once the request is used', async () => {
    const id = await approved();
    expect(await refusalOf(fixture.approve(id, 1))).toContain('`bob` has already approved this request');
    (await fixture.service.take(approvalRequirement())).keep();
    expect(await refusalOf(fixture.approve(id, 1))).toBe(
      '`bob` has already approved this request: the approval is already used',
    );
    expect(await refusalOf(fixture.approve(id, 2))).toBe('the approval is already used');
  });
});

it('says why the content of a used request is gone, but only to its approvers', async () => {
  const attachment = Buffer.from('a release');
  const content = {
    kind: 'attached',
    sha256: hash('sha256', attachment, 'base64url'),
    bytes: attachment.length,
  };
  const asked = approvalRequirement('', { content, attachment });
  const id = await approved(asked);
  expect((await pages().get(BOB, id)).contentGone).toBeUndefined();
  await fixture.service.take(asked);
  const why = 'The request is already used, so its content is deleted.';
  expect((await pages().get(BOB, id)).contentGone).toBe(why);
  expect(await pages().attachment(BOB, id)).toBe(why);
  expect(await pages().attachment(as('mallory'), id)).toBeUndefined();
});

describe('a passkey vote after a restart', () => {
  const MOVED = 'https://localhost:8445';

  async function voteAndRestart(relyingParty: object | undefined): Promise<string> {
    const id = await fixture.ask();
    await voteWithPasskey(id);
    options.relyingParty = relyingParty;
    await fixture.restart();
    return id;
  }

  it('says that the address of the page has changed, and can be cast again', async () => {
    const id = await voteAndRestart({ id: 'localhost', origins: [MOVED] });
    const lost = expect.stringContaining(`voted at ${ORIGIN}, which is not`);
    expect(await pages().get(ALICE, id)).toMatchObject({ approvals: 0, votes: [{ lost }], vote: 'none' });
    await voteWithPasskey(id, MOVED);
    expect(await pages().get(ALICE, id)).toMatchObject({ approvals: 1, votes: [{ lost: '' }] });
  });

  it('says that the page is no longer served', async () => {
    const id = await voteAndRestart(undefined);
    expect((await fixture.seen(id)).votes).toMatchObject([
      { lost: expect.stringContaining('does not serve') },
    ]);
  });

  it('still counts if the port changes at each start, but a new vote needs the current port', async () => {
    const id = await voteAndRestart({ id: 'localhost', origins: [MOVED], hasRandomPort: true });
    expect(await pages().get(ALICE, id)).toMatchObject({ approvals: 1, votes: [{ lost: '' }] });
    const other = await fixture.ask(approvalRequirement('other'));
    expect(await refusalOf(voteWithPasskey(other))).toContain("was not made on the approvers' pages");
  });

  it('does not count under another host name, even if the port changes at each start', async () => {
    const id = await voteAndRestart({ id: 'other.test', origins: [], hasRandomPort: true });
    expect(await pages().get(ALICE, id)).toMatchObject({ approvals: 0 });
  });
});

it("under joint quorums, refuses a passkey that only another group's quorum accepts", async () => {
  fixture.groups.set('security', new Set(['carol']));
  const each = [
    { ...QUORUM, methods: ['jws'] },
    { ...QUORUM, approvals: 1, groups: ['security'] },
  ];
  const id = await fixture.ask(
    approvalRequirement(undefined, {}, { groups: ['treasury', 'security'], each }),
  );
  expect(await pages().get(ALICE, id)).toMatchObject({ canApprove: false, canReject: true });
  expect(await pages().get(CAROL, id)).toMatchObject({ canApprove: true });
  expect(await refusalOf(voteWithPasskey(id))).toContain('which the rule does not allow');
});
