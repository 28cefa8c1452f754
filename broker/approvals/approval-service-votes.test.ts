import { createHash, generateKeyPairSync } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { ApproverKey, Quorum } from '../../policy/quorum.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  SETTLE,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { makePasskey, passkeyAssertion } from '../../test/fakes/approvals/passkey.ts';
import { skPublicKey, skSignature } from '../../test/fakes/approvals/ssh-sk.ts';
import {
  approvalDigest,
  approvalDocument,
  contentProof,
  SSHSIG_NAMESPACE,
  type VoteSignature,
} from './request/approval-request.ts';
import type { ApprovalRequirement } from './request/approval-requirement.ts';

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('base64url');

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

describe('a request with attached content', () => {
  const bytes = Buffer.from('a long list of payments');
  const content = { kind: 'attached', sha256: sha256(bytes), bytes: bytes.length } as const;

  it('accepts a vote only with proof that the approver fetched the content', async () => {
    const id = await fixture.ask(approvalRequirement('', { content, attachment: bytes }));
    const alice = fixture.people[0]!;
    const signature = await alice.sign(await fixture.document(id));
    const approve = (proof?: string) => fixture.service.approve(id, alice.id, signature, alice.voter, proof);
    const another = contentProof('another', bytes);
    for (const proof of [undefined, '', content.sha256, another, contentProof(id, Buffer.from('other'))]) {
      expect(await failureOf(approve(proof))).toMatchObject({
        reason: 'REQUEST_INVALID',
        message: expect.stringContaining('fetch and read the content'),
      });
    }
    expect(await approve(contentProof(id, bytes))).toMatchObject({ approvals: 1 });
  });

  it('accepts no vote, and says why, once the content is lost', async () => {
    const id = await fixture.ask(approvalRequirement('', { content, attachment: bytes }));
    fixture.db.sql('DELETE FROM approval_attachment').run();
    expect((await failureOf(fixture.approve(id, 0))).message).toContain('no longer has the content');
  });
});

it("stores the requester's justification outside the document that approvers sign, and keeps it across a restart", async () => {
  const id = await fixture.ask({ ...approvalRequirement(), why: 'month end' });
  expect(await fixture.document(id)).not.toContain('month end');
  expect(await fixture.ask()).toBe(id);
  await fixture.restart();
  expect(await fixture.service.get(id, { approver: 'alice' })).toMatchObject({ why: 'month end' });
});

