/**
 * Diagnoses why a vote's signature failed to verify, because each cause has a different fix. Only authenticated
 * approvers see the result. It describes the submitted signature and the named signer's enrolled keys, and no other
 * approver.
 */

import type { ApproverKey } from '../../../policy/quorum.ts';
import { approvalDigest, SSHSIG_NAMESPACE, type VoteSignature } from '../request/approval-request.ts';
import { payloadOf, verifyJws } from './jws.ts';
import type { RelyingParty } from './passkey.ts';
import { keyFingerprint, parseSshPublicKey } from './ssh-wire.ts';
import { sshSignatureOrigin } from './sshsig.ts';
import { passkeyOriginOf } from './vote-signature.ts';

/** `kind` becomes `signature_fault` in ErrorInfo. `text` completes a sentence that starts with "the signature". */
interface VoteFault {
  readonly kind: 'method' | 'certificate' | 'key' | 'namespace' | 'document' | 'page';
  readonly text: string;
}

/** @param keys the claimed signer's enrolled keys, none of which verified the signature over `document` */
export async function voteFault(
  signature: VoteSignature,
  keys: readonly ApproverKey[],
  document: string,
  party: RelyingParty | undefined,
): Promise<VoteFault> {
  const ofMethod = keys.filter(({ method }) => method === signature.method);
  if (ofMethod.length === 0) {
    const enrolled = [...new Set(keys.map(({ method }) => method))].join(', ') || 'none';
    return {
      kind: 'method',
      text: `uses the method ${signature.method}, for which no key is enrolled; enrolled: ${enrolled}`,
    };
  }
  switch (signature.method) {
    case 'sshsig':
      return sshFault(signature.signature, ofMethod);
    case 'jws':
      return jwsFault(signature.signature, ofMethod);
    case 'webauthn':
      return passkeyFault(signature, ofMethod, document, party);
    default:
      return signature satisfies never;
  }
}

/** Says why a vote that the broker once accepted no longer verifies, with the approver as the subject. */
export function storedVoteFault(signature: VoteSignature, party: RelyingParty | undefined): string {
  const page = passkeyOriginOf(signature)?.origin;
  if (page === undefined || party?.origins.includes(page)) {
    return 'has a stored signature that does not verify';
  }
  if (party === undefined) return "voted with a passkey, but this broker does not serve the approvers' page";
  return `voted at ${page}, which is not this broker's address for the approvers' page, and must vote again`;
}

const OTHER_DOCUMENT: VoteFault = {
  kind: 'document',
  text: 'was made with an enrolled key, but not over the exact bytes of this approval request',
};

function sshFault(armored: string, keys: readonly ApproverKey[]): VoteFault {
  const { keyType, publicKey, namespace } = sshSignatureOrigin(armored);
  if (keyType.endsWith('-cert-v01@openssh.com')) {
    return {
      kind: 'certificate',
      text: 'was made with an SSH certificate: only the enrolled key itself counts',
    };
  }
  const enrolled = keys.map((key) => parseSshPublicKey(key.publicKey).blob);
  if (!enrolled.some((blob) => blob.equals(publicKey))) {
    const names = enrolled.map(keyFingerprint).join(', ');
    return {
      kind: 'key',
      text: `was made with the key ${keyFingerprint(publicKey)}, which is not enrolled; enrolled: ${names}`,
    };
  }
  if (namespace === SSHSIG_NAMESPACE) return OTHER_DOCUMENT;
  const beginning = JSON.stringify(namespace.slice(0, 64));
  return { kind: 'namespace', text: `uses the namespace ${beginning}, not ${SSHSIG_NAMESPACE}` };
}

/** With a detached payload, a wrong key cannot be distinguished from a wrong document. */
async function jwsFault(compact: string, keys: readonly ApproverKey[]): Promise<VoteFault> {
  const own = payloadOf(compact);
  if (own === undefined) {
    return {
      kind: 'document',
      text: 'does not verify: either the key is not enrolled, or the signed bytes differ from this approval request',
    };
  }
  for (const key of keys) if (await verifyJws(compact, key.publicKey, own)) return OTHER_DOCUMENT;
  return { kind: 'key', text: 'was made with a key that is not enrolled' };
}

function passkeyFault(
  { credentialId, clientDataJson }: Extract<VoteSignature, { method: 'webauthn' }>,
  keys: readonly ApproverKey[],
  document: string,
  party: RelyingParty | undefined,
): VoteFault {
  if (party === undefined)
    return {
      kind: 'page',
      text: 'was made with a passkey, but this broker does not serve the approval pages',
    };
  if (!keys.some((key) => key.method === 'webauthn' && key.credentialId === credentialId))
    return { kind: 'key', text: 'was made with a passkey that is not enrolled' };
  // Verification has already parsed this JSON, so parsing cannot fail.
  const { challenge, origin } = JSON.parse(Buffer.from(clientDataJson, 'base64url').toString('utf8')) as {
    readonly challenge?: unknown;
    readonly origin?: unknown;
  };
  if (!party.origins.some((known) => known === origin))
    return { kind: 'page', text: `was not made on the approvers' pages, ${party.origins.join(', ')}` };
  return challenge === Buffer.from(approvalDigest(document)).toString('base64url')
    ? { kind: 'key', text: 'does not verify with the enrolled passkey' }
    : OTHER_DOCUMENT;
}
