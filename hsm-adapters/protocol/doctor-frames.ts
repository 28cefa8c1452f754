/** Defines the frames between `lastmile doctor` and the child process that loads the module. */

import type { NewObject, TokenConfig } from '../adapter.ts';
import type { Algorithm } from '../algorithms.ts';
import type { ProfileOverrides } from '../profiles/profile.ts';

/** The child receives one command and streams its findings, so that a module crash does not lose earlier results. */
export const DoctorFrame = {
  /** broker →: JSON `DoctorCommand`. */
  Order: 1,
  /** ← process: JSON `DoctorFinding`. */
  Finding: 2,
  /** broker →: empty. Ends the command between two calls, because a killed module may leave half a key behind. */
  Stop: 3,
} as const;

export type DoctorCommand =
  | {
      readonly part: 'inventory';
      readonly module: string;
      readonly libraryParameters?: string | undefined;
      readonly deepBind?: boolean | undefined;
    }
  | {
      readonly part: 'examination';
      readonly module: string;
      readonly profile: string;
      readonly overrides?: object | undefined;
      readonly serial?: string | undefined;
      readonly label?: string | undefined;
      readonly pin: { readonly file: string } | undefined;
      readonly role?: TokenConfig['role'];
      readonly require?: TokenConfig['require'];
      readonly sessions: number;
      /** Skips every test that creates a key. */
      readonly isReadOnly?: boolean;
    }
  /** Removes test keys. Send it only with a PIN that the token has just accepted. */
  | {
      readonly part: 'removal';
      readonly module: string;
      readonly profile: string;
      readonly overrides?: object | undefined;
      readonly serial?: string | undefined;
      readonly label?: string | undefined;
      readonly pin: { readonly file: string } | undefined;
      readonly role?: TokenConfig['role'];
      readonly keys: readonly TrialKey[];
    };

/** A test key's CKA_ID in hex, and its unique label. */
export type TrialKey = Pick<NewObject, 'ckaId' | 'label'>;

export interface InventoryMechanism {
  readonly name: string;
  readonly minKeySize: number;
  readonly maxKeySize: number;
  /** The mechanism's flags as the token reports them: sign, verify, encrypt and so on. */
  readonly uses: readonly string[];
}

export interface InventoryToken {
  readonly label: string;
  readonly serial: string;
  readonly manufacturer: string;
  readonly model: string;
  readonly firmware: string;
  readonly initialised: boolean;
  readonly pinInitialised: boolean;
  readonly pinCountLow: boolean;
  readonly pinFinalTry: boolean;
  readonly pinLocked: boolean;
  readonly pinBytes: { readonly least: number; readonly most: number };
  /** Undefined if the token reports no limit. */
  readonly maxSessions: number | undefined;
  readonly mechanisms: readonly InventoryMechanism[];
}

export interface Inventory {
  readonly manufacturer: string;
  readonly library: string;
  readonly libraryVersion: string;
  readonly cryptokiVersion: string;
  readonly tokens: readonly InventoryToken[];
  readonly silentSlots: readonly string[];
}

export type DoctorFinding =
  /** Announces the next step. After a crash, the last one identifies the cause. */
  | { readonly kind: 'step'; readonly step: string }
  | { readonly kind: 'warning'; readonly message: string }
  | { readonly kind: 'inventory'; readonly inventory: Inventory }
  | {
      readonly kind: 'login';
      readonly outcome: 'accepted' | 'rejected' | 'deferred' | 'error' | 'not-tried';
      readonly why?: string;
    }
  | { readonly kind: 'sessions'; readonly opened: number; readonly refusedWith?: string | undefined }
  /** Sent for the configured profile, and again after the corrections. */
  | {
      readonly kind: 'algorithm';
      readonly algorithm: Algorithm;
      readonly works: boolean;
      /** The failing call and its return code. */
      readonly why?: string | undefined;
      /** Set if only a session key could be tested: the reason that `keys create` would fail. */
      readonly notCreated?: string | undefined;
      /** True if the test ran with a token object. */
      readonly hasStoredKey: boolean;
    }
  /** A confirmed correction. `overrides` includes the configured ones and all earlier corrections. */
  | { readonly kind: 'fix'; readonly overrides: ProfileOverrides; readonly reasons: readonly string[] }
  | { readonly kind: 'unfixable'; readonly says: string }
  | { readonly kind: 'wrapping'; readonly type: string; readonly why: string | undefined }
  /** A test key. It is reported before its creation and after its removal. */
  | (TrialKey & { readonly kind: 'trial-key'; readonly is: 'made' | 'removed' })
  /** The process has finished, and stays logged in until it gets `Stop`. */
  | { readonly kind: 'holding' }
  | { readonly kind: 'failed'; readonly why: string }
  | { readonly kind: 'done' };