describe('a two-of-three quorum', () => {
  it('allows one key operation after two approvers vote', async () => {
    const id = await fixture.ask();
    expect(id).toMatch(/^[0-9a-f]{32}$/);
    expect(await fixture.ask()).toBe(id);
    await fixture.approve(id, 0);
    expect((await failureOf(fixture.service.take(approvalRequirement()))).message).toContain('1 of 2');
    await fixture.approve(id, 2);
    expect(await fixture.seen(id)).toMatchObject({
      state: 'approved',
      approvals: 2,
    });
    const use = await fixture.service.take(approvalRequirement());
    expect(use).toMatchObject({ id, votes: [1, 2], isEmergency: false });
    expect(use.record).toMatchObject({
      id,
      use: 1,
      votes: [1, 2],
      signatures: expect.any(String),
    });
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 1 });
  });

  it('audits each vote with the document, key and signature needed to verify it', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    const [opened, first] = fixture.log.of('approval');
    expect(opened).toMatchObject({ subject: SETTLE, operation: 'Approvals.Open', detail: { approval: id } });
    expect(first).toMatchObject({
      subject: 'approver/alice',
      operation: 'Approvals.Approve',
      detail: { approval: id, approver: 'alice', key: fixture.people[0].key, signature: { method: 'jws' } },
    });
    expect(approvalDocument(first!.detail!['act'] as never)).toBe(await fixture.document(id));
  });

  it('an approval cannot be used twice, or for different content, key, version, algorithm or requester', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    const others: ApprovalRequirement[] = [
      approvalRequirement('pay 101 to DE02'),
      approvalRequirement(undefined, { key: 'treasury/other' }),
      approvalRequirement(undefined, { version: 2 }),
      approvalRequirement(undefined, { algorithm: 'ES384' }),
      approvalRequirement(undefined, { operation: 'sign-jwt' }),
      approvalRequirement(undefined, { requester: `${SETTLE}2` }),
      approvalRequirement(undefined, { catalogEntry: '{"key":"changed"}' }),
    ];
    for (const other of others) expect(await fixture.ask(other)).not.toBe(id);
    await fixture.service.take(approvalRequirement());
    expect(await fixture.ask()).not.toBe(id);
  });

  it('counts an approver with two keys once, and never as another approver', async () => {
    const [alice, bob] = fixture.people;
    const more = new (alice.constructor as new (id: string) => typeof alice)('alice');
    fixture.approvers.set('alice', { ...alice.approver, keys: [alice.key, more.key] });
    const id = await fixture.ask();
    await fixture.approve(id, 0);
    const again = await failureOf(
      fixture.service.approve(id, 'alice', await more.sign(await fixture.document(id)), alice.voter),
    );
    expect(again.message).toContain('each approver votes once');
    const forged = await failureOf(
      fixture.service.approve(id, 'bob', await more.sign(await fixture.document(id)), bob.voter),
    );
    expect(forged).toMatchObject({ reason: 'POLICY_DENIED' });
    expect((await fixture.seen(id)).approvals).toBe(1);
    expect(fixture.log.refusals).toMatchObject([
      { operation: 'Approvals.Approve', decision: 'deny' },
      { operation: 'Approvals.Approve', decision: 'deny', reason: 'POLICY_DENIED' },
    ]);
  });

  it('attributes a vote to its signer, even if another approver submits it', async () => {
    const [alice, bob] = fixture.people;
    const id = await fixture.ask();
    const view = await fixture.service.approve(
      id,
      'bob',
      await bob.sign(await fixture.document(id)),
      alice.voter,
    );
    expect(view.votes).toMatchObject([{ approver: 'bob', counts: true }]);
    await fixture.approve(id, 0);
    await fixture.service.take(approvalRequirement());
  });

  it('rejects self-approval', async () => {
    const [alice] = fixture.people;
    fixture.ownRequests = (approver) => approver === 'alice';
    const id = await fixture.ask();
    expect(
      (
        await failureOf(
          fixture.service.approve(id, 'alice', await alice.sign(await fixture.document(id)), alice.voter),
        )
      ).message,
    ).toContain('is the requester');
    await fixture.approve(id, 1);
    expect((await failureOf(fixture.service.take(approvalRequirement()))).reason).toBe('APPROVAL_REQUIRED');
  });

  it('counts only approvers who are enrolled, in the group and unfrozen at the time of use', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    const [alice] = fixture.people;
    fixture.frozen.add(alice.spiffeId);
    expect(await fixture.ask()).toBe(id);
    fixture.frozen.clear();
    const treasury = fixture.groups.get('treasury')!;
    fixture.groups.set('treasury', new Set(['bob', 'carol']));
    expect(await fixture.ask()).toBe(id);
    fixture.groups.set('treasury', treasury);
    fixture.approvers.delete('alice');
    expect(await fixture.ask()).toBe(id);
    fixture.approvers.set('alice', { ...alice.approver, keys: [] });
    expect(await fixture.ask()).toBe(id);
    fixture.approvers.set('alice', alice.approver);
    await fixture.service.take(approvalRequirement());
  });

  it('rejects an approver key that is on one of the broker’s tokens', async () => {
    const [alice] = fixture.people;
    const id = await fixture.ask();
    fixture.tokenKeys.push(alice.publicKey.export({ type: 'spki', format: 'der' }));
    const failure = await failureOf(
      fixture.service.approve(id, 'alice', await alice.sign(await fixture.document(id)), alice.voter),
    );
    expect(failure.message).toContain('token');
    fixture.tokenKeys.pop();
    await fixture.approve(id, 0, 1);
    fixture.tokenKeys.push(alice.publicKey.export({ type: 'spki', format: 'der' }));
    expect(await fixture.ask()).toBe(id);
  });

  it('rejects a signature method that the rule does not allow', async () => {
    const id = await fixture.ask(approvalRequirement(undefined, {}, { methods: ['sshsig', 'webauthn'] }));
    const [alice] = fixture.people;
    const failure = await failureOf(
      fixture.service.approve(id, 'alice', await alice.sign(await fixture.document(id)), alice.voter),
    );
    expect(failure.message).toContain('jws, which the rule does not allow');
  });

  it('rejects a signature for another broker, another request or an arbitrary document', async () => {
    const [alice] = fixture.people;
    const id = await fixture.ask();
    for (const wrong of [
      (await fixture.document(id)).replace(fixture.log.origin, 'log.example.org/other'),
      await fixture.document(await fixture.ask(approvalRequirement('another'))),
      '{}',
    ])
      expect(
        (await failureOf(fixture.service.approve(id, 'alice', await alice.sign(wrong), alice.voter))).reason,
      ).toBe('POLICY_DENIED');
    const garbage = fixture.service.approve(
      id,
      'alice',
      { method: 'jws', signature: 'garbage' },
      alice.voter,
    );
    expect((await failureOf(garbage)).reason).toBe('REQUEST_INVALID');
  });
});

