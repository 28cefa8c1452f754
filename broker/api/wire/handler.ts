/** Defines the request and handler types that the router uses. */

import type { KeyUseMethod } from '../../base/methods.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { Caller, ConnectedPeer } from '../../identity/caller.ts';
import type { KeyOperation } from '../../keys/key-self-test.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import type { Cause } from '../../proto/causes.ts';
import type { Reason } from '../../proto/reasons.ts';

/** An undecoded request, independent of its transport. */
export interface IncomingRequest {
  readonly connection: number;
  readonly method: number;
  /** `performance.now()`, milliseconds. */
  readonly deadline: number;
  readonly payload: Uint8Array;
  /** The `lastmile-credential` metadata. A stream message inherits its stream's value. */
  readonly credential?: string | undefined;
  readonly proof?: string | undefined;
}

export function bytesOf({ payload, credential = '', proof = '' }: IncomingRequest): number {
  return payload.length + credential.length + proof.length;
}

export type Handler = (caller: Caller, call: Call, payload: Uint8Array) => Promise<Uint8Array>;

export type KeyUseHandlers = Readonly<Record<Exclude<KeyUseMethod, 'SignStream'>, Handler>> & {
  /** Handles one stream message. An error becomes a normal response that carries the caller's request id. */
  readonly signStream: (
    caller: Caller,
    call: (deadline: number, traceparent?: string) => Call,
    deadline: number,
    payload: Uint8Array,
    /** Receives every denial and failure, with the cause of an internal error. Returns the failure to send. */
    onFailure: (failure: Failure) => Failure,
  ) => Promise<Uint8Array>;
};

export interface EndedKeyUse<Begun> {
  readonly workload: string;
  /** Undefined on success. */
  readonly reason: Reason | undefined;
  readonly cause: Cause | undefined;
  /** True if its caller has left, whatever the broker then answered. */
  readonly isCancelled: boolean;
  /** Undefined if the request did not ask for a token. */
  readonly begun: Begun | undefined;
  /** The time that its caller gave it, and the time that it took. */
  readonly timeMs: number;
  readonly elapsedMs: number;
}

/** `began` is called when a request first asks for a token, and `ended` then gets its result exactly once. */
export interface KeyUseObserver<Begun = unknown> {
  began(operation: KeyOperation | undefined): Begun;
  ended(request: EndedKeyUse<Begun>): void;
}

/** The Attestation handlers. A connection without an identity can reach only GetChallenge and Attest. */
export interface AttestationHandlers {
  GetChallenge(connected: ConnectedPeer, payload: Uint8Array): Promise<Uint8Array>;
  Attest(
    connected: ConnectedPeer,
    payload: Uint8Array,
  ): Promise<{ readonly bytes: Uint8Array; readonly identity: Caller['identity'] }>;
  readonly GetIdentity: Handler;
}

/** Handles RenewCertificate, which takes the connection's own certificate and ignores credentials. */
export type RenewalHandler = (
  connected: ConnectedPeer,
  call: Call,
  payload: Uint8Array,
) => Promise<Uint8Array>;
