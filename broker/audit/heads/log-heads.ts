/** Writes the entries `log.heads`, finds them by their time, and proves a subject's head against any of them. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Appended, AuditError, type EntryDraft } from '../entry/entry.ts';
import { parseEntry } from '../entry/entry-format.ts';
import type { Publisher } from '../publish/publisher.ts';
import { type LogReader, missingFrom } from '../reader/log-reader.ts';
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

// Heads hashed before the event loop gets a turn: two or three milliseconds.
const HEADS_PER_TURN = 128;
// Both ends of two bundles.
const MAPS_IN_MEMORY = 4;
const ENTRY = { kind: 'log', operation: HEADS_OPERATION } as const;

interface LogHeadsOptions {
  readonly builder: Pick<BatchBuilder, 'heads' | 'nextLeaf'>;
  readonly history: HeadsHistory;
  readonly reader: Pick<LogReader, 'query' | 'getEntry'>;
  readonly publisher: Pick<Publisher, 'treeSize' | 'publish'>;
  /** Gives the entry its place before it returns. */
  readonly append: (draft: EntryDraft) => Promise<Appended>;
  readonly clock: Clock;
  readonly onWarning: (message: string, error: unknown) => void;
}

/** Times are RFC 3339, UTC, with milliseconds. */
export class LogHeads {
  readonly history: HeadsHistory;
  readonly #options: LogHeadsOptions;
  /** By root; the one that was used last is last. */
  readonly #maps = new Map<string, HeadsMap>();
  /** Until its entry has a place: whoever asks by then is covered by it. */
  #next: Promise<Commitment> | undefined;
  #newest: Commitment | undefined;
  #rebuilding: Promise<unknown> = Promise.resolve();
  #intervalMs: number | undefined;
  #callOff: (() => void) | undefined;

  constructor(options: LogHeadsOptions) {
    this.#options = options;
    this.history = options.history;
  }

  /** `newest`: since the log was opened. */
  get status(): { subjects: number; newest: Commitment | undefined } {
    return {
      subjects: this.#options.builder.heads.subjects,
      newest: this.#newest,
    };
  }

  /** SPIFFE IDs of all that entries are about, refused ones included. */
  workloads(): string[] {
    return this.#options.builder.heads
      .all()
      .flatMap(({ subject }) => (subject.startsWith('spiffe://') ? subject : []));
  }

  /** Also in an idle log: that is how a monitor tells it from a silent one. @param intervalMs undefined: on demand only */
  commitEvery(intervalMs: number | undefined): void {
    if (intervalMs === this.#intervalMs) return;
    // Monitors go by the interval that was promised last: they learn of another at once.
    const withinMs = this.#intervalMs === undefined ? FIRST_COMMITMENT_WITHIN_MS : 0;
    this.#intervalMs = intervalMs;
    this.#callOff?.();
    if (intervalMs === undefined) return;
    const { clock, onWarning } = this.#options;
    const tick = (): void => {
      this.#callOff = clock.after(intervalMs, tick);
      this.commit().catch((error) => onWarning(`${HEADS_OPERATION} cannot be written`, error));
    };
    this.#callOff = clock.after(Math.min(intervalMs, withinMs), tick);
  }

  /** A durable commitment that covers every entry appended before the call. @throws AuditError */
  commit(): Promise<Commitment> {
    this.#next ??= this.#commit();
    return this.#next;
  }

  /** The last commitment whose time is before this one, of those before the leaf index if one is given. */
  before(time: string, leafIndex?: number): Promise<Commitment | undefined> {
    return this.#last({ until: time, before: leafIndex });
  }

  /** The commitment that follows both `before(time)` and the leaf index; undefined when there is none yet. */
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

  /** @throws AuditError when the entries before the commitment are missing, or do not make its map */
  async prove(commitment: Commitment, subject: string, signal?: AbortSignal): Promise<HeadProof> {
    const known = this.#maps.get(commitment.root);
    if (known !== undefined) return this.#remember(known).prove(subject);
    // One at a time, however many ask: each holds all subjects in memory.
    const rebuilt = this.#rebuilding.then(async () =>
      this.#remember(this.#maps.get(commitment.root) ?? (await this.#rebuild(commitment, signal))),
    );
    this.#rebuilding = Promise.allSettled([rebuilt]);
    return (await rebuilt).prove(subject);
  }

  /** Never rejects. Should a crash lose the last of its entries, the snapshot is passed over as one of another history. */
  saveSnapshot(): Promise<void> {
    const { nextLeaf, heads } = this.#options.builder;
    return this.history.save(nextLeaf, heads.all());
  }

  async saveSnapshotIfDue(): Promise<void> {
    const { nextLeaf, heads } = this.#options.builder;
    if (isSnapshotDue(nextLeaf - this.history.newestSize, heads.subjects)) await this.saveSnapshot();
  }

  async #commit(): Promise<Commitment> {
    const { builder, append, reader } = this.#options;
    await hashInTurns(builder.heads);
    // Nothing is awaited from here until the entry has its place: the map is of all entries before it.
    this.#next = undefined;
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
      if (map.root !== root) throw new TlogError(`entry ${leaf} commits to other heads than the log has`);
      return map;
    } catch (cause) {
      if (cause instanceof MissingError) throw missingFrom(cause);
      throw cause instanceof TlogError ? new AuditError('AUDIT_INCONSISTENT', cause.message, cause) : cause;
    }
  }

  #remember(map: HeadsMap): HeadsMap {
    this.#maps.delete(map.root);
    this.#maps.set(map.root, map);
    if (this.#maps.size > MAPS_IN_MEMORY) this.#maps.delete(this.#maps.keys().next().value!);
    return map;
  }
}

/** Leaves one turn's work. Each turn also takes as many heads as have changed since the last, so it ends under any load. */
async function hashInTurns(heads: SubjectHeads, signal?: AbortSignal): Promise<void> {
  for (let left = heads.unhashed - HEADS_PER_TURN; left > 0; left -= HEADS_PER_TURN) {
    signal?.throwIfAborted();
    heads.hash(heads.unhashed - left);
    await nextTurn();
  }
}
