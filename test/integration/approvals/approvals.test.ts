// @module-tag acceptance
// @module-tag from-sources
// @module-tag starts-first

import { execFileSync } from 'node:child_process';
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import {
  type ApprovalRequest,
  approvalDigest,
  approvalDocument,
  contentProof,
  type VoteSignature,
} from '../../../broker/approvals/request/approval-request.ts';
import { verifyVote } from '../../../broker/approvals/signatures/vote-signature.ts';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { sha256Text } from '../../../broker/keys/algorithms.ts';
import type { ApproverKey } from '../../../policy/quorum.ts';
import { passkeyAssertion } from '../../fakes/approvals/passkey.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';
import { approver, idOf, KEY, PAGES, RULE, startTreasury, type Treasury, writeProfiles } from './treasury.ts';

/**
 * A settlement service needs two of three approvers, who use ssh-keygen, a key file and a passkey. Later tests attempt
 * to bypass the quorum.
 */
let treasury: Treasury;
let client: LastmileClient;
let admin: ControlClient;

beforeAll(async () => {
  treasury = await startTreasury();
  await connectAll();
  for (const key of [KEY, 'treasury/batch'])
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
});
afterAll(async () => {
  close();
  await treasury?.instance.stop();
});

async function connectAll(): Promise<void> {
  client = await workload(treasury.instance, 'payments');
  admin = await operator(treasury.instance);
}

function close(): void {
  client?.close();
  admin?.close();
}

/** Restarts the broker. `meanwhile` may change its files while it is stopped. */
async function restart(
  signal: NodeJS.Signals = 'SIGTERM',
  meanwhile: () => void = () => undefined,
): Promise<void> {
  close();
  await treasury.instance.end(signal);
  meanwhile();
  treasury = { ...treasury, instance: await treasury.instance.serveAgain() };
  await writeProfiles(treasury.instance);
  await connectAll();
}

const lastmile = (name: string, ...args: string[]): Promise<string> =>
  runLastmile(['approvals', ...args, '--as', name, '--instance', treasury.instance.directory]);

const sign = (text: string, key = KEY, options = {}) =>
  client.sign({ key, algorithm: 'ES256', message: Buffer.from(text) }, options);

/** Requests a signature and returns the id of the required approval. */
async function ask(text: string, key = KEY): Promise<string> {
  const error = await refusal(sign(text, key));
  expect(error).toMatchObject({ reason: 'APPROVAL_REQUIRED', performed: 'no' });
  return error.metadata['approval']!;
}

const byAlice = (id: string) =>
  lastmile(
    'alice',
    'approve',
    id,
    '--yes',
    '--ssh-key',
    join(treasury.instance.directory, 'approvers', 'alice'),
  );
const byBob = (id: string) =>
  lastmile(
    'bob',
    'approve',
    id,
    '--yes',
    '--jws-key',
    join(treasury.instance.directory, 'approvers', 'bob.pem'),
  );

async function documentOf(name: string, id: string): Promise<string> {
  await using approvers = await approver(treasury.instance, name);
  return (await approvers.approvals('Get', { id })).approval!.act;
}

async function byCarol(id: string, text: string): Promise<string> {
  const challenge = approvalDigest(await documentOf('carol', id));
  const webauthn = passkeyAssertion(treasury.passkey, {
    challenge,
    rpId: PAGES.id,
    origin: PAGES.origin,
    counter: 1,
  });
  await using approvers = await approver(treasury.instance, 'carol');
  const proof = contentProof(id, Buffer.from(text));
  return (await approvers.approvals('Approve', { id, contentProof: proof, webauthn })).approval!.state;
}

