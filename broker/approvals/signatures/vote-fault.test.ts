import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { ApprovalFixture, failureOf, SshPerson } from '../../../test/fakes/approvals/approval-fixture.ts';
import { makePasskey, passkeyAssertion } from '../../../test/fakes/approvals/passkey.ts';
import { sshString } from '../../proto/ssh-format.ts';
import { approvalDigest, type VoteSignature } from '../request/approval-request.ts';
import { voteFault } from './vote-fault.ts';

let directory: string;
let carol: SshPerson;
let mallory: SshPerson;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-fault-'));
  carol = new SshPerson(directory, 'carol');
  mallory = new SshPerson(directory, 'mallory');
});
afterAll(() => rmSync(directory, { recursive: true }));

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

/** Replaces the key in the signature with its certificate, as OpenSSH does when an agent offers one. */
function withCertificate({ signature }: { readonly signature: string }): VoteSignature {
  const keygen = (...args: readonly string[]) =>
    execFileSync('ssh-keygen', ['-q', ...args], { cwd: directory });
  keygen('-s', 'mallory', '-I', 'carol', '-n', 'carol', 'carol.pub');
  const certificate = Buffer.from(
    readFileSync(join(directory, 'carol-cert.pub'), 'utf8').split(' ')[1]!,
    'base64',
  );
  const blob = Buffer.from(signature.trim().split('\n').slice(1, -1).join(''), 'base64');
  const afterKey = 10 + 4 + blob.readUInt32BE(10);
  const changed = Buffer.concat([blob.subarray(0, 10), sshString(certificate), blob.subarray(afterKey)]);
  return {
    method: 'sshsig',
    signature: `-----BEGIN SSH SIGNATURE-----\n${changed.toString('base64')}\n-----END SSH SIGNATURE-----\n`,
  };
}

describe('diagnosis of invalid vote signatures', () => {
  const faults: readonly [string, (document: string) => VoteSignature, string, RegExp][] = [
    ['a wrong namespace', (act) => carol.sign(act, 'file'), 'namespace', /"file", not lastmile-approval@v1/],
    [
      'an SSH certificate',
      (act) => withCertificate(carol.sign(act) as { readonly signature: string }),
      'certificate',
      /SSH certificate: only the enrolled key/,
    ],
    [
      'a key that is not enrolled',
      (act) => mallory.sign(act),
      'key',
      /SHA256:\S+, which is not enrolled; .*SHA256:/,
    ],
    ['an altered document', (act) => carol.sign(`${act}\n`), 'document', /not over the exact bytes/],
    ['another method', () => ({ method: 'jws', signature: 'a.b.c' }), 'method', /jws.*enrolled: sshsig/],
  ];
  test.each(faults)(
    'rejects the vote with an error that identifies the cause: %s',
    async (_name, sign, kind, text) => {
      const [alice] = fixture.people;
      fixture.approvers.set('alice', {
        ...alice.approver,
        keys: [{ method: 'sshsig', publicKey: carol.publicKey }],
      });
      const id = await fixture.ask();
      const vote = fixture.service.approve(id, 'alice', sign(await fixture.document(id)), alice.voter);
      expect(await failureOf(vote)).toMatchObject({
        reason: 'POLICY_DENIED',
        message: expect.stringMatching(text),
        metadata: { signature_fault: kind },
      });
    },
  );

  test('distinguishes a JWS over the wrong document from one by the wrong key', async () => {
    const [alice, bob] = fixture.people;
    const of = async (signature: VoteSignature) =>
      (await voteFault(signature, [alice.key], 'act', undefined)).kind;
    expect(await of(await alice.sign('another act'))).toBe('document');
    expect(await of(await bob.sign('act'))).toBe('key');
  });

  test('identifies a passkey’s wrong origin, document or credential, or disabled approver pages', async () => {
    const party = { id: 'example.org', origins: ['https://example.org'] };
    const passkey = makePasskey();
    const key = {
      method: 'webauthn',
      credentialId: passkey.credentialId,
      publicKey: passkey.publicKey,
    } as const;
    const sign = (act: string, origin = 'https://example.org') => ({
      method: 'webauthn' as const,
      ...passkeyAssertion(passkey, { challenge: approvalDigest(act), rpId: party.id, origin }),
    });
    const kindOf = async (signature: VoteSignature, keys = [key]) =>
      (await voteFault(signature, keys, 'act', party)).kind;
    expect(await kindOf(sign('another'))).toBe('document');
    expect(await kindOf(sign('act', 'https://evil.example'))).toBe('page');
    expect(await kindOf(sign('act'), [{ ...key, credentialId: 'b3RoZXI' }])).toBe('key');
    expect((await voteFault(sign('act'), [key], 'act', undefined)).kind).toBe('page');
  });
});
