/** Writes `log.heads` commitments, looks them up by time, and proves a subject's chain head against them. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { type Appended, AuditError, type EntryDraft } from '../entry/entry.ts';
import { parseEntry } from '../entry/entry-format.ts';
import type { Publisher } from '../publish/publisher.ts';
import { type LogReader, missingDataError } from '../reader/log-reader.ts';
import { TlogError } from '../tlog/hash.ts';
import {
  type Commitment,
  commitmentOf,
  FIRST_COMMITMENT_WITHIN_MS,
  HEADS_OPERATION,
} from '../tlog/heads/commitment.ts';
import type { HeadProof, HeadsMap } from '../tlog/heads/heads-map.ts';
import type { SubjectHeads } from '../tlog/heads/subject-heads.ts';
import { MissingError } from '../tlog/published.ts';
import type { BatchBuilder } from '../write/batch.ts';
import type { Clock } from '../write/clock.ts';
import { type HeadsHistory, isSnapshotDue } from './heads-history.ts';

// Heads to hash before yielding to the event loop. Takes two or three milliseconds.
const HEADS_PER_TURN = 128;
// Enough for both ends of two audit bundles.
const MAPS_IN_MEMORY = 4;
const ENTRY = { kind: 'log', operation: HEADS_OPERATION } as const;

interface LogHeadsOptions {
  readonly builder: Pick<BatchBuilder, 'heads' | 'nextLeaf'>;
  readonly history: HeadsHistory;
  readonly reader: Pick<LogReader, 'query' | 'getEntry'>;
  readonly publisher: Pick<Publisher, 'treeSize' | 'publish'>;
  /** Must assign the entry's leaf index synchronously. */
  readonly append: (draft: EntryDraft) => Promise<Appended>;
  readonly clock: Clock;
  readonly onWarning: (message: string, error: unknown) => void;
}

/** Times are RFC 3339, UTC, with milliseconds. */
export class LogHeads {
  readonly history: HeadsHistory;
  readonly #options: LogHeadsOptions;
  /** LRU cache keyed by root hash, most recently used last. */
  readonly #maps = new BoundedMap<string, HeadsMap>(MAPS_IN_MEMORY);
  /** Callers share this commitment until its entry gets a leaf index, since it covers all entries up to then. */
  #next: Promise<Commitment> | undefined;
  #newest: Commitment | undefined;
  readonly #rebuilding = new SerialWork();
  #intervalMs: number | undefined;
  #cancelTimer: (() => void) | undefined;

  constructor(options: LogHeadsOptions) {
    this.#options = options;
    this.history = options.history;
  }

  /** `newest` is the latest commitment written since the log was opened. */
  get status(): { subjects: number; newest: Commitment | undefined } {
    return {
      subjects: this.#options.builder.heads.subjects,
      newest: this.#newest,
    };
  }

  /** Returns the SPIFFE ID of every subject in the log, including callers that were denied. */
  workloads(): string[] {
    return this.#options.builder.heads
      .all()
      .flatMap(({ subject }) => (subject.startsWith('spiffe://') ? subject : []));
  }

