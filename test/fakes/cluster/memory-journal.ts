/** An in-memory cluster database that a test can disconnect, roll back and tamper with. */

import { buffer } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';
import {
  type Durability,
  type Journal,
  JournalError,
  nextRoot,
  type Page,
  type Position,
  type Replication,
  recordId,
  type Signed,
  type SnapshotDescriptor,
  type StoredRecord,
} from '../../../broker/state/cluster/journal.ts';

interface Content {
  cluster: string | undefined;
  /** Changes with each rewrite of the journal. */
  writing: number;
  base: Position;
  records: (StoredRecord & Position)[];
  heartbeats: Map<string, Signed & { readonly at: number }>;
  snapshot: (SnapshotDescriptor & { readonly content: Uint8Array }) | undefined;
}

/** One broker's connection to the database. */
export interface Line extends Journal {
  isCut: boolean;
  /** A fault for the next append: the response is lost after the write, or the write is delayed until `deliver`. */
  mishap: 'answer lost' | 'held up' | undefined;
  deliver(): void;
}

const PAGE = 100;
const PIECE = 4096;

export function emptyContent(): Content {
  return {
    cluster: undefined,
    writing: 0,
    base: { version: 0, root: '' },
    records: [],
    heartbeats: new Map(),
    snapshot: undefined,
  };
}

export class MemoryDatabase {
  content = emptyContent();
  #system = 1;
  #timeline = 1;
  #file = 1;
  #rewrites = 0;
  durability: Durability = 'single';
  unpromotableQuorum: Replication['unpromotableQuorum'];
  /** While this is set, every upload of a snapshot fails with it. */
  snapshotRefusal: string | undefined;
  readonly #listeners = new Map<Line, () => void>();

  get head(): Position {
    const { version, root } = this.content.records.at(-1) ?? this.content.base;
    return { version, root };
  }

  backup(): Content {
    return structuredClone(this.content);
  }

  /** Simulates the promotion of a standby that has `content`. */
  promote(content: Content = this.content): void {
    this.content = structuredClone(content);
    this.#timeline++;
  }

  /** Has the parts of `lastmile.epoch()`. */
  get #epoch(): string {
    return `${this.#system}/${this.#timeline}/base/1/${this.#file}/${this.content.writing}`;
  }

  /** Simulates a restore to a new server, or with `same timeline` a revert of this server's disk. */
  restore(content: Content, timeline: 'new timeline' | 'same timeline' = 'new timeline'): void {
    this.content = structuredClone(content);
    if (timeline === 'new timeline') this.#system++;
  }

  /** Simulates VACUUM FULL, which changes only the path of the table's file. */
  vacuum(): void {
    this.#file++;
  }

  /** Simulates loading a dump into the same server, which changes the epoch as `vacuum` does. */
  loadDump(content: Content): void {
    this.content = structuredClone(content);
    this.#file++;
  }

  /** Appends a record without validating it. */
  add({ origin, body, signature }: Signed): void {
    const { version, root } = this.head;
    this.content.records.push({
      origin,
      body,
      signature,
      version: version + 1,
      root: nextRoot(root, recordId({ body })),
    });
  }

  #page(from: number): Page {
    const { cluster, base, records } = this.content;
    return {
      epoch: this.#epoch,
      cluster,
      base: base.version,
      head: this.head,
      rootAtFrom: cluster && [base, ...records].find(({ version }) => version === from)?.root,
      records: records
        .filter(({ version }) => version > from)
        .slice(0, PAGE)
        .map(({ root: _, ...record }) => record),
    };
  }

  #descriptor(): SnapshotDescriptor | undefined {
    const { snapshot } = this.content;
    return snapshot && { version: snapshot.version, statement: snapshot.statement };
  }

  #storedAs(statement: Signed | undefined): Content['snapshot'] {
    const { snapshot } = this.content;
    if (snapshot === undefined || statement === undefined) return undefined;
    return Buffer.compare(snapshot.statement.signature, statement.signature) === 0 ? snapshot : undefined;
  }

  #notify(): void {
    for (const [line, notice] of this.#listeners) if (!line.isCut) notice();
  }

  connect(): Line {
    const reach = async <T>(step: () => T): Promise<T> => {
      await setImmediate();
      if (line.isCut) throw new JournalError('away', 'the shared database cannot be reached');
      return step();
    };
    const contentOf = (statement: Signed) => this.#storedAs(statement)?.content ?? new Uint8Array();
    const line: Line = {
      isCut: false,
      mishap: undefined,
      deliver: () => undefined,
      poll: (from) =>
        reach(() => ({
          ...this.#page(from),
          durability: this.durability,
          unpromotableQuorum: this.unpromotableQuorum,
          heartbeats: [...this.content.heartbeats.values()].map(({ at, ...signed }) => ({
            ...signed,
            ageMs: performance.now() - at,
          })),
          snapshot: this.#descriptor(),
        })),
      append: ({ epoch, from, records, isAtHead, isUrgent }) =>
        reach(() => {
          const append = (): void => {
            const page = this.#page(from.version);
            if (page.epoch !== epoch || page.rootAtFrom !== from.root) return;
            if (isAtHead && page.head.version !== from.version) return;
            for (const record of records)
              if (!this.content.records.some(({ body }) => Buffer.compare(body, record.body) === 0))
                this.add(record);
            if (isUrgent) this.#notify();
          };
          const { mishap } = line;
          line.mishap = undefined;
          if (mishap === 'held up') {
            line.deliver = append;
            line.isCut = true;
          } else append();
          if (mishap !== undefined) throw new JournalError('unknown', 'the connection has ended');
          return this.#page(from.version);
        }),
      beat: (heartbeat, isUrgent) =>
        reach(() => {
          this.content.heartbeats.set(heartbeat.origin, { ...heartbeat, at: performance.now() });
          if (isUrgent) this.#notify();
        }),
      rewrite: ({ epoch, headVersion, cluster, base }) =>
        reach(() => {
          if (epoch !== this.#epoch || headVersion !== this.head.version) return;
          this.content = { ...emptyContent(), cluster, base, writing: ++this.#rewrites };
          this.#notify();
        }),
      async *readSnapshot(statement) {
        const content = await reach(() => contentOf(statement));
        for (let at = 0; at < content.length; at += PIECE) {
          yield await reach(() => content.subarray(at, at + PIECE));
        }
      },
      putSnapshot: async ({ version, statement, content: pieces, replaces }) => {
        const content = await buffer(pieces);
        await reach(() => {
          if (this.snapshotRefusal !== undefined) throw new JournalError('away', this.snapshotRefusal);
          const isNewer = version >= (this.content.snapshot?.version ?? 0);
          if (isNewer || this.#storedAs(replaces)) this.content.snapshot = { version, statement, content };
        });
      },
      prune: (version) =>
        reach(() => {
          const { content } = this;
          const last = content.records.find((record) => record.version === version);
          if (last === undefined || version > (content.snapshot?.version ?? 0)) return;
          content.base = { version, root: last.root };
          content.records = content.records.filter((record) => record.version > version);
        }),
      listen: (notice) => void this.#listeners.set(line, notice),
      close: async () => void this.#listeners.delete(line),
    };
    return line;
  }
}
