// Schedules publishing and signing: after new entries, on demand, and again after a failure.

import { messageOf } from '../../base/unknown.ts';
import { AuditError } from '../entry/entry.ts';
import { type Clock, sleep } from '../write/clock.ts';
import type { Storage } from '../write/storage.ts';
import type { Publisher, SignedCheckpoint } from './publisher.ts';
import { UnsignedError } from './signers.ts';

/** Messages for callers. The token's own error goes only to the operational log. */
const UNSIGNED: Readonly<Record<UnsignedError['reason'], string>> = {
  KEY_UNUSABLE: 'the audit log is written but not signed: signatures from the log key do not verify',
  TOKEN_UNREACHABLE: 'the audit log is written but not signed: the token with the log key is unavailable',
};

/** Caps the wait after a failed write, so that its alarm does not outlast the full disk and page on its own. */
const WRITE_RETRY_MS = 1000;

interface PublishScheduleOptions {
  readonly publisher: Publisher;
  readonly storage: Storage;
  readonly clock: Clock;
  readonly limits: {
    readonly publishIntervalMs: number;
    readonly freshDelayMs: number;
    readonly reservedBytes: number;
  };
  /** Returns an error if the log is inconsistent, which stops all publishing. */
  readonly inconsistency: () => AuditError | undefined;
  readonly onWarning: (message: string, error: unknown) => void;
}

export class PublishSchedule {
  readonly #options: PublishScheduleOptions;
  #isSpaceLow = false;
  #failure: string | undefined;
  #isUnsigned = false;
  #cancelTimer: (() => void) | undefined;
  #fresh: Promise<void> | undefined;
  #isStopped = false;

  constructor(options: PublishScheduleOptions) {
    this.#options = options;
  }

  get failure(): string | undefined {
    return this.#failure;
  }

  /** Like `failure`, unless the log key is the cause. */
  get writeFailure(): string | undefined {
    return this.#isUnsigned ? undefined : this.#failure;
  }

  /** As measured at the last publish attempt. */
  get isSpaceLow(): boolean {
    return this.#isSpaceLow;
  }

  /** @throws AuditError if writing or signing fails; a retry is then scheduled */
  async publish(): Promise<void> {
    const { publisher, onWarning } = this.#options;
    this.#requireConsistent();
    this.#unschedule();
    try {
      await publisher.publish();
      this.#failure = undefined;
    } catch (cause) {
      this.#requireConsistent();
      const isRepeat = this.#failure === messageOf(cause);
      this.#failure = messageOf(cause);
      this.#isUnsigned = cause instanceof UnsignedError;
      if (cause instanceof UnsignedError) {
        // A sealed token can wait for its custodians for hours.
        if (!isRepeat) onWarning('the audit log could not be signed', cause);
        throw new AuditError(cause.reason, UNSIGNED[cause.reason], cause);
      }
      // An entry that arrived meanwhile has scheduled the whole interval.
      this.#unschedule();
      onWarning('the audit log could not be published', cause);
      throw new AuditError('AUDIT_UNAVAILABLE', 'the audit log could not be published', cause);
    } finally {
      await this.measureSpace();
      if (publisher.hasWork) this.later();
    }
  }

  /** Schedules a publication after the interval, unless one happens sooner. */
  later(): void {
    if (this.#isStopped) return;
    const { clock, limits } = this.#options;
    const longestMs = this.writeFailure === undefined ? Infinity : WRITE_RETRY_MS;
    this.#cancelTimer ??= clock.after(Math.min(limits.publishIntervalMs, longestMs), () => {
      this.#cancelTimer = undefined;
      this.now();
    });
  }

  #unschedule(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  now(): void {
    // publish() has already reported the failure and scheduled a retry.
    this.publish().catch(() => undefined);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  /** Returns the latest checkpoint if it covers `size` entries. Otherwise signs a new one. @throws AuditError */
  async checkpointCovering(size: number): Promise<SignedCheckpoint> {
    const { publisher } = this.#options;
    const known = publisher.checkpoint;
    if (known !== undefined && known.treeSize >= size) return known;
    this.#requireConsistent();
    this.#fresh ??= this.#publishAfterDelay();
    await this.#fresh;
    const signed = publisher.checkpoint;
    if (signed !== undefined && signed.treeSize >= size) return signed;
    throw new AuditError('KEY_UNUSABLE', 'the audit log is written but not signed: it has no key yet');
  }

  #requireConsistent(): void {
    const inconsistency = this.#options.inconsistency();
    if (inconsistency !== undefined) throw inconsistency;
  }

  async #publishAfterDelay(): Promise<void> {
    const { clock, limits } = this.#options;
    await sleep(clock, limits.freshDelayMs);
    this.#fresh = undefined;
    await this.publish();
  }

  async measureSpace(): Promise<void> {
    const { storage, limits, onWarning } = this.#options;
    try {
      this.#isSpaceLow = (await storage.freeBytes()) < limits.reservedBytes;
    } catch (error) {
      onWarning('cannot determine the free disk space for the audit log', error);
    }
  }
}
