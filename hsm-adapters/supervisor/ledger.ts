/** What a token's supervisor needs kept over restarts. */

import type { Device } from '../adapter.ts';

/** What the token's own flags tell of wrong PINs, beyond `isUncounted`. */
export interface PinFlags {
  readonly isUncounted: boolean;
  /** They show one, whether or not they are known to show all. */
  readonly isCounted: boolean;
  /** They were read just now, not before a wait. */
  readonly isFresh: boolean;
}

/** What other brokers have done, or may be doing, keeps this one from logging in. */
export interface Hindrance {
  /** The ledger has waited a while, and is to be asked again. Otherwise it is for an operator. */
  readonly isPassing: boolean;
  readonly why: string;
}

/**
 * Login attempts, durable before C_Login, findings about tokens, and which token a label stands for. Owned by the
 * broker's state; a worker never writes.
 *
 * An attempt without an outcome (the worker or the machine died in between) counts as spent, unless the token's
 * own flags show that no wrong PIN was counted.
 */
export interface LoginLedger {
  /**
   * Durable when it resolves to a number, that of the attempt: then Login may be sent. Otherwise an earlier one speaks against
   * it, which others may have made since `lookup`. Rejects if it is not known to be durable: then no login happens.
   *
   * @param isUncounted the token's own flags show that no wrong PIN was counted: an unfinished attempt is harmless
   */
  recordAttempt(
    tokenSerial: string,
    pinReference: string,
    isUncounted: boolean,
    flags?: Omit<PinFlags, 'isUncounted'>,
  ): Promise<number | 'rejected' | 'unfinished' | Hindrance>;
  /** The worker of an attempt has ended without an outcome: other brokers need not wait for one. */
  recordNoOutcome?(tokenSerial: string): Promise<void>;
  recordOutcome(tokenSerial: string, pinReference: string, outcome: 'accepted' | 'rejected'): Promise<void>;
  lookup(tokenSerial: string, pinReference: string): Promise<'clear' | 'rejected' | 'unfinished'>;
  /** `tokens unblock`. */
  clear(tokenSerial: string): Promise<void>;
  /** Why the token left service (`quarantine`, a broken rule): it stays out, over restarts. Rejects if it is not durable. */
  recordFinding(tokenSerial: string, finding: string): Promise<void>;
  finding(tokenSerial: string): Promise<string | undefined>;
  /** `tokens unblock`, of a token that is out for this finding. */
  clearFinding(tokenSerial: string): Promise<void>;
  /**
   * The serial that the token of this name in lastmile.yaml has under this label; undefined: none was ever logged into
   * there, as far as can be told.
   */
  knownSerial(name: string, label: string): string | undefined;
  /**
   * Before the first login, and when an operator accepts another. Throws if it is not durable, or if it cannot be told
   * whether it is the first: then no login happens.
   */
  rememberSerial(name: string, label: string, tokenSerial: string): void;
  /** The devices that the token of this name has been, one for each serial. */
  devices(name: string): readonly Device[];
  /** Before a login to a device that is new or has changed. Throws if it is not durable: then no login happens. */
  rememberDevice(name: string, device: Device): void;
}
