/** Approvers for each kind of key, who sign without external programs. */

import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { FlattenedSign } from 'jose';
import {
  approvalDigest,
  JWS_TYPE,
  SSHSIG_NAMESPACE,
  type VoteSignature,
} from '../../broker/approvals/request/approval-request.ts';
import { readApproverKey } from '../../policy/load/approver-key.ts';
import type { ApproverKey } from '../../policy/quorum.ts';
import { makePasskey, passkeyAssertion } from './approvals/passkey.ts';
import { skPublicKey, skSignature } from './approvals/ssh-sk.ts';

export interface Voter {
  readonly key: ApproverKey;
  sign(document: string): Promise<VoteSignature>;
}

export function jwsVoter(
  header: { alg: string; b64?: false; crit?: string[] } = { alg: 'Ed25519' },
  { publicKey, privateKey }: Record<'publicKey' | 'privateKey', KeyObject> = generateKeyPairSync('ed25519'),
): Voter {
  return {
    key: readApproverKey({
      method: 'jws',
      publicKey: JSON.stringify(publicKey.export({ format: 'jwk' })),
    }).key,
    async sign(document) {
      const jws = await new FlattenedSign(Buffer.from(document))
        .setProtectedHeader({ ...header, typ: JWS_TYPE })
        .sign(privateKey);
      return { method: 'jws', signature: `${jws.protected}..${jws.signature}` };
    },
  };
}

export function sshVoter(): Voter {
  const pair = generateKeyPairSync('ed25519');
  const how = { application: 'ssh:', namespace: SSHSIG_NAMESPACE, flags: 5, counter: 1 };
  return {
    key: { method: 'sshsig', publicKey: skPublicKey(pair.publicKey, how.application) },
    sign: async (message) => ({ method: 'sshsig', signature: skSignature(pair, { ...how, message }) }),
  };
}

export function passkeyVoter(): Voter {
  const passkey = makePasskey();
  const page = { rpId: 'approvals.example.org', origin: 'https://approvals.example.org' };
  return {
    key: { method: 'webauthn', credentialId: passkey.credentialId, publicKey: passkey.publicKey },
    sign: async (document) => ({
      method: 'webauthn',
      ...passkeyAssertion(passkey, { ...page, challenge: approvalDigest(document) }),
    }),
  };
}
