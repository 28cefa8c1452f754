// The log's writing side: gives entries their order, makes them durable, and has them published.

import { LogIndex } from './ask/log-index.ts';
import { LogReader, missingFrom } from './ask/log-reader.ts';
import { type Appended, AuditError, type AuditLog, type EntryDraft } from './entry/entry.ts';
import { parseEntry } from './entry/entry-format.ts';
import { HeadsHistory } from './heads/heads-history.ts';
import { LogHeads } from './heads/log-heads.ts';
import { type AuditLimits, type AuditLogOptions, type AuditStatus, DEFAULT_LIMITS } from './options.ts';
import { PublishSchedule } from './publish/publish-schedule.ts';
import { INCOMING, Publisher } from './publish/publisher.ts';
import type { CheckpointSigner } from './publish/signers.ts';
import { catchUp, type Recovered, recover } from './recovery.ts';
import { TlogError } from './tlog/hash.ts';
import { SNAPSHOTS } from './tlog/heads/snapshot.ts';
import { SubjectHeads } from './tlog/heads/subject-heads.ts';
import { MissingError } from './tlog/published.ts';
import { TreeEdge } from './tlog/tree-edge.ts';
import { type Batch, BatchBuilder, type Waiter } from './write/batch.ts';
import { type Clock, sleep, systemClock } from './write/clock.ts';
import { RefusalCounter } from './write/refusals.ts';
import { SEGMENTS } from './write/segment.ts';
import { SegmentWriter } from './write/segment-writer.ts';

// Entries indexed before the event loop gets a turn: about a millisecond.
const ROWS_PER_TURN = 2048;

/** Who speaks in the entries that the log writes about itself. */
export const LOG_SUBJECT = 'lastmile';

/**
 * Opens the log, or makes a new one in an empty directory.
 *
 * Resolves also when the log is inconsistent or cannot be written: `failure` says so, `append` rejects, and what can be
 * read can be read.
 *
 * @throws AuditError when the directory cannot be read, or another broker has the log open
 */
export async function openAuditLog(options: AuditLogOptions): Promise<Sequencer> {
  let index: LogIndex;
  try {
    index = new LogIndex(options.indexPath);
  } catch (cause) {
    throw new AuditError(
      'AUDIT_UNAVAILABLE',
      'the index of the audit log cannot be opened: is another broker using it?',
      cause,
    );
  }
  const history = new HeadsHistory(options.storage, options.onWarning);
  try {
    const { recovered, heads } = await prepare(options, index, history);
    const log = new Sequencer(options, index, recovered, { heads, history }, undefined);
    await log.announce(recovered);
    return log;
  } catch (cause) {
    if (cause instanceof TlogError) {
      const failure =
        cause instanceof MissingError
          ? missingFrom(cause)
          : new AuditError('AUDIT_INCONSISTENT', `the audit log is inconsistent: ${cause.message}`, cause);
      return new Sequencer(options, index, NOTHING, { heads: new SubjectHeads(), history }, failure);
    }
    index.close();
    throw new AuditError('AUDIT_UNAVAILABLE', 'the audit log cannot be opened', cause);
  }
}

const NOTHING: Recovered = {
  published: { edge: new TreeEdge(), bundle: new Uint8Array(0), checkpoint: undefined, partials: [] },
  batches: [],
  segments: [],
  nextGeneration: 1,
  tornBytes: 0,
  lastEntry: undefined,
};

function verifierKeysOf({ verifierKeys, signer }: AuditLogOptions): readonly string[] {
  return verifierKeys ?? (signer === undefined ? [] : [signer.verifierKey]);
}

async function prepare(options: AuditLogOptions, index: LogIndex, history: HeadsHistory) {
  const { storage, origin, signedTree, handedOverSize = 0 } = options;
  for (const directory of [SEGMENTS, INCOMING, SNAPSHOTS]) await storage.makeDirectory(directory);
  await storage.syncDirectory('.');
  const recovered = await recover({ storage, origin, signedTree, verifierKeys: verifierKeysOf(options) });
  const size = recovered.batches.reduce((sum, { rows }) => sum + rows.length, recovered.published.edge.size);
  if (size < handedOverSize)
    throw new TlogError(`the log has ${size} entries, ${handedOverSize} were handed over`);
  await catchUp(index, recovered, storage);
  const heads = await history.headsAt(recovered.published.edge.size);
  for (const { rows } of recovered.batches)
    for (const { subject, seq, hash, leaf } of rows) heads.set({ subject, seq, head: hash, leaf });
  return { recovered, heads };
}

/**
 * The log: gives entries their order, makes them durable, has them published.
 *
 * Invariants, proven by test/fault/audit:
 *   - append resolves only after the entry survives a loss of power
 *   - an acknowledged entry is in the log after every crash, at the index that was told
 *   - a place in the log is given once
 */
