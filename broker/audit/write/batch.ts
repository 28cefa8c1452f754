/** Sequences entries and collects them into batches for group commit. */

import { hash, randomFillSync } from 'node:crypto';
import type { Appended, Attempt, AuditError, EntryDraft } from '../entry/entry.ts';
import { triedVersion } from '../entry/entry-details.ts';
import { BOUNDS, boundString, type Entry, type SequencerFields, writeEntry } from '../entry/entry-format.ts';
import { JsonBytes } from '../entry/json-bytes.ts';
import { isKeyUse, NO_USE } from '../tlog/heads/last-use.ts';
import type { SubjectHeads } from '../tlog/heads/subject-heads.ts';
import { MAX_ENTRY_BYTES } from '../tlog/tile.ts';

/** The fields that the index needs, so that it does not have to parse the entry. */
export interface EntryRow {
  readonly leaf: number;
  readonly time: string;
  readonly subject: string;
  readonly seq: number;
  /** Leaf hash, base64url. */
  readonly hash: string;
  readonly key: string | undefined;
  readonly kind: string;
  readonly operation: string;
  readonly decision: string;
  /** The draft, with strings not yet truncated, or the parsed entry. */
  readonly fields: EntryDraft;
  /** Undefined if the entry records no attempt on a token. */
  readonly use: UseRow | undefined;
}

/** The fields of a `key-use` entry that `VersionUse` aggregates. */
interface UseRow {
  readonly version: number;
  readonly generation: number;
  readonly attempts: readonly Attempt[];
  /** Unix milliseconds. 0 if no result was released; undefined if the result has no known expiry. */
  readonly expiresAt: number | undefined;
  readonly isPinned: boolean;
}

export interface Waiter {
  readonly leafIndex: number;
  readonly resolve: (appended: Appended) => void;
  readonly reject: (error: AuditError) => void;
}

/** Entries that become durable together. */
export interface Batch {
  readonly firstLeaf: number;
  /** In entry bundle encoding: (u16be length · entry)*. */
  readonly body: Buffer;
  readonly rows: readonly EntryRow[];
  /** The pending appends. Emptied once they are settled. */
  readonly waiters: Waiter[];
}

const SALT_BYTES = 16;
const FIRST_CAPACITY = 256 * 1024;

/** Assigns leaf indexes and buffers entries. None is removed or renumbered, and a failed batch is rewritten as is. */
export class BatchBuilder {
  #nextLeaf: number;
  /** The chain heads over all sequenced entries. Only the builder updates them. */
  readonly heads: SubjectHeads;
  readonly #out = new JsonBytes(FIRST_CAPACITY);
  #firstLeaf: number;
  #rows: EntryRow[] = [];
  #waiters: Waiter[] = [];
  readonly #salts = Buffer.allocUnsafeSlow(SALT_BYTES * 256);
  #saltAt = SALT_BYTES * 256;
  #timeMs = Number.NaN;
  #time = '';

  constructor(nextLeaf: number, heads: SubjectHeads) {
    this.#nextLeaf = nextLeaf;
    this.#firstLeaf = nextLeaf;
    this.heads = heads;
  }

  get nextLeaf(): number {
    return this.#nextLeaf;
  }

  get bytes(): number {
    return this.#out.length;
  }

  /** Returns the entry's size in the log. @throws TypeError, leaving the builder unchanged, if encoding fails */
  add(
    draft: EntryDraft,
    timeMs: number,
    resolve: Waiter['resolve'],
    reject: Waiter['reject'],
    view?: SequencerFields['view'],
  ): number {
    const leaf = this.#nextLeaf;
    const subject = boundString(draft.subject, BOUNDS.subject).toWellFormed();
    const head = this.heads.get(subject);
    const seq = head === undefined ? 0 : head.seq + 1;
    const prev = head?.head ?? '';
    // If the latest use is unknown, any entry so far may be one.
    const lastUse = head?.lastUse ?? head?.leaf ?? NO_USE;
    const time = this.#timeText(timeMs);
    const at = this.#out.length;
    const written = this.#write(draft, { leaf, time, salt: this.#salt(), seq, prev, lastUse, view });
    const { buffer } = this.#out;
    // The leaf hash covers 0x00 and the entry. Temporarily use the second length byte as that prefix, to avoid a copy.
    buffer[at + 1] = 0;
    const leafHash = hash('sha256', buffer.subarray(at + 1, at + 2 + written), 'base64url');
    buffer.writeUInt16BE(written, at);

    this.#nextLeaf = leaf + 1;
    this.heads.set({ subject, seq, head: leafHash, leaf, lastUse: isKeyUse(draft) ? leaf : lastUse });
    const { kind, operation, decision } = draft;
    const key = draft.key === undefined ? undefined : boundString(draft.key, BOUNDS.key);
    const use = useRowOf(draft);
    this.#rows.push({
      leaf,
      time,
      subject,
      seq,
      hash: leafHash,
      key,
      kind,
      operation,
      decision,
      fields: draft,
      use,
    });
    this.#waiters.push({ leafIndex: leaf, resolve, reject });
    return 2 + written;
  }

  /** Returns the entries added since the last call as a batch, or undefined if there are none. */
  seal(): Batch | undefined {
    if (this.#rows.length === 0) return undefined;
    const body = Buffer.from(this.#out.buffer.subarray(0, this.#out.length));
    const batch = { firstLeaf: this.#firstLeaf, body, rows: this.#rows, waiters: this.#waiters };
    this.#rows = [];
    this.#waiters = [];
    this.#out.length = 0;
    this.#firstLeaf = this.#nextLeaf;
    return batch;
  }

  takeWaiters(): Waiter[] {
    return this.#waiters.splice(0);
  }

  /** Writes the entry after its two length bytes, or nothing on error. Returns the entry's length. */
  #write(draft: EntryDraft, place: SequencerFields): number {
    const at = this.#out.length;
    try {
      writeEntry(this.#out.skip(2), draft, place);
      const written = this.#out.length - at - 2;
      if (written > MAX_ENTRY_BYTES) throw new TypeError('entry is larger than 65,535 bytes');
      return written;
    } catch (error) {
      this.#out.length = at;
      throw error;
    }
  }

  #salt(): string {
    if (this.#saltAt === this.#salts.length) {
      randomFillSync(this.#salts);
      this.#saltAt = 0;
    }
    const from = this.#saltAt;
    this.#saltAt += SALT_BYTES;
    return this.#salts.toString('base64url', from, this.#saltAt);
  }

  #timeText(timeMs: number): string {
    if (timeMs !== this.#timeMs) {
      this.#timeMs = timeMs;
      this.#time = new Date(timeMs).toISOString();
    }
    return this.#time;
  }
}

export function rowOf(entry: Entry, hash: string): EntryRow {
  const { leaf, time, subject, seq, key, kind, operation, decision } = entry;
  return {
    leaf,
    time,
    subject,
    seq,
    hash,
    key,
    kind,
    operation,
    decision,
    fields: entry,
    use: useRowOf(entry),
  };
}

function useRowOf(entry: EntryDraft): UseRow | undefined {
  const { kind, version, generation = 0, inputs, output } = entry;
  if (kind !== 'key-use' || version === undefined || !Array.isArray(entry.attempts)) return undefined;
  const attempts =
    inputs?.['tried'] === undefined
      ? entry.attempts
      : entry.attempts.filter((_, index) => triedVersion(entry, index) === version);
  const expires = output === undefined ? 0 : inputs?.['expires'];
  const expiresAt = typeof expires === 'number' ? expires : undefined;
  return { version, generation, attempts, expiresAt, isPinned: inputs?.['pinned'] === version };
}
