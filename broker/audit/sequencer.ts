// Implements the write side of the log, which sequences entries, makes them durable and schedules their publication.

import { type Appended, AuditError, type AuditLog, type EntryDraft } from './entry/entry.ts';
import type { EntryView } from './entry/entry-format.ts';
import { LogHeads } from './heads/log-heads.ts';
import { type LoadedLog, loadAuditLog } from './load-log.ts';
import { type AuditLimits, type AuditLogOptions, type AuditStatus, DEFAULT_LIMITS } from './options.ts';
import { DirectoryWatch } from './publish/directory-watch.ts';
import { PublishSchedule } from './publish/publish-schedule.ts';
import { Publisher } from './publish/publisher.ts';
import type { CheckpointSigner } from './publish/signers.ts';
import type { LogIndex } from './reader/log-index.ts';
import { LogReader } from './reader/log-reader.ts';
import { Retention } from './retention/retention.ts';
import { type Batch, BatchBuilder, type Waiter } from './write/batch.ts';
import { type Clock, sleep, systemClock } from './write/clock.ts';
import { RefusalCounter } from './write/refusals.ts';
import { SegmentWriter } from './write/segment-writer.ts';

export const LOG_SUBJECT = 'lastmile';

/**
 * Opens or creates the log. If it is inconsistent or unwritable, `failure` is set and only reads may work.
 * @throws AuditError if the directory cannot be read, or another broker has the log open
 */
export async function openAuditLog(options: AuditLogOptions): Promise<Sequencer> {
  const found = await loadAuditLog(options);
  const log = new Sequencer(options, found);
  if (found.inconsistency === undefined) await log.announce(found.opening);
  return log;
}

/**
 * The audit log. test/fault/audit checks these invariants:
 * - `append` resolves only after the entry would survive a power loss.
 * - After any crash, an acknowledged entry is in the log at the index that `append` returned.
 * - Each leaf index is assigned only once.
 */
export class Sequencer implements AuditLog {
  readonly origin: string;
  readonly reader: LogReader;
  readonly heads: LogHeads;
  /** Called for each entry once it has a leaf index, before it is durable. */
  onSequenced: ((draft: EntryDraft) => void) | undefined;
  /** In a cluster, supplies the replica state that each entry records. */
  view: (() => EntryView) | undefined;
  readonly retention: Retention;
  readonly #clock: Clock;
  readonly #limits: AuditLimits;
  readonly #warn: (message: string, error: unknown) => void;
  readonly #index: LogIndex;
  readonly #builder: BatchBuilder;
  readonly #writer: SegmentWriter;
  readonly #publisher: Publisher;
  readonly #schedule: PublishSchedule;
  readonly #refusals: RefusalCounter;
  /** Set once the policy is loaded. A denial for such a key is logged even beyond its subject's limits. */
  isCanary: (key: string) => boolean = () => false;
  /** Set once the policy is loaded. A workload's denials from any other address are marked, and counted apart. */
  worksFrom: (workload: string, address: string) => boolean = () => true;
  readonly #watch: DirectoryWatch;
  readonly #onHalted: AuditLogOptions['onHalted'];
  #halting: Promise<unknown> | undefined;
  #inconsistency: AuditError | undefined;
  /** Leaf indexes of the start entries of changes that have no outcome entry yet. */
  readonly #begun = new Set<unknown>();
  #failure: AuditError | undefined;
  #hasTimedOut = false;
  #isClosed = false;
  #isIndexing = true;
  #hasSigner: boolean;

