/** The cluster's database, which is trusted only to order and store signed records. Brokers verify all they read. */

import { hash } from 'node:crypto';
import type { Trouble } from './trouble.ts';

/** A position in the journal: the number of records since the cluster was founded, and the hash chain over them. */
export interface Position {
  readonly version: number;
  /** SHA-256, in hexadecimal. */
  readonly root: string;
}

/** A message that a broker has signed: a record, a heartbeat or a snapshot descriptor. */
export interface Signed {
  readonly origin: string;
  readonly body: Uint8Array;
  /** Ed25519. */
  readonly signature: Uint8Array;
}

export interface StoredRecord extends Signed {
  readonly version: number;
}

/** Returns the SHA-256 of the record's body, in hexadecimal. Ids are unique within the journal. */
export function recordId({ body }: Pick<Signed, 'body'>): string {
  return hash('sha256', body);
}

/** Extends the hash chain: SHA-256 over the previous root and the record's id, 32 bytes each. */
export function nextRoot(root: string, id: string): string {
  return hash('sha256', Buffer.from(root + id, 'hex'));
}

/** True if only the timeline differs, as after a standby's promotion. An epoch is `SYSTEM/TIMELINE/PATH/WRITING`. */
export function isFailover(before: string, after: string): boolean {
  const withoutTimeline = (epoch: string): string => epoch.split('/').toSpliced(1, 1).join('/');
  return before !== after && withoutTimeline(before) === withoutTimeline(after);
}

/** True if only the table's path differs, as after `VACUUM FULL` or after a dump was loaded. The path has slashes too. */
export function isTableMove(before: string, after: string): boolean {
  const withoutPath = (epoch: string): string => {
    const parts = epoch.split('/');
    return [...parts.slice(0, 2), parts.at(-1)].join('/');
  };
  return before !== after && withoutPath(before) === withoutPath(after);
}

/**
 * Whether a commit survives a database failover.
 *
 * - `single`: there is no standby.
 * - `synchronous`: a standby that can be promoted has each commit before it is acknowledged.
 * - `asynchronous`: a commit can be acknowledged before any standby that can be promoted has it.
 * - `standby-away`: commits would block on a synchronous standby that is disconnected.
 */
export type Durability = 'single' | 'synchronous' | 'asynchronous' | 'standby-away';

export interface Replication {
  readonly durability: Durability;
  /** Set if the database is `asynchronous` because no standby is synchronous. Describes them, for operators. */
  readonly asynchronousStandbys?: string | undefined;
  /** Set if the database is `asynchronous` because receivers that cannot be promoted can confirm a commit alone. */
  readonly unpromotableQuorum?:
    | {
        /** Names those receivers and the remedy, for operators. */
        readonly risk: Trouble;
        /** True if a standby that can be promoted is connected and counts towards the quorum too. */
        readonly hasStandby: boolean;
      }
    | undefined;
}

/** A consistent read of the journal, starting after a given version. */
export interface Page {
  /** Changes whenever the database may have lost acknowledged commits: on a failover, a restore or a `rewrite`. */
  readonly epoch: string;
  /** The id of the cluster that owns the journal. Undefined if the journal is empty; all versions are then 0. */
  readonly cluster: string | undefined;
  /** Records up to this version have been pruned. The root at this version is kept. */
  readonly base: number;
  readonly head: Position;
  /** The root at the requested version. Undefined if that version is below `base` or above `head`. */
  readonly rootAtFrom: string | undefined;
  /** The records after the requested version, in order. The list may stop before `head`. */
  readonly records: readonly StoredRecord[];
}

export interface AppendResult extends Page {
  /** The replication just after a commit that waited for a standby. A receiver may have connected since the last poll. */
  readonly replication?: Replication;
}

