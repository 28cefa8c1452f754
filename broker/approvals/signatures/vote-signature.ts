/** Verifies an approver's signature in any supported format. It needs only audit log data, so it works offline. */

import { createHash } from 'node:crypto';
import { SshFormatError } from '../../../policy/load/ssh-key.ts';
import type { ApproverKey } from '../../../policy/quorum.ts';
import { approvalDigest, SSHSIG_NAMESPACE, type VoteSignature } from '../request/approval-request.ts';
import { detached, JwsFormatError, jwkToKey, verifyJws } from './jws.ts';
import { AssertionFormatError, coseToSpki, type RelyingParty, verifyAssertion } from './passkey.ts';
import { parseSshPublicKey } from './ssh-wire.ts';
import { type Presence, verifySshSignature } from './sshsig.ts';

export interface VerifiedVote {
  /** The authenticator's presence flags, or undefined if this kind of key has none. */
  readonly presence: Presence | undefined;
}

/** A malformed signature. The message completes a sentence that starts with "the signature". */
export class VoteFormatError extends Error {
  override readonly name = 'VoteFormatError';
}

/** Returns undefined unless `key` signed `document`. @throws VoteFormatError if the signature is malformed */
export async function verifyVote(
  signature: VoteSignature,
  key: ApproverKey,
  document: string,
  party: RelyingParty | undefined,
): Promise<VerifiedVote | undefined> {
  try {
    switch (signature.method) {
      case 'sshsig':
        if (key.method !== 'sshsig') return undefined;
        return verifySshSignature(
          signature.signature,
          key.publicKey,
          SSHSIG_NAMESPACE,
          Buffer.from(document),
        );
      case 'jws':
        if (key.method !== 'jws') return undefined;
        return (await verifyJws(signature.signature, key.publicKey, document))
          ? { presence: undefined }
          : undefined;
      case 'webauthn': {
        if (key.method !== 'webauthn' || key.credentialId !== signature.credentialId || party === undefined)
          return undefined;
        return await verifyAssertion(signature, key.publicKey, approvalDigest(document), party);
      }
      default:
        return signature satisfies never;
    }
  } catch (cause) {
    throw asVoteFormatError(cause);
  }
}

/** Returns the web origin in a passkey's client data. The auditor must decide whether to trust it. */
export function passkeyOriginOf(signature: VoteSignature | undefined): URL | undefined {
  if (signature?.method !== 'webauthn') return undefined;
  try {
    const { origin } = JSON.parse(Buffer.from(signature.clientDataJson, 'base64url').toString('utf8')) as {
      origin: string;
    };
    return new URL(origin);
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof TypeError) return undefined;
    throw error;
  }
}

/** Detaches a JWS payload, because rows and audit entries already hold the document. */
export function storedSignature(signature: VoteSignature): VoteSignature {
  return signature.method === 'jws' ? { method: 'jws', signature: detached(signature.signature) } : signature;
}

/** Returns a DER SubjectPublicKeyInfo. @throws VoteFormatError if the enrolled key is malformed */
export function spkiOf(key: ApproverKey): Buffer {
  try {
    switch (key.method) {
      case 'sshsig':
        return parseSshPublicKey(key.publicKey).key.export({ type: 'spki', format: 'der' });
      case 'jws':
        return jwkToKey(key.publicKey).export({ type: 'spki', format: 'der' });
      case 'webauthn':
        return coseToSpki(key.publicKey);
      default:
        return key satisfies never;
    }
  } catch (cause) {
    throw asVoteFormatError(cause);
  }
}

function asVoteFormatError(cause: unknown): unknown {
  return cause instanceof SshFormatError ||
    cause instanceof JwsFormatError ||
    cause instanceof AssertionFormatError
    ? new VoteFormatError(cause.message, { cause })
    : cause;
}

/** Returns the SHA-256 (base64url) by which a use's audit entry identifies the signature. */
export function signatureDigest(signature: VoteSignature): string {
  let digest = digests.get(signature);
  if (digest === undefined) {
    const parts =
      signature.method === 'webauthn'
        ? [signature.authenticatorData, signature.clientDataJson, signature.signature]
        : [signature.signature];
    digest = createHash('sha256').update(parts.join('.')).digest('base64url');
    digests.set(signature, digest);
  }
  return digest;
}

const digests = new WeakMap<VoteSignature, string>();