describe('a 2-of-3 quorum', () => {
  it('signs once after SSH and JWS approvals, which verify from the audit log', async () => {
    const id = await ask('pay 100 EUR to DE02 1203');
    expect(await lastmile('alice', 'list')).toContain(id);
    const shown = await lastmile('bob', 'show', id);
    for (const part of ['pay 100 EUR to DE02 1203', PAYMENTS, KEY, RULE, '0 of 2'])
      expect(shown).toContain(part);
    expect(await lastmile('payments', 'show', id)).toContain('| pay 100 EUR to DE02 1203');
    expect(await byAlice(id)).toContain('1 of 2');
    expect(await ask('pay 100 EUR to DE02 1203')).toBe(id);
    expect(await byBob(id)).toContain('the request is approved');
    expect(await lastmile('payments', 'wait', id)).toBe('approved\n');
    const { signature, log } = await sign('pay 100 EUR to DE02 1203');

    const { directory } = treasury.instance;
    const { pem } = await client.getPublicKey({ key: KEY });
    writeFileSync(join(directory, 'key.pem'), pem);
    writeFileSync(join(directory, 'message'), 'pay 100 EUR to DE02 1203');
    writeFileSync(join(directory, 'signature'), der(signature));
    const said = execFileSync(
      'openssl',
      ['dgst', '-sha256', '-verify', 'key.pem', '-signature', 'signature', 'message'],
      {
        cwd: directory,
        encoding: 'utf8',
      },
    );
    expect(said).toContain('Verified OK');

    // The audit log alone suffices to verify both approvals.
    const all = await entries(admin, { limit: 100 });
    const use = all.find(({ leaf }) => leaf === log.leafIndex)!;
    const cited = (use as unknown as { inputs: { approval: { id: string; votes: number[] } } }).inputs
      .approval;
    expect(cited.id).toBe(id);
    expect(cited.votes).toHaveLength(2);
    const people: string[] = [];
    for (const leaf of cited.votes) {
      const { detail } = all.find((entry) => entry.leaf === leaf)! as unknown as {
        detail: { act: ApprovalRequest; approver: string; key: ApproverKey; signature: VoteSignature };
      };
      expect(
        await verifyVote(detail.signature, detail.key, approvalDocument(detail.act), undefined),
      ).toBeDefined();
      expect(detail.act.content).toEqual({
        kind: 'attached',
        bytes: 24,
        sha256: sha256Text(Buffer.from('pay 100 EUR to DE02 1203')),
      });
      people.push(detail.approver);
    }
    expect(people).toEqual(['alice', 'bob']);
    expect(JSON.stringify(all)).not.toContain('DE02 1203');
    const audited = await runLastmile(['audit', 'show', String(log.leafIndex), '--instance', directory]);
    expect(audited).toMatch(
      /approved by alice \(sshsig, entry \d+\): the signature verifies\napproved by bob \(jws, entry/,
    );
    // An auditor fetches the policy too, or supplies it.
    const asAuditor = ['audit', 'show', String(log.leafIndex), '--as', 'auditor', '--instance', directory];
    expect(await runLastmile(asAuditor)).toContain('approved by alice');
    const then = join(directory, 'policy.then.yaml');
    await runLastmile(['policy', 'show', '--out', then, '--instance', directory]);
    expect(await runLastmile([...asAuditor, '--policy', then])).toContain('approved by alice');
    // A replay is another request.
    expect(await ask('pay 100 EUR to DE02 1203')).not.toBe(id);
  });

  it('completes a waiting sign request after one approver votes with a passkey and another with an SSH signature file', async () => {
    const waiting = sign('pay 7', KEY, { waitForApproval: true, deadlineMs: 120_000 });
    let id = '';
    await using approvers = await approver(treasury.instance, 'alice');
    waiting.catch(() => undefined);
    for (let cursor = 0; id === '';) {
      const changes = await approvers.approvals('Watch', { cursor });
      cursor = changes.cursor;
      id =
        changes.approvals.find(
          ({ act, state }) => act.includes(sha256Text(Buffer.from('pay 7'))) && state === 'open',
        )?.id ?? '';
    }
    expect(await byCarol(id, 'pay 7')).toBe('open');
    const { directory } = treasury.instance;
    const document = await documentOf('alice', id);
    const exported = await lastmile('alice', 'show', id, '--signing-input');
    expect(exported.split('\n')).toEqual(expect.arrayContaining(['  | pay 7', document]));
    const made = treasury.ssh.sign(document) as { signature: string };
    writeFileSync(join(directory, 'made.sig'), made.signature);
    await lastmile('bob', 'approve', id, '--approver', 'alice', '--signature', join(directory, 'made.sig'));
    expect((await waiting).signature).toHaveLength(64);
  });

  it('ends a wait when its connection is replaced, and the client resumes it', async () => {
    const id = await ask('pay 7a');
    await editYaml(treasury.instance, (yaml) => yaml.setIn(['limits', 'max_connection_age'], '5s'));
    await reload(admin);
    const stop = new AbortController();
    const interruptions: unknown[] = [];
    const onRetry = (_retry: number, error: unknown) => interruptions.push(error);
    const options = { waitForApproval: true, deadlineMs: 120_000, signal: stop.signal, onRetry };
    const waiting = refusal(sign('pay 7a', KEY, options));
    const metadata = { approval: id, state: 'open', ask_again: 'true' };
    await expect
      .poll(() => interruptions)
      .toContainEqual(expect.objectContaining({ metadata: expect.objectContaining(metadata) }));
    stop.abort();
    expect((await waiting).reason).toBe('CANCELLED');
    await editYaml(treasury.instance, (yaml) => yaml.deleteIn(['limits', 'max_connection_age']));
    await reload(admin);
  });

  it("keeps the approval open when the caller's wait times out", async () => {
    const id = await ask('pay 8');
    const { reason } = await refusal(sign('pay 8', KEY, { waitForApproval: true, deadlineMs: 700 }));
    // On a stalled machine the client's timer can win. key-use-approvals.test.ts checks the broker's lead on a fake clock.
    expect(reason).toBeOneOf(['APPROVAL_REQUIRED', 'DEADLINE_EXCEEDED']);
    expect(await refusal(sign('pay 8', KEY))).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      performed: 'no',
      metadata: { approval: id },
    });
  });

  it('approvers can review and approve a 20 KB message as an attached file, and `audit show` verifies the approval', async () => {
    const long = `pay ${'1'.repeat(20_000)} EUR`;
    const id = await ask(long);
    const read = join(treasury.instance.directory, 'read');
    await lastmile('alice', 'show', id, '--attachment', read);
    const keys = join(treasury.instance.directory, 'approvers');
    await lastmile('alice', 'approve', id, '--yes', '--attachment', read, '--ssh-key', join(keys, 'alice'));
    await lastmile('bob', 'show', id, '--attachment', read);
    await lastmile('bob', 'approve', id, '--yes', '--attachment', read, '--jws-key', join(keys, 'bob.pem'));
    const { log } = await sign(long);
    const { directory } = treasury.instance;
    expect(await runLastmile(['audit', 'show', String(log.leafIndex), '--instance', directory])).toContain(
      'approved by bob',
    );
  });

  it('makes a rejection final and rate-limits the requester', async () => {
    const id = await ask('pay 666 to Mallory');
    await byAlice(id);
    const waiting = refusal(sign('pay 666 to Mallory', KEY, { waitForApproval: true }));
    await lastmile('bob', 'reject', id, '--reason', 'not our account');
    expect((await waiting).message).toContain('not our account');
    await expect(byCarol(id, 'pay 666 to Mallory')).rejects.toMatchObject({
      message: expect.stringContaining('already rejected'),
    });
    expect(await refusal(sign('pay 666 to Mallory'))).toMatchObject({ reason: 'RATE_LIMITED' });
    expect(await lastmile('carol', 'list', '--all')).toContain('rejected');
  });
});