describe('user presence', () => {
  const party = { id: 'localhost', origins: ['https://localhost:7445'] };
  const sk = generateKeyPairSync('ed25519');
  const passkey = makePasskey();
  const alone = (more: Partial<Quorum> = {}): ApprovalRequirement =>
    approvalRequirement(undefined, {}, { approvals: 1, ...more });

  async function vote(
    flags: number,
    method: 'sshsig' | 'webauthn',
    asked: ApprovalRequirement,
  ): Promise<unknown> {
    const [alice] = fixture.people;
    const keys: ApproverKey[] = [
      { method: 'sshsig', publicKey: skPublicKey(sk.publicKey, 'ssh:') },
      { method: 'webauthn', credentialId: passkey.credentialId, publicKey: passkey.publicKey },
    ];
    fixture.approvers.set('alice', { ...alice.approver, keys });
    const id = await fixture.ask(asked);
    const message = await fixture.document(id);
    const signature: VoteSignature =
      method === 'sshsig'
        ? {
            method,
            signature: skSignature(sk, {
              application: 'ssh:',
              namespace: SSHSIG_NAMESPACE,
              message,
              flags,
              counter: 1,
            }),
          }
        : {
            method,
            ...passkeyAssertion(passkey, {
              challenge: approvalDigest(message),
              rpId: party.id,
              origin: party.origins[0]!,
              flags,
            }),
          };
    await fixture.service.approve(id, 'alice', signature, alice.voter);
    return fixture.service.take(asked);
  }

  beforeEach(async () => {
    await fixture.close();
    fixture = await ApprovalFixture.start({ relyingParty: party });
  });

  it('requires presence for FIDO keys, and also user verification for passkeys', async () => {
    expect((await failureOf(vote(0, 'sshsig', alone()))).message).toContain('without user presence');
    expect((await failureOf(vote(0, 'webauthn', alone()))).message).toContain('without user presence');
    expect((await failureOf(vote(1, 'webauthn', alone()))).message).toContain('did not verify its user');
    await vote(1, 'sshsig', alone());
    await vote(5, 'webauthn', alone());
  });

  it('is not required when the rule waives it', async () => {
    await vote(0, 'sshsig', alone({ withoutPresence: true }));
    await vote(0, 'webauthn', alone({ withoutPresence: true }));
  });
});

describe('rejection and access control', () => {
  it('a rejection is final, requires a reason and starts a cooldown', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    const [, , carol] = fixture.people;
    expect((await failureOf(fixture.service.reject(id, ' ', carol.voter))).reason).toBe('REQUEST_INVALID');
    const waiting = failureOf(
      fixture.service.approved(
        await fixture.ask(approvalRequirement('waits', {}, { approvals: 3 })),
        new AbortController().signal,
      ),
    );
    const toldWhy = { reason: 'RATE_LIMITED', message: expect.stringContaining('rejected: wrong account') };
    expect(await fixture.service.reject(id, 'wrong account', carol.voter)).toMatchObject({
      state: 'rejected',
      reason: 'wrong account',
      closedBy: 'carol',
    });
    // A retry returns the rejection reason, even after a restart.
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject(toldWhy);
    const [alice] = fixture.people;
    expect(
      (
        await failureOf(
          fixture.service.approve(id, 'alice', await alice.sign(await fixture.document(id)), alice.voter),
        )
      ).message,
    ).toContain('already rejected');
    await fixture.restart();
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject(toldWhy);
    fixture.now += 30_000;
    expect(await fixture.ask()).not.toBe(id);
    const other = await fixture.ask(approvalRequirement('other'));
    await fixture.service.reject(other, 'no', carol.voter);
    fixture.now += 30_000;
    expect((await failureOf(fixture.service.take(approvalRequirement('third')))).reason).toBe('RATE_LIMITED');
    fixture.now += 30_000;
    await fixture.ask(approvalRequirement('third'));
    waiting.catch(() => undefined);
  });

  it('an unrelated caller can neither reject nor withdraw a request', async () => {
    const id = await fixture.ask();
    const stranger = { approver: 'mallory', spiffeId: 'spiffe://example.org/human/mallory' };
    expect((await failureOf(fixture.service.reject(id, 'no', stranger))).reason).toBe('REQUEST_INVALID');
    expect((await failureOf(fixture.service.withdraw(id, stranger))).reason).toBe('REQUEST_INVALID');
    expect(await fixture.service.withdraw(id, { spiffeId: SETTLE })).toMatchObject({ state: 'withdrawn' });
  });

  it('hides requests from callers outside the approver group', async () => {
    const id = await fixture.ask();
    expect(await fixture.service.list('alice')).toHaveLength(1);
    expect(await fixture.service.list('mallory')).toHaveLength(0);
    expect(
      await fixture.service.get(id, { approver: 'mallory', spiffeId: 'spiffe://example.org/ns/other' }),
    ).toBeUndefined();
    fixture.groups.set('treasury', new Set(['bob', 'carol']));
    expect(await fixture.service.list('alice')).toHaveLength(0);
    expect(fixture.service.approverOf('spiffe://example.org/human/bob')).toBe('bob');
    fixture.frozen.add('spiffe://example.org/human/bob');
    expect(fixture.service.approverOf('spiffe://example.org/human/bob')).toBeUndefined();
  });
});
