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
  /** True if the command names a member that has not confirmed its change. */
  readonly isUnconfirmed: boolean;
}

/** The ways in which a deployment can lose the audit entry of a use. */
export type Loss = 'restore' | 'leave' | 'lost-disk' | 'reverted-member' | 'reverted-broker';

/** What a response released. */
export interface Result {
  /** Identifies what the broker built or generated. Undefined if the request supplies all the content. */
  readonly content?: string;
  /** These two have the form that audit entries use. */
  readonly signature?: string;
  readonly serial?: string;
}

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
  /** The file of a checksum list that it signs. */
  readonly file?: string;
  /** Set for a success. */
  readonly result?: Result;
  /** The audit entry that its response names. */
  readonly entry?: Readonly<Record<string, unknown>>;
  /** The first request with the same `request_id`, if this is a retry. */
  readonly retryOf?: Use;
  /** The earlier try that released the same content. */
  readonly repeats?: Use;
  /** The time of the first try that may have paid for its content. */
  readonly paidAt: number;
  /** True for the retry of a success that the deployment must still remember. */
  readonly isFree?: boolean;
  /** True if it is free, or if it takes over the charge of a try that has just failed. */
  readonly sharesCharge?: boolean;
  /** True if its broker lost the database while it ran. */
  readonly wasCutOff?: boolean;
  /** True if its broker could not write to the database when it ended. */
  readonly lackedDatabase?: boolean;
  /** How often the HSMs have signed its result's content so far. */
  readonly signings?: number;
  /** The key's newest active version at its broker. */
  readonly activeVersion?: number;
  /** The outcomes of the requests that were sent at the same moment. */
  readonly concurrent?: readonly (Outcome & Pick<Use, 'fields'>)[];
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
  /** The caller's address, if it is not the usual one. */
  readonly from?: string;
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

/** A refused retry says `performed: unknown` if an earlier try ran, but these reasons show that it did not run itself. */
const DECISIONS = ['RATE_LIMITED', 'POLICY_DENIED', 'APPROVAL_REQUIRED', 'CREDENTIAL_FROZEN'];

/** A try may keep its charge only if the key may have been used, or if a write may have gone unacknowledged. */
export function mayHaveSpent(use: Use): boolean {
  if (DECISIONS.includes(use.refusal?.reason)) return false;
  return mayHaveRun(use) || use.wasCutOff === true;
}

/** True for a success whose content no earlier try has released. */
export function isNewRelease(use: Use): boolean {
  return hasSucceeded(use) && use.repeats === undefined;
}

/** Limits are reserved before approvals and the HSM, so a request that lacked either held its share until it failed. */
export function mayHaveReserved(use: Use): boolean {
  if (mayHaveSpent(use)) return true;
  if (['TOKEN_UNREACHABLE', 'APPROVAL_REQUIRED'].includes(use.refusal.reason)) return true;
  // The key is active, but no token has it.
  return use.refusal.reason === 'KEY_UNUSABLE' && !use.lacksActiveVersion;
}