  /** Use `openAuditLog` instead. */
  constructor(options: AuditLogOptions, { index, recovered, heads, history, inconsistency }: LoadedLog) {
    this.origin = options.origin;
    this.#clock = options.clock ?? systemClock;
    this.#limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.#warn = options.onWarning ?? (() => undefined);
    this.#index = index;
    this.#inconsistency = inconsistency;
    this.#onHalted = options.onHalted;
    this.#hasSigner = options.signer !== undefined;
    const { published, batches, segments, nextGeneration } = recovered;
    this.#builder = new BatchBuilder(
      batches.reduce((sum, { rows }) => sum + rows.length, published.edge.size),
      heads,
    );
    this.#publisher = new Publisher(published, {
      storage: options.storage,
      origin: options.origin,
      onPublishing: () => index.mark(),
      onPublished: (treeSize) => this.#published(treeSize),
      checkDirectory: () => this.#watch.check(),
      onSigned: (tree) => options.onSigned?.(tree),
      onWarning: this.#warn,
    });
    this.#publisher.setSigners(options.signer === undefined ? [] : [options.signer]);
    this.#schedule = new PublishSchedule({
      publisher: this.#publisher,
      storage: options.storage,
      clock: this.#clock,
      limits: this.#limits,
      inconsistency: () => this.#inconsistency,
      onWarning: this.#warn,
    });
    this.reader = new LogReader(this.#publisher, index, this.#schedule);
    this.heads = new LogHeads({
      builder: this.#builder,
      history,
      reader: this.reader,
      publisher: this.#publisher,
      append: (draft) => this.append(draft),
      clock: this.#clock,
      onWarning: this.#warn,
    });
    this.#writer = new SegmentWriter({
      storage: options.storage,
      clock: this.#clock,
      firstGeneration: nextGeneration,
      segmentBytes: this.#limits.segmentBytes,
      writeTimeoutMs: this.#limits.writeTimeoutMs,
      take: () => this.#builder.seal(),
      waitForCapacity: () =>
        this.#publisher.waitingBytes < this.#limits.maxUnpublishedBytes
          ? undefined
          : this.#publisher.whenPublished(),
      checkDirectory: () => this.#watch.check(),
      onDurable: (durable) => this.#acknowledge(durable),
      onFailure: (error) => this.#fail('the audit log cannot be written', error),
      onStalled: (pending) => this.#onWriteTimeout(pending),
      onWarning: this.#warn,
    });
    this.#writer.recover(batches, segments);
    const { storage } = options;
    const shared = { storage, publisher: this.#publisher, clock: this.#clock, onWarning: this.#warn };
    this.retention = new Retention({ ...shared, log: this, history });
    this.#watch = new DirectoryWatch({
      ...shared,
      limits: this.#limits,
      writer: this.#writer,
      onModified: (finding) => this.halt(finding),
    });
    this.#refusals = new RefusalCounter({
      limits: this.#limits,
      clock: this.#clock,
      append: (draft) => this.#append(draft),
      isCanary: (key) => this.isCanary(key),
      worksFrom: (workload, address) => this.worksFrom(workload, address),
      isSpaceLow: () => {
        // Publishing measures free space again. Without new entries, nothing else would trigger it.
        if (this.#schedule.isSpaceLow) this.#schedule.later();
        return this.#schedule.isSpaceLow;
      },
      onWarning: this.#warn,
    });
  }

  /** Updates the limits. Open denial windows keep their original end time. */
  setLimits(limits: Pick<AuditLimits, 'publishIntervalMs' | 'windowMs' | 'quotaBytesPerHour'>): void {
    // Update in place, because the schedule and the denial counter share this object.
    Object.assign(this.#limits, limits);
    this.#schedule.now();
  }

  get size(): number {
    return this.#publisher.durableSize;
  }

  /** Equals `size`, but is undefined while an audited change is in progress, because its outcome is not yet known. */
  get settledSize(): number | undefined {
    return this.#begun.size === 0 ? this.size : undefined;
  }

  /** How long the running write of entries has taken so far, or 0 without one. */
  get writingMs(): number {
    return this.#writer.writingMs;
  }

  /** Why the last tiles or checkpoint could not be written. */
  get checkpointWriteFailure(): string | undefined {
    return this.#schedule.writeFailure;
  }

  get failure(): AuditError | undefined {
    if (this.#inconsistency !== undefined) return this.#inconsistency;
    if (this.#isClosed) return new AuditError('AUDIT_UNAVAILABLE', 'the audit log is closed');
    return this.#failure;
  }

  get status(): AuditStatus {
    return {
      origin: this.origin,
      size: this.size,
      treeSize: this.#publisher.treeSize,
      checkpointSize: this.#publisher.checkpoint?.treeSize ?? 0,
      failure: this.failure?.message,
      publishFailure: this.#schedule.failure,
      hasSigner: this.#hasSigner,
      unpublishedBytes: this.#publisher.waitingBytes,
      isSpaceLow: this.#schedule.isSpaceLow,
      refusalsCounted: this.#refusals.openCount,
    };
  }

  /** Waits up to `writeTimeoutMs` for writes to recover. A rejected entry may still reach the log later. */
  append(draft: EntryDraft, mayWaitMs = 0): Promise<Appended> {
    return this.#append(draft, mayWaitMs).appended;
  }

  async appendRefusal(
    draft: EntryDraft,
    onCounted?: (first?: number) => void,
  ): Promise<Appended | undefined> {
    const failure = this.#appendError();
    if (failure !== undefined) throw failure;
    return await this.#refusals.appendRefusal(draft, onCounted);
  }

  /** Writes the repeated denials that are only counted so far. @throws AuditError */
  flushRefusals(): Promise<void> {
    return this.#refusals.flush();
  }

  isOverQuota(subject: string, peer?: string): boolean {
    return this.#refusals.isOverQuota(subject, peer);
  }

  /** `others` add their signatures. @throws TlogError if a key does not belong to this log */
  setSigner(signer: CheckpointSigner | undefined, ...others: readonly CheckpointSigner[]): void {
    this.#publisher.setSigners(signer === undefined ? [] : [signer, ...others]);
    this.#hasSigner = signer !== undefined;
    if (this.#inconsistency === undefined && this.#publisher.hasWork) this.#schedule.later();
  }

  /** Publishes all durable entries, and signs them if there is a signer. @throws AuditError */
  async publish(): Promise<void> {
    await this.#schedule.publish();
  }

  /** Lets publishing delete the current segment. Opening the log reads every segment in full. */
  endSegment(): void {
    this.#writer.endSegment();
  }

  /** Enters `AUDIT_INCONSISTENT` permanently. Rejects pending appends and stops all writing and signing. */
  halt(finding: string): void {
    if (this.#inconsistency !== undefined || this.#isClosed) return;
    const failure = new AuditError('AUDIT_INCONSISTENT', `the audit log is inconsistent: ${finding}`);
    this.#inconsistency = failure;
    for (const { waiters } of this.#writer.pending) this.#rejectAll(waiters.splice(0), failure);
    this.#rejectAll(this.#builder.takeWaiters(), failure);
    const rescued = this.#publisher.unpublishedSegment();
    this.#halting = Promise.all([this.#stop(), this.#onHalted?.(failure, rescued)]).catch((error: unknown) =>
      this.#warn('the newest entries of the audit log cannot be saved', error),
    );
  }

  async #stop(): Promise<void> {
    this.#watch.stop();
    this.retention.stop();
    this.heads.history.stop();
    this.#schedule.stop();
    const published = Promise.race([this.#publisher.stop(), sleep(this.#clock, this.#limits.writeTimeoutMs)]);
    await Promise.all([this.#writer.stop(), published]);
  }

  /** Flushes the denial counts, appends `log.close` to mark a clean shutdown, and publishes everything. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.retention.stop();
    this.heads.commitEvery(undefined);
    try {
      if (this.failure === undefined) {
        await this.#refusals.close();
        await this.#append({ kind: 'log', subject: LOG_SUBJECT, operation: 'log.close', decision: 'allow' })
          .appended;
        await Promise.all([this.publish(), this.heads.saveSnapshot()]);
      }
    } catch (error) {
      this.#warn('the audit log was not closed cleanly', error);
    }
    this.#isClosed = true;
    await (this.#halting ?? this.#stop());
    this.#rejectAll(this.#builder.takeWaiters(), this.failure!);
    this.#index.close();
  }

  /** Appends `log.open`. This write also makes the recovered entries durable again. */
  async announce(detail: LoadedLog['opening']): Promise<void> {
    this.#watch.start();
    await this.#schedule.measureSpace();
    try {
      await this.append({
        kind: 'log',
        subject: LOG_SUBJECT,
        operation: 'log.open',
        decision: 'allow',
        detail,
      });
    } catch (error) {
      this.#warn('the audit log was opened but cannot be written', error);
    }
  }

  #append(draft: EntryDraft, mayWaitMs = 0): { bytes: number; appended: Promise<Appended> } {
    const { stage, begun } = draft.detail ?? {};
    if (begun !== undefined) this.#begun.delete(begun);
    const failure = this.#appendError();
    if (failure !== undefined) return { bytes: 0, appended: Promise.reject(failure) };
    let bytes = 0;
    const appended = new Promise<Appended>((tell, reject) => {
      const resolve = (done: Appended): void => {
        if (stage === 'begun') this.#begun.add(done.leafIndex);
        tell(done);
      };
      try {
        bytes = this.#builder.add(draft, this.#clock.now(), resolve, reject, this.view?.());
        this.onSequenced?.(draft);
      } catch (cause) {
        reject(new AuditError('AUDIT_UNAVAILABLE', 'the entry cannot be written', cause));
      }
    });
    if (mayWaitMs > 0) this.#writer.kickWithin(mayWaitMs);
    else this.#writer.kick();
    return { bytes, appended };
  }

  /** Appends wait out a transient write failure, within time and size limits. */
  #appendError(): AuditError | undefined {
    const failure = this.failure;
    if (failure !== undefined && (failure !== this.#failure || this.#hasTimedOut)) return failure;
    if (this.#builder.bytes < this.#limits.maxPendingBytes) return undefined;
    return new AuditError('AUDIT_UNAVAILABLE', 'too many entries are waiting to be written');
  }

  #acknowledge(batches: readonly Batch[]): void {
    if (this.#inconsistency !== undefined) return;
    this.#failure = undefined;
    this.#hasTimedOut = false;
    for (const batch of batches) {
      this.#publisher.add(batch);
      this.#index.take(batch.rows);
      for (const { leafIndex, resolve } of batch.waiters.splice(0)) resolve({ leafIndex });
    }
    this.#schedule.later();
    if (this.#publisher.waitingBytes > this.#limits.maxUnpublishedBytes / 8) this.#schedule.now();
  }

  #fail(message: string, cause: unknown): void {
    if (this.#failure === undefined) this.#warn(message, cause);
    this.#failure = new AuditError('AUDIT_UNAVAILABLE', message, cause);
  }

  #onWriteTimeout(pending: readonly Batch[]): void {
    const cause =
      this.#schedule.failure === undefined
        ? 'its storage is not responding'
        : `publishing fails: ${this.#schedule.failure}`;
    this.#failure ??= new AuditError('AUDIT_UNAVAILABLE', `the audit log cannot be written: ${cause}`);
    this.#hasTimedOut = true;
    for (const { waiters } of pending) this.#rejectAll(waiters.splice(0), this.#failure);
    this.#rejectAll(this.#builder.takeWaiters(), this.#failure);
  }

  #rejectAll(waiters: readonly Waiter[], error: AuditError): void {
    for (const { reject } of waiters) reject(error);
  }

  async #published(treeSize: number): Promise<void> {
    try {
      if (this.#isIndexing) this.#index.save();
    } catch (error) {
      // The next start rebuilds the missing part from the log. Until then the totals stay in memory.
      this.#isIndexing = false;
      this.#warn('the index of the audit log cannot be written', error);
    }
    await this.#writer.removePublished(treeSize);
    await this.heads.saveSnapshotIfDue();
  }
}
