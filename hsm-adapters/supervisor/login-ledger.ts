/** Defines the login ledger, the durable record that prevents PIN retries across restarts. */

import type { Device } from '../adapter.ts';

/** `deferred`: the device was busy or absent, so the attempt used no PIN retry and may be repeated. */
export type LoginOutcome = 'accepted' | 'rejected' | 'deferred';

/** The token's PIN retry flags. `isUncounted` is true if they are reliable and show no wrong PIN. */
export interface PinFlags {
  readonly isUncounted: boolean;
  /** True if the flags show a wrong PIN, whether or not they are reliable. */
  readonly isCounted: boolean;
  /** True if the flags were just read, with no wait since. */
  readonly isFresh: boolean;
}

/** A login is blocked by another broker's past or ongoing login attempt. */
export interface LoginConflict {
  /** True if the block is temporary: the ledger has waited, so call it again. Otherwise an operator must act. */
  readonly isPassing: boolean;
  readonly why: string;
}

/**
 * The broker's state implements this; workers never write to it. An attempt with no outcome, because the worker or
 * machine died, counts as a used PIN retry unless the token's flags show that no wrong PIN was counted.
 */
export interface LoginLedger {
  /**
   * Send Login only if this resolves to a number, which means that the attempt is durable. Any other result means that
   * an earlier attempt, possibly since `lookup`, forbids it. `isUncounted` makes an unfinished attempt harmless.
   */
  recordAttempt(
    tokenSerial: string,
    pinReference: string,
    isUncounted: boolean,
    flags?: Omit<PinFlags, 'isUncounted'>,
  ): Promise<number | 'rejected' | 'unfinished' | LoginConflict>;
  /** Records that the attempt's worker exited without an outcome, so that other brokers stop waiting for one. */
  recordNoOutcome?(tokenSerial: string): Promise<void>;
  recordOutcome(tokenSerial: string, pinReference: string, outcome: LoginOutcome): Promise<void>;
  lookup(tokenSerial: string, pinReference: string): Promise<'clear' | 'rejected' | 'unfinished'>;
  /** Clears the token's login attempts, for `tokens unblock`. */
  clear(tokenSerial: string): Promise<void>;
  /** Keeps a quarantined token out of service across restarts. Rejects if the record is not durable. */
  recordFinding(tokenSerial: string, finding: string): Promise<void>;
  finding(tokenSerial: string): Promise<string | undefined>;
  /** Clears the finding that blocks the token, for `tokens unblock`. */
  clearFinding(tokenSerial: string): Promise<void>;
  /** Returns the serial pinned to this token name and label, or undefined if no login is known. */
  knownSerial(name: string, label: string): string | undefined;
  /** Pins a first or accepted serial. Do not log in if it throws: durability, or being the first login, is uncertain. */
  rememberSerial(name: string, label: string, tokenSerial: string): void;
  /** Returns the devices that have had this token name, one per serial. */
  devices(name: string): readonly Device[];
  /** Records a new or changed device before login. Do not log in if it throws, because the record is not durable. */
  rememberDevice(name: string, device: Device): void;
}
