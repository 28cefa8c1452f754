/** The one way from a connection, and the credential and proof of a request, to the `Caller` that a handler is given. */

import type { KeyObject } from 'node:crypto';
import { Failure } from '../../common/errors/failure.ts';
import { type Caller, type Connected, nameOf } from '../../identity/caller.ts';
import { holderOf } from '../../identity/credential/holder.ts';
import type { Method } from '../../proto/methods.ts';
import type { IncomingRequest } from './handler.ts';

export interface Authenticating {
  readonly credentials?: {
    /** `boundKey`: it counts only with a proof made with this key. @throws Failure CREDENTIAL_* */
    open(
      text: string,
      connected: Connected,
    ): { readonly identity: Caller['identity']; readonly boundKey: KeyObject | undefined };
  };
  /**
   * Checks `request.proof` against the workload's `key`, and returns the caller with `isProven`. Called when the request's turn
   * has come, so for one workload in the order of arrival. @throws Failure PROOF_*
   */
  readonly prove?: (caller: Caller, key: KeyObject, request: IncomingRequest, method: Method) => Caller;
}

/** Operators, auditors and approvers are who their X.509-SVID says, whatever else they show. */
const FOR_WORKLOADS: ReadonlySet<Method['service']> = new Set(['KeyUse', 'Attestation', 'Health']);

/** @throws Failure CREDENTIAL_*, PROOF_* */
export function authenticate(
  { credentials, prove }: Authenticating,
  connected: Connected,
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
  if (prove === undefined) throw new Failure('PROOF_INVALID', 'this broker checks no proofs');
  return prove(caller, shown.boundKey ?? holderOf(connected).publicKey, request, method);
}

/**
 * In whose queue a request waits for its proof to be verified. A credential counts here only over a connection that has its key:
 * a thief must not fill its victim's queue.
 */
export function nameBeforeProof(
  { credentials }: Authenticating,
  connected: Connected,
  { credential }: IncomingRequest,
): string {
  if (credential === undefined || credentials === undefined) return nameOf(connected);
  try {
    const { identity, boundKey } = credentials.open(credential, connected);
    const isOwn = boundKey === undefined || boundKey.equals(holderOf(connected).publicKey);
    return isOwn ? identity.spiffeId.id : nameOf(connected);
  } catch (_refusal) {
    // `authenticate` throws it again when the request's turn has come.
    return nameOf(connected);
  }
}

function bySvid(connected: Connected): Caller {
  if (connected.identity !== undefined) return connected;
  throw new Failure(
    'CREDENTIAL_MISSING',
    'a self-signed certificate is no identity: call Attestation.Attest, and send its credential as `lastmile-credential`',
  );
}