export interface JournalPoll extends Page, Replication {
  /** Each broker's latest heartbeat, with its age on the database's clock. */
  readonly heartbeats: readonly (Signed & { readonly ageMs: number })[];
  readonly snapshot: SnapshotDescriptor | undefined;
  /** True if the database would refuse another connection. */
  readonly lacksConnections?: boolean;
}

interface AppendRequest {
  /** The append is conditional: the journal must have this epoch and contain the position `from`. */
  readonly epoch: string;
  readonly from: Position;
  /** Records whose id is already in the journal are skipped. */
  readonly records: readonly Signed[];
  /** Also requires `from` to be the head. Used to restore lost records at their original versions. */
  readonly isAtHead: boolean;
  /** Notifies listeners of the new version. */
  readonly isUrgent: boolean;
  /** If false, the call returns as soon as the primary has committed. */
  readonly waitsForStandby: boolean;
}

interface RewriteRequest {
  /** The rewrite is conditional: the journal must still have this epoch and `headVersion`. */
  readonly epoch: string;
  readonly headVersion: number;
  readonly cluster: string;
  readonly base: Position;
}

/** Describes a snapshot: all shared tables at one version, for a broker that is new or has fallen behind `base`. */
export interface SnapshotDescriptor {
  readonly version: number;
  readonly statement: Signed;
}

export interface SnapshotUpload extends SnapshotDescriptor {
  /** In pieces of at most `PIECE_BYTES`. */
  readonly content: AsyncIterable<Uint8Array>;
  /** An invalid snapshot, which is replaced whatever version it claims. */
  readonly replaces?: Signed | undefined;
}

export const PIECE_BYTES: number = 2 ** 20;

/** Why a database that can be reached does not serve. */
export type DatabaseCondition = 'slow' | 'read-only' | 'disk-full' | 'locked' | 'denied' | 'no-connections';

export class JournalError extends Error {
  override readonly name = 'JournalError';
  /**
   * - `away`: the operation had no effect.
   * - `unknown`: it may have taken effect, or may still do so.
   * - `unfit`: the database is unusable and retrying cannot help, as when its schema is too new.
   */
  readonly kind: 'away' | 'unknown' | 'unfit';
  readonly condition: DatabaseCondition | undefined;

  /** @param message shown to operators, so it must not contain secrets */
  constructor(
    kind: JournalError['kind'],
    message: string,
    options?: ErrorOptions & { readonly condition?: DatabaseCondition | undefined },
  ) {
    super(message, options);
    this.kind = kind;
    this.condition = options?.condition;
  }
}

/**
 * Each method is atomic, is durable when it resolves, and settles within a few seconds, or that long for each piece of
 * a snapshot, even if the network hangs. All reject with `JournalError`. A broker makes one call at a time, plus at most
 * one concurrent snapshot or prune call.
 */
export interface Journal {
  poll(fromVersion: number): Promise<JournalPoll>;
  /** Returns the page after `from`, read after the append. It, or a later page, shows what was appended. */
  append(appending: AppendRequest): Promise<AppendResult>;
  /** Replaces the broker's previous heartbeat, without waiting for a standby. `isUrgent` notifies listeners. */
  beat(heartbeat: Signed, isUrgent: boolean): Promise<void>;
  /** Deletes all records, heartbeats and the snapshot, and starts an epoch at `base`. Waits for no standby. */
  rewrite(rewriting: RewriteRequest): Promise<void>;
  /** Yields the content in pieces, even if it is replaced meanwhile. Yields nothing if it has been replaced already. */
  readSnapshot(statement: Signed): AsyncIterable<Uint8Array>;
  /** Replaces the stored snapshot, unless that has a higher version. */
  putSnapshot(upload: SnapshotUpload): Promise<void>;
  /** Advances the base to `version`, if that is above the base and not above the snapshot's version. */
  prune(version: number): Promise<void>;
  /** Calls `notice` after an urgent write. Delivery is best effort. */
  listen(notice: () => void): void;
  close(): Promise<void>;
}