describe('attempts to bypass approval', () => {
  // The rejection above rate-limits its rule, so these tests use another rule.
  const attack = 'treasury/batch';

  it('denies non-approvers access, and denies self-approval by the requester', async () => {
    const id = await ask('x', attack);
    for (const name of ['billing', 'operator', 'auditor']) {
      await using stranger = await approver(treasury.instance, name);
      const reasons = [
        stranger.approvals('Get', { id }),
        stranger.approvals('GetAttachment', { id }),
        stranger.approvals('Approve', { id, jws: 'a.b.c' }),
        stranger.approvals('Reject', { id, reason: 'no' }),
        ...(name === 'billing' ? [stranger.approvals('List', { all: true })] : []),
        ...(name === 'operator' ? [] : [stranger.approvals('Withdraw', { id })]),
        stranger.approvals('Watch', { cursor: 0 }),
      ].map(async (call) => (await refusal(call)).reason);
      expect(new Set(await Promise.all(reasons))).toEqual(new Set(['POLICY_DENIED']));
    }
    await using requester = await approver(treasury.instance, 'payments');
    expect((await requester.approvals('Get', { id })).approval!.state).toBe('open');
    expect((await refusal(requester.approvals('Approve', { id, jws: 'a.b.c' }))).reason).toBe(
      'POLICY_DENIED',
    );
    expect((await refusal(requester.approvals('List', {}))).reason).toBe('POLICY_DENIED');
    expect((await refusal(requester.approvals('AcceptState', { reason: 'mine' }))).reason).toBe(
      'POLICY_DENIED',
    );
  });

  it('rejects a vote signed with the wrong key, document, origin, namespace or approver', async () => {
    const id = await ask('x', attack);
    const document = await documentOf('alice', id);
    await using alice = await approver(treasury.instance, 'alice');
    const { ssh, instance } = treasury;
    const other = new (ssh.constructor as new (directory: string, name: string) => typeof ssh)(
      join(instance.directory, 'approvers'),
      'mallory',
    );
    const origin = document.replace(/"origin":"[^"]*"/, '"origin":"another.example/broker"');
    for (const made of [
      other.sign(document),
      ssh.sign(origin),
      ssh.sign(document, 'file'),
      ssh.sign(document.slice(1)),
    ]) {
      const { signature } = made as { signature: string };
      expect((await refusal(alice.approvals('Approve', { id, sshsig: signature }))).reason).toBe(
        'POLICY_DENIED',
      );
    }
    const { signature } = ssh.sign(document) as { signature: string };
    expect(
      (await refusal(alice.approvals('Approve', { id, approver: 'bob', sshsig: signature }))).reason,
    ).toBe('POLICY_DENIED');
    expect((await refusal(alice.approvals('Approve', { id, sshsig: 'garbage' }))).reason).toBe(
      'REQUEST_INVALID',
    );
    expect((await refusal(alice.approvals('Approve', { id: '../../etc', sshsig: signature }))).reason).toBe(
      'REQUEST_INVALID',
    );
    expect((await alice.approvals('Get', { id })).approval!.approvals).toBe(0);
  });

  it('allows exactly 10 of 50 concurrent requests under an approval for 10 uses', async () => {
    const id = await ask('x', attack);
    expect(await lastmile('bob', 'show', id)).toContain('ANY: a standing grant');
    await byBob(id);
    const all = await Promise.allSettled(Array.from({ length: 50 }, (_, i) => sign(`batch ${i}`, attack)));
    expect(all.filter(({ status }) => status === 'fulfilled')).toHaveLength(10);
    const used = await entries(admin, { key: attack, decision: 'allow', limit: 100 });
    expect(used.filter(({ kind, performed }) => kind === 'key-use' && performed === 'yes')).toHaveLength(10);
    expect(await ask('one more', attack)).not.toBe(id);
  });

  it('does not count the vote of an approver who was frozen or removed from the approver group', async () => {
    const id = await ask('x', attack);
    await byBob(id);
    await admin.admin('Freeze', { kind: 'workload', subject: idOf('bob'), reason: 'INC-1' });
    expect(await ask('x', attack)).toBe(id);
    await admin.admin('Unfreeze', { kind: 'workload', subject: idOf('bob'), reason: 'INC-1' });
    const policy = join(treasury.instance.directory, 'policy.yaml');
    const before = readFileSync(policy, 'utf8');
    writeFileSync(policy, before.replace('treasury: [alice, bob, carol]', 'treasury: [alice, carol]'));
    await admin.admin('ReloadPolicy', {});
    expect(await ask('x', attack)).not.toBe(id);
    writeFileSync(policy, before.replace('uses: 10,', 'uses: 11,'));
    await admin.admin('ReloadPolicy', {});
    expect(await ask('x', attack)).not.toBe(id);
    writeFileSync(policy, before);
    await admin.admin('ReloadPolicy', {});
  });
});

