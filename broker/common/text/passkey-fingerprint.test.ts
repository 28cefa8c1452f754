import { expect, it } from 'vitest';
import { partChanges } from '../../../policy/diff/diff-parts.ts';
import { diffLines } from '../../../policy/diff/format-diff.ts';
import { passkeyFingerprint } from './passkey-fingerprint.ts';

it("puts the SHA-256 of a new passkey's bytes in the policy diff", () => {
  const keys = [{ method: 'webauthn', publicKey: Buffer.from('abc').toString('base64url') }];
  const parts = partChanges({}, { approvers: [{ id: 'ann', keys }] });
  expect(diffLines({ parts, access: [], isCut: false }, passkeyFingerprint)).toContain(
    '    fingerprint (SHA-256 of publicKey): ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad',
  );
});
