/** What a request is handed to once its method is known. */

import type { Failure } from '../../common/errors/failure.ts';
import type { Caller, Connected } from '../../identity/caller.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import type { KeyUseMethod } from '../../proto/methods.ts';

/** One undecoded request, from whatever carried it here. */
export interface IncomingRequest {
  readonly connection: number;
  readonly method: number;
  /** `performance.now()`, milliseconds. */
  readonly deadline: number;
  readonly payload: Uint8Array;
  /** The metadata `lastmile-credential`; of a message of a stream, its stream's. */
  readonly credential?: string | undefined;
  /** The metadata `lastmile-proof`. */
  readonly proof?: string | undefined;
}

/** What a request keeps in memory while it waits. */
export function bytesOf({ payload, credential = '', proof = '' }: IncomingRequest): number {
  return payload.length + credential.length + proof.length;
}

export type Handler = (caller: Caller, call: Call, payload: Uint8Array) => Promise<Uint8Array>;

/** For every method of the KeyUse service. */
export type KeyUseHandlers = Readonly<Record<Exclude<KeyUseMethod, 'SignStream'>, Handler>> & {
  /** One message of a stream: an error is an answer of its own, carrying the caller's request id. */
  readonly signStream: (
    caller: Caller,
    call: (deadline: number, traceparent?: string) => Call,
    deadline: number,
    payload: Uint8Array,
    /** Hears of every refusal and failure, with the cause of what the caller is only told is an internal error. */
    onFailure: (failure: Failure) => void,
  ) => Promise<Uint8Array>;
};

/** For the Attestation service. GetChallenge and Attest are the only handlers that a connection without an identity reaches. */
export interface AttestationHandlers {
  GetChallenge(connected: Connected, payload: Uint8Array): Uint8Array;
  Attest(
    connected: Connected,
    payload: Uint8Array,
  ): Promise<{ readonly bytes: Uint8Array; readonly identity: Caller['identity'] }>;
  readonly GetIdentity: Handler;
}