describe('a broker that is killed', () => {
  it('keeps approvals and their use counts across SIGKILL', async () => {
    const id = await ask('x', 'treasury/batch');
    await byAlice(id);
    await restart('SIGKILL');
    for (let i = 0; i < 4; i++) await sign(`batch ${i}`, 'treasury/batch');
    await restart('SIGKILL');
    const all = await Promise.allSettled(
      Array.from({ length: 10 }, (_, i) => sign(`batch ${i}`, 'treasury/batch')),
    );
    expect(all.filter(({ status }) => status === 'fulfilled')).toHaveLength(6);
  });
});

describe('a state database rolled back to an older copy', () => {
  it('blocks only requests that need approval, until `approvals accept-state`', async () => {
    const state = join(treasury.instance.directory, 'state', 'state.db');
    const id = await ask('x', 'treasury/batch');
    await byAlice(id);
    await restart('SIGTERM', () => copyFileSync(state, `${state}.old`));
    for (let i = 0; i < 10; i++) await sign(`batch ${i}`, 'treasury/batch');
    await restart('SIGTERM', () => {
      for (const suffix of ['-wal', '-shm']) rmSync(`${state}${suffix}`, { force: true });
      copyFileSync(`${state}.old`, state);
    });
    expect(await refusal(sign('x', 'treasury/batch'))).toMatchObject({ reason: 'BUSY' });
    await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('goes on') });
    const { directory } = treasury.instance;
    const said = await runLastmile([
      'approvals',
      'accept-state',
      '--reason',
      'restored, INC-2',
      '--instance',
      directory,
    ]);
    expect(said).toContain('void');
    expect(await ask('x', 'treasury/batch')).not.toBe(id);
  });
});

/** Converts r‖s to DER for openssl. */
function der(raw: Uint8Array): Buffer {
  const number = (bytes: Uint8Array): Buffer => {
    let at = 0;
    while (at < bytes.length - 1 && bytes[at] === 0) at++;
    const rest = Buffer.from(bytes.subarray(at));
    const body = rest[0]! >= 0x80 ? Buffer.concat([Buffer.from([0]), rest]) : rest;
    return Buffer.concat([Buffer.from([2, body.length]), body]);
  };
  const body = Buffer.concat([number(raw.subarray(0, 32)), number(raw.subarray(32))]);
  return Buffer.concat([Buffer.from([0x30, body.length]), body]);
}
