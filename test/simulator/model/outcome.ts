/** What callers send and receive. */

import type { Limit } from './limits.ts';

export interface Refusal {
  readonly reason?: string;
  readonly message: string;
  readonly performed?: 'no' | 'yes' | 'unknown';
  readonly metadata?: Readonly<Record<string, string>>;
}

/** Exactly one field is set. */
export interface Outcome {
  readonly response?: Readonly<Record<string, unknown>>;
  readonly refusal?: Refusal;
}

export interface CommandResult {
  /** The arguments after `lastmile`. */
  readonly line: string;
  readonly code: number;
  /** Both output streams. */
  readonly printed: string;
  /** The JSON on standard output. */
  readonly answer: unknown;
  readonly refusal: Refusal | undefined;
  /** True if the command says that its change has not reached the cluster's database. */
  readonly isUnsent: boolean;
}

/** The ways in which a deployment can lose the audit entry of a use. */
export type Loss = 'restore' | 'leave' | 'lost-disk' | 'reverted-member' | 'reverted-broker';

/** One request of a workload. */
export interface Use extends Outcome {
  /** Its position among all requests and commands. */
  readonly order: number;
  /** The correct time. */
  readonly at: number;
  readonly host: string;
  readonly workload: string;
  readonly operation: string;
  readonly key: string;
  /** The other fields of the request message. */
  readonly fields: Readonly<Record<string, unknown>>;
  /** The data that it decrypts or verifies. */
  readonly input?: Item;
  /** The message, or the guarded value. */
  readonly content?: string;
  /** The first request with the same `request_id`, if this is a retry. */
  readonly retryOf?: Use;
  /** The outcomes of the requests that were sent at the same moment. */
  readonly concurrent?: readonly Outcome[];
  /** True if the broker that refused it shows no active version, or one that only decrypts or is below the minimum. */
  readonly lacksActiveVersion?: boolean;
  /** True if an HSM without an accident holds the versions that it needs, and shows them to this broker. */
  readonly hasWorkingHsm?: boolean;
  /** True if that holds for another running member. */
  readonly hasAblePeer?: boolean;
  /** True if the broker shows a version of the key as usable that has been destroyed. */
  readonly showsDestroyedVersion?: boolean;
  /** The HSMs that signed its message. */
  readonly signedOn?: readonly string[];
  /** Set if the request is forged or forbidden: the reasons with which a healthy broker refuses it. */
  readonly deserves?: readonly string[];
  lostBy?: Loss;
  /** The documented limit under which its audit entry may have vanished without a gap. */
  unnoticed?: Limit;
}

/** A ciphertext, MAC or signature that a workload keeps. */
export interface Item {
  readonly key: string;
  readonly version: number;
  readonly bytes: Uint8Array;
  /** The plaintext or message. */
  readonly content: Uint8Array;
  readonly madeBy: Use;
  /** Set if another copy of this ciphertext was rewrapped. */
  isLeftBehind?: boolean;
}

export function isSentElsewhere({ refusal }: Outcome): boolean {
  return refusal?.metadata?.cause === 'key-served-elsewhere';
}

export function hasSucceeded({ response }: Outcome): boolean {
  return response !== undefined;
}

export function mayHaveRun({ refusal }: Outcome): boolean {
  return refusal?.performed !== 'no';
}

/** Limits are reserved before the HSM is called, so a request that reached no HSM held its share until it failed. */
export function mayHaveReserved(use: Use): boolean {
  if (mayHaveRun(use)) return true;
  if (use.refusal.reason === 'TOKEN_UNREACHABLE') return true;
  // The key is active, but no token has it.
  return use.refusal.reason === 'KEY_UNUSABLE' && !use.lacksActiveVersion;
}