  /** Commits even when idle, so that monitors can tell idle from stalled. Undefined commits only on demand. */
  commitEvery(intervalMs: number | undefined): void {
    if (intervalMs === this.#intervalMs) return;
    // Monitors enforce the last announced interval, so announce a change immediately.
    const withinMs = this.#intervalMs === undefined ? FIRST_COMMITMENT_WITHIN_MS : 0;
    this.#intervalMs = intervalMs;
    this.#cancelTimer?.();
    if (intervalMs === undefined) return;
    const { clock, onWarning } = this.#options;
    const tick = (): void => {
      this.#cancelTimer = clock.after(intervalMs, tick);
      this.commit().catch((error) => onWarning(`${HEADS_OPERATION} cannot be written`, error));
    };
    this.#cancelTimer = clock.after(Math.min(intervalMs, withinMs), tick);
  }

  /** Returns a durable commitment that covers every entry appended before the call. @throws AuditError */
  commit(): Promise<Commitment> {
    this.#next ??= this.#commit();
    return this.#next;
  }

  /** Appends `draft` and a commitment with nothing between them, so that it is its subject's head. @throws AuditError */
  async commitAfter(draft: EntryDraft): Promise<Commitment> {
    const { builder, append } = this.#options;
    await hashInTurns(builder.heads);
    const [, commitment] = await Promise.all([append(draft), this.#appendCommitment()]);
    return commitment;
  }

  /** Returns the last commitment dated before `time` and, if `leafIndex` is given, located before that index. */
  before(time: string, leafIndex?: number): Promise<Commitment | undefined> {
    return this.#last({ until: time, before: leafIndex });
  }

  /** Returns the first commitment after both `before(time)` and `leafIndex`, or undefined if there is none yet. */
  async atOrAfter(time: string, leafIndex = -1): Promise<Commitment | undefined> {
    let found = await this.#last({});
    let low = Math.max((await this.before(time))?.leaf ?? -1, leafIndex) + 1;
    if (found === undefined || found.leaf < low) return undefined;
    while (low < found.leaf) {
      const middle: number = Math.ceil((low + found.leaf) / 2);
      const earlier = await this.#last({ before: middle });
      if (earlier !== undefined && earlier.leaf >= low) found = earlier;
      else low = middle;
    }
    return found;
  }

  /** @throws AuditError if the entries before the commitment are missing or do not produce its map root */
  async prove(commitment: Commitment, subject: string, signal?: AbortSignal): Promise<HeadProof> {
    const known = this.#maps.get(commitment.root);
    if (known !== undefined) return this.#remember(known).prove(subject);
    // Rebuild one map at a time, because each rebuild holds all subjects in memory.
    const rebuilt = await this.#rebuilding.enqueue(async () =>
      this.#remember(this.#maps.get(commitment.root) ?? (await this.#rebuild(commitment, signal))),
    );
    return rebuilt.prove(subject);
  }

  /** Never rejects. If a crash loses the snapshot's last entry, the snapshot no longer matches and is ignored. */
  saveSnapshot(): Promise<void> {
    const { nextLeaf, heads } = this.#options.builder;
    return this.history.save(nextLeaf, heads.all());
  }

  async saveSnapshotIfDue(): Promise<void> {
    const { nextLeaf, heads } = this.#options.builder;
    if (isSnapshotDue(nextLeaf - this.history.newestSize, heads.subjects)) await this.saveSnapshot();
  }

  async #commit(): Promise<Commitment> {
    await hashInTurns(this.#options.builder.heads);
    this.#next = undefined;
    return await this.#appendCommitment();
  }

  async #appendCommitment(): Promise<Commitment> {
    const { builder, append, reader } = this.#options;
    // Do not await between here and the sequencing of the entry: the map must cover exactly the entries before it.
    const { root, subjects } = this.#remember(builder.heads.hash());
    const detail = { root, subjects, intervalMs: this.#intervalMs };
    const { leafIndex } = await append({ ...ENTRY, subject: 'lastmile', decision: 'allow', detail });
    this.#newest = commitmentOf(parseEntry((await reader.getEntry(leafIndex))!))!;
    return this.#newest;
  }

  async #last(where: { until?: string; before?: number | undefined }): Promise<Commitment | undefined> {
    const [found] = await this.#options.reader.query({ ...ENTRY, ...where, limit: 1 });
    return found && commitmentOf(found.entry);
  }

  async #rebuild({ leaf, root }: Commitment, signal: AbortSignal | undefined): Promise<HeadsMap> {
    const { publisher } = this.#options;
    signal?.throwIfAborted();
    try {
      if (publisher.treeSize < leaf) await publisher.publish();
      const heads = await this.history.headsAt(leaf, signal);
      await hashInTurns(heads, signal);
      const map = heads.hash();
      if (map.root !== root)
        throw new TlogError(`entry ${leaf} commits to chain heads that do not match the log`);
      return map;
    } catch (cause) {
      if (cause instanceof MissingError) throw missingDataError(cause);
      throw cause instanceof TlogError ? new AuditError('AUDIT_INCONSISTENT', cause.message, cause) : cause;
    }
  }

  #remember(map: HeadsMap): HeadsMap {
    this.#maps.delete(map.root);
    this.#maps.set(map.root, map);
    return map;
  }
}

/** Yields between slices. Each slice grows by the number of heads changed meanwhile, so the loop always ends. */
async function hashInTurns(heads: SubjectHeads, signal?: AbortSignal): Promise<void> {
  for (let left = heads.unhashed - HEADS_PER_TURN; left > 0; left -= HEADS_PER_TURN) {
    signal?.throwIfAborted();
    heads.hash(heads.unhashed - left);
    await nextTurn();
  }
}
