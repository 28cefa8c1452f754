/** The only path from a connection and a request's credential and proof to the `Caller` that handlers receive. */

import type { KeyObject } from 'node:crypto';
import type { Method } from '../../base/methods.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type Caller, type ConnectedPeer, callerName } from '../../identity/caller.ts';
import { clientCertificateOf } from '../../identity/credential/holder.ts';
import type { IncomingRequest } from './handler.ts';

export interface AuthenticationServices {
  readonly credentials?: {
    /** With `boundKey`, the credential is valid only with a proof signed by that key. @throws Failure CREDENTIAL_* */
    open(
      text: string,
      connected: ConnectedPeer,
    ): { readonly identity: Caller['identity']; readonly boundKey: KeyObject | undefined };
  };
  /** Called on dequeue, so that a workload's proofs are verified in arrival order. @throws Failure PROOF_* */
  readonly prove?: (caller: Caller, key: KeyObject, request: IncomingRequest, method: Method) => Caller;
}

/** Only these services use credentials. Operators, auditors and approvers are always identified by their X.509-SVID. */
export const FOR_WORKLOADS: ReadonlySet<Method['service']> = new Set([
  'KeyUse',
  'Attestation',
  'Health',
  'Reflection',
]);

/** @throws Failure CREDENTIAL_*, PROOF_* */
export function authenticate(
  { credentials, prove }: AuthenticationServices,
  connected: ConnectedPeer,
  request: IncomingRequest,
  method: Method,
): Caller {
  const { credential, proof } = request;
  if ((credential === undefined && proof === undefined) || !FOR_WORKLOADS.has(method.service))
    return bySvid(connected);
  const shown =
    credential === undefined
      ? { identity: bySvid(connected).identity, boundKey: undefined }
      : credentials?.open(credential, connected);
  if (shown === undefined) throw new Failure('CREDENTIAL_INVALID', 'this broker issues no credentials');
  const caller: Caller = { ...connected, identity: shown.identity, over: connected };
  if (proof === undefined) {
    if (shown.boundKey === undefined) return caller;
    throw new Failure(
      'PROOF_MISSING',
      'this credential is bound to a key: send `lastmile-proof`, signed with that key, with each request',
    );
  }
  if (prove === undefined) throw new Failure('PROOF_INVALID', 'this broker does not verify proofs');
  return prove(caller, shown.boundKey ?? clientCertificateOf(connected).publicKey, request, method);
}

/** A credential counts only on a connection that holds its key, so a thief cannot fill the victim's queue. */
export function queueNameBeforeProof(
  { credentials }: AuthenticationServices,
  connected: ConnectedPeer,
  { credential }: IncomingRequest,
): string {
  if (credential === undefined || credentials === undefined) return callerName(connected);
  try {
    const { identity, boundKey } = credentials.open(credential, connected);
    const isOwn = boundKey === undefined || boundKey.equals(clientCertificateOf(connected).publicKey);
    return isOwn ? identity.spiffeId.id : callerName(connected);
  } catch (_refusal) {
    // `authenticate` throws the same error when the request is dequeued.
    return callerName(connected);
  }
}

function bySvid(connected: ConnectedPeer): Caller {
  if (connected.identity !== undefined) return connected;
  throw new Failure(
    'CREDENTIAL_MISSING',
    'a self-signed certificate is not an identity: call Attestation.Attest, and send its credential as `lastmile-credential`',
  );
}