export class Sequencer implements AuditLog {
  readonly origin: string;
  /** What is in it, and what proves that. */
  readonly reader: LogReader;
  readonly heads: LogHeads;
  readonly #clock: Clock;
  readonly #limits: AuditLimits;
  readonly #warn: (message: string, error: unknown) => void;
  readonly #index: LogIndex;
  readonly #builder: BatchBuilder;
  readonly #writer: SegmentWriter;
  readonly #publisher: Publisher;
  readonly #schedule: PublishSchedule;
  readonly #refusals: RefusalCounter;
  readonly #inconsistency: AuditError | undefined;
  /** Leaf indexes of the entries that begin a change, until its end is told. */
  readonly #begun = new Set<unknown>();
  #failure: AuditError | undefined;
  #hasGivenUp = false;
  #isClosed = false;
  #isIndexing = true;
  #hasSigner: boolean;

  /** Use openAuditLog. */
  constructor(
    options: AuditLogOptions,
    index: LogIndex,
    recovered: Recovered,
    { heads, history }: { heads: SubjectHeads; history: HeadsHistory },
    inconsistency: AuditError | undefined,
  ) {
    this.origin = options.origin;
    this.#clock = options.clock ?? systemClock;
    this.#limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.#warn = options.onWarning ?? (() => undefined);
    this.#index = index;
    this.#inconsistency = inconsistency;
    this.#hasSigner = options.signer !== undefined;
    const { published, batches, segments, nextGeneration } = recovered;
    this.#builder = new BatchBuilder(
      batches.reduce((sum, { rows }) => sum + rows.length, published.edge.size),
      heads,
    );
    this.#publisher = new Publisher(published, {
      storage: options.storage,
      origin: options.origin,
      onPublished: (rows, treeSize) => this.#published(rows, treeSize),
      onSigned: (tree) => options.onSigned?.(tree),
      onWarning: this.#warn,
    });
    this.#publisher.setSigners(options.signer === undefined ? [] : [options.signer]);
    this.#schedule = new PublishSchedule({
      publisher: this.#publisher,
      storage: options.storage,
      clock: this.#clock,
      limits: this.#limits,
      inconsistency,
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
      giveUpMs: this.#limits.giveUpMs,
      take: () => this.#builder.seal(),
      room: () =>
        this.#publisher.waitingBytes < this.#limits.maxUnpublishedBytes
          ? undefined
          : this.#publisher.whenTaken(),
      onDurable: (durable) => this.#acknowledge(durable),
      onFailure: (error) => this.#fail('the audit log cannot be written', error),
      onGivingUp: (pending) => this.#giveUp(pending),
      onWarning: this.#warn,
    });
    this.#writer.recover(batches, segments);
    this.#refusals = new RefusalCounter({
      limits: this.#limits,
      clock: this.#clock,
      append: (draft) => this.#append(draft),
      isSpaceLow: () => {
        // Publishing measures it again: without new entries nothing else would.
        if (this.#schedule.isSpaceLow) this.#schedule.later();
        return this.#schedule.isSpaceLow;
      },
      onWarning: this.#warn,
    });
  }

  /** A window of refusals that is open ends when it would have. */
  setLimits(limits: Pick<AuditLimits, 'publishIntervalMs' | 'windowMs' | 'quotaBytesPerHour'>): void {
    // In place: the schedule and the refusals read this object.
    Object.assign(this.#limits, limits);
    this.#schedule.now();
  }

  get size(): number {
    return this.#publisher.durableSize;
  }

  /** The same; undefined while a change that one of them begins is under way: nobody can say yet what came of it. */
  get settledSize(): number | undefined {
    return this.#begun.size === 0 ? this.size : undefined;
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
      isWitnessed: false,
      unpublishedBytes: this.#publisher.waitingBytes,
      isSpaceLow: this.#schedule.isSpaceLow,
      refusalsCounted: this.#refusals.openCount,
    };
  }

  /**
   * See AuditLog. While writing fails, appends wait for it to work again, `giveUpMs` at most: an entry whose append was
   * rejected may still come into the log, and the operation it tells of has then had its result withheld.
   */
  append(draft: EntryDraft): Promise<Appended> {
    return this.#append(draft).appended;
  }

  async appendRefusal(draft: EntryDraft): Promise<Appended | undefined> {
    const failure = this.#refusal();
    if (failure !== undefined) throw failure;
    return await this.#refusals.appendRefusal(draft);
  }

  isOverQuota(subject: string): boolean {
    return this.#refusals.isOverQuota(subject);
  }

  /** The key may come, go and come back with its token; `others` sign beside it. @throws TlogError when it is not this log's key */
  setSigner(signer: CheckpointSigner | undefined, ...others: readonly CheckpointSigner[]): void {
    this.#publisher.setSigners(signer === undefined ? [] : [signer, ...others]);
    this.#hasSigner = signer !== undefined;
    if (this.#inconsistency === undefined && this.#publisher.hasWork) this.#schedule.later();
  }

  /** Publishes, and signs if there is a key, everything that is durable. @throws AuditError */
  async publish(): Promise<void> {
    await this.#schedule.publish();
  }

  /** The next entry begins a segment, so that publishing removes this one: whoever opens the log reads every segment whole. */
  endSegment(): void {
    this.#writer.endSegment();
  }

  /** Counts become entries, everything is published, and the last entry says that the log was closed in order. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.heads.commitEvery(undefined);
    try {
      if (this.failure === undefined) {
        await this.#refusals.close();
        await this.#append({ kind: 'log', subject: LOG_SUBJECT, operation: 'log.close', decision: 'allow' })
          .appended;
        await Promise.all([this.publish(), this.heads.saveSnapshot()]);
      }
    } catch (error) {
      this.#warn('the audit log was not closed in order', error);
    }
    this.#isClosed = true;
    this.#schedule.stop();
    this.heads.history.stop();
    const published = Promise.race([this.#publisher.stop(), sleep(this.#clock, this.#limits.giveUpMs)]);
    await Promise.all([this.#writer.stop(), published]);
    this.#sendAway(this.#builder.takeWaiters(), this.failure!);
    this.#index.close();
  }

  /** The log's first entry about itself; also what makes recovered entries durable again. */
  async announce({ lastEntry, tornBytes, batches }: Recovered): Promise<void> {
    await this.#schedule.measureSpace();
    const last = lastEntry === undefined ? undefined : parseEntry(lastEntry);
    const wasClosed = last === undefined || (last.kind === 'log' && last.operation === 'log.close');
    const recovered = batches.reduce((sum, { rows }) => sum + rows.length, 0);
    const detail = {
      previous: last === undefined ? 'none' : wasClosed ? 'closed' : 'crashed',
      recoveredEntries: recovered,
      tornBytes,
      refusalCountsLost: !wasClosed,
    };
    try {
      await this.append({
        kind: 'log',
        subject: LOG_SUBJECT,
        operation: 'log.open',
        decision: 'allow',
        detail,
      });
    } catch (error) {
      this.#warn('the audit log is open and cannot be written', error);
    }
  }

  #append(draft: EntryDraft): { bytes: number; appended: Promise<Appended> } {
    const { stage, begun } = draft.detail ?? {};
    if (begun !== undefined) this.#begun.delete(begun);
    const failure = this.#refusal();
    if (failure !== undefined) return { bytes: 0, appended: Promise.reject(failure) };
    let bytes = 0;
    const appended = new Promise<Appended>((tell, reject) => {
      const resolve = (done: Appended): void => {
        if (stage === 'begun') this.#begun.add(done.leafIndex);
        tell(done);
      };
      try {
        bytes = this.#builder.add(draft, this.#clock.now(), resolve, reject);
      } catch (cause) {
        reject(new AuditError('AUDIT_UNAVAILABLE', 'the entry cannot be written', cause));
      }
    });
    this.#writer.kick();
    return { bytes, appended };
  }

  /** Why nothing is accepted now; a failure that may pass is waited for, within bounds. */
  #refusal(): AuditError | undefined {
    const failure = this.failure;
    if (failure !== undefined && (failure !== this.#failure || this.#hasGivenUp)) return failure;
    if (this.#builder.bytes < this.#limits.maxPendingBytes) return undefined;
    return new AuditError('AUDIT_UNAVAILABLE', 'too many entries wait to be written');
  }

  #acknowledge(batches: readonly Batch[]): void {
    this.#failure = undefined;
    this.#hasGivenUp = false;
    for (const batch of batches) {
      this.#publisher.add(batch);
      for (const { leafIndex, resolve } of batch.waiters.splice(0)) resolve({ leafIndex });
    }
    this.#schedule.later();
    if (this.#publisher.waitingBytes > this.#limits.maxUnpublishedBytes / 8) this.#schedule.now();
  }

  #fail(message: string, cause: unknown): void {
    if (this.#failure === undefined) this.#warn(message, cause);
    this.#failure = new AuditError('AUDIT_UNAVAILABLE', message, cause);
  }

  #giveUp(pending: readonly Batch[]): void {
    const cause =
      this.#schedule.failure === undefined
        ? 'its storage does not answer'
        : `publishing fails: ${this.#schedule.failure}`;
    this.#failure ??= new AuditError('AUDIT_UNAVAILABLE', `the audit log does not get written: ${cause}`);
    this.#hasGivenUp = true;
    for (const { waiters } of pending) this.#sendAway(waiters.splice(0), this.#failure);
    this.#sendAway(this.#builder.takeWaiters(), this.#failure);
  }

  #sendAway(waiters: readonly Waiter[], error: AuditError): void {
    for (const { reject } of waiters) reject(error);
  }

  async #published(rows: Parameters<LogIndex['add']>[0], treeSize: number): Promise<void> {
    try {
      for (let at = 0; at < rows.length && this.#isIndexing; at += ROWS_PER_TURN) {
        this.#index.add(rows.slice(at, at + ROWS_PER_TURN));
        await new Promise((resolve) => setImmediate(resolve));
      }
    } catch (error) {
      // The next start reads what is missing from the log; until then queries read those bundles themselves.
      this.#isIndexing = false;
      this.#warn('the index of the audit log cannot be written', error);
    }
    await this.#writer.removePublished(treeSize);
    await this.heads.saveSnapshotIfDue();
  }
}
