/** Defines the frames between the broker and a token worker. */

import type {
  AdapterReason,
  NewObject,
  ObjectQuery,
  Performed,
  TokenConfig,
  TokenInfo,
  UsageApi,
  WrappedImport,
} from '../adapter.ts';
import type { KeyPurpose, KeySpec } from '../algorithms.ts';

/**
 * Numbers are big-endian. `data` extends to the end of the frame.
 *
 * | frame       | direction | payload |
 * | --- | --- | --- |
 * | Start       | broker →  | JSON `WorkerStart` |
 * | Found       | ← worker  | JSON `TokenInfo`: module loaded, token matched, not logged in |
 * | Login       | broker →  | empty: the attempt is recorded, so the worker may call C_Login once |
 * | LoggedIn    | ← worker  | JSON `{ outcome: 'accepted' \| 'rejected' \| 'deferred' \| 'error', ckr?, why? }`: if accepted, the session pool is open |
 * | Sign        | broker →  | u32 object · u8 algorithm (index in ALGORITHMS) · u32 milliseconds left · data |
 * | Encrypt     | broker →  | u32 object · u32 milliseconds left · u32 associated data length · associated data · data |
 * | Decrypt     | broker →  | u32 object · u8 algorithm · u32 milliseconds left · u16 session to avoid (0xffff: none) · u8 IV length · IV · u32 associated data length · associated data · data |
 * | Random      | broker →  | u32 milliseconds left · u32 length |
 * | TokenInfo   | broker →  | empty: calls C_GetTokenInfo as a health probe; Done is empty |
 * | Cancel      | broker →  | empty: drops the request with this id if it has not started; the request is still answered |
 * | Administer  | broker →  | JSON `AdministrationRequest` (bytes as base64) |
 * | Done        | ← worker  | result bytes; for Encrypt: u16 session · 12-byte IV · sealed |
 * | DoneJson    | ← worker  | JSON result of Administer |
 * | Failed      | ← worker  | JSON `WorkerFailure` |
 * | Gone        | ← worker  | JSON `WorkerFailure`: the whole token failed; the worker exits after it, or waits to be killed if a later session's PIN was rejected |
 * | Load        | ← worker  | u32 sessions open · u32 sessions lent · u32 queued: at most twice a second, when changed |
 * | Count       | broker →  | JSON `{ counters?: CounterQuery }` |
 * | Counted     | ← worker  | JSON `WorkerCounts`: one per Count, in order, sent after the replies that it counts |
 * | Stop        | broker →  | empty: finish running calls, call C_Finalize once none is in flight, exit 0 |
 * | Exit        | broker →  | empty: exit without waiting for running calls |
 *
 * Every other request is answered exactly once by Done, DoneJson or Failed with its id. Sign, Encrypt, Decrypt and Random
 * may be `TIMED`. Their Done is then `TIMED` too and starts with two timestamps (shared-clock.ts): session granted, result ready.
 */
export const WorkerFrame = {
  Start: 1,
  Found: 2,
  Login: 3,
  LoggedIn: 4,
  Sign: 5,
  Encrypt: 6,
  Decrypt: 7,
  Random: 8,
  Cancel: 9,
  Administer: 10,
  Done: 11,
  DoneJson: 12,
  Failed: 13,
  Gone: 14,
  Load: 15,
  Stop: 16,
  Count: 17,
  Counted: 18,
  TokenInfo: 19,
  Exit: 20,
} as const;

/** The PIN source: a file, which the worker reads before it drops privileges, or a descriptor. */
export type PinInput =
  { readonly file: string; readonly mayBeSecret?: true } | { readonly descriptor: 5 | 6 };

export interface WorkerStart {
  readonly token: string;
  readonly module: string;
  readonly profile: string;
  readonly overrides?: object | undefined;
  readonly serial?: string | undefined;
  readonly label?: string | undefined;
  /** The serial pinned to the label. It breaks the tie if several tokens have the label. */
  readonly known?: string | undefined;
  readonly pin: PinInput | 'none';
  readonly role?: TokenConfig['role'];
  readonly sessions: number;
  readonly usageApi?: UsageApi | undefined;
  readonly change?: { readonly next: PinInput; readonly receipt: string } | undefined;
}

/** The progress of C_SetPIN. A receipt is one of these, a space and the process id, space-padded to `RECEIPT_BYTES`. */
export const PIN_RECEIPTS = ['unsent', 'begun', 'changed', 'refused'] as const;
export type PinReceipt = (typeof PIN_RECEIPTS)[number];
export const RECEIPT_BYTES = 32;

/** A vendor attribute of each key, or the device's `UsageApi`. */
export type CounterSource = number | 'api';

/** Requests the token's usage counters of these objects. */
export interface CounterQuery {
  readonly source: CounterSource;
  readonly ckaIds: readonly string[];
  /** Those that may be gone. The worker searches for them, because a token can give their handles to other keys. */
  readonly mayBeGone?: readonly string[];
}

/** Objects are named by CKA_ID in hex. One that is in neither `counters` nor `absent` has no readable counter. */
export interface TokenCounters {
  readonly counters: Readonly<Record<string, number>>;
  /** The objects that the token does not have. */
  readonly absent?: readonly string[];
  /** Why no counter could be read. */
  readonly problem?: string;
}

export interface WorkerCounts extends TokenCounters {
  /** Successful C_Sign, C_Encrypt and C_Decrypt calls since the last Counted frame. Omits objects with none. */
  readonly calls: Readonly<Record<string, number>>;
}

export interface WorkerFailure {
  readonly reason: AdapterReason;
  readonly performed: Performed;
  readonly message: string;
  readonly ckr?: string | undefined;
  readonly isIdTaken?: boolean;
}

/** Bytes are base64-encoded. Each result is the JSON form of the corresponding `TokenAdministration` result. */
export type AdministrationRequest =
  | {
      readonly op: 'bind';
      readonly ref: number;
      readonly query: ObjectQuery;
      readonly publicKey?: string | undefined;
    }
  | { readonly op: 'narrow'; readonly query: ObjectQuery; readonly purpose: KeyPurpose }
  | { readonly op: 'release'; readonly ref: number }
  | { readonly op: 'generate'; readonly object: NewObject }
  | { readonly op: 'open-replica-transport' }
  | {
      readonly op: 'generate-replicated';
      readonly object: NewObject;
      readonly destinations: readonly string[];
    }
  | {
      readonly op: 'receive-replica';
      readonly transport: number;
      readonly object: NewObject;
      readonly wrappedKek: string;
      readonly wrappedKey: string;
    }
  | { readonly op: 'close-replica-transport'; readonly transport: number }
  | {
      readonly op: 'import-wrapped';
      readonly request: Omit<WrappedImport, 'blob' | 'publicKey'> & {
        readonly blob: string;
        readonly publicKey?: string | undefined;
      };
    }
  | { readonly op: 'list'; readonly cursor: string }
  | { readonly op: 'destroy'; readonly query: ObjectQuery }
  | { readonly op: 'destroy-bound'; readonly ref: number; readonly publicKey: string }
  /** Calls C_SetPIN as configured by `WorkerStart.change`. */
  | { readonly op: 'change-pin' }
  /** Rereads the token's flags, including its PIN retry flags, without another login. */
  | { readonly op: 'inspect' };

export type { KeySpec, TokenInfo };
