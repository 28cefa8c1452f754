/**
 * What the brokers of a cluster ask of their database: to put signed records into one order, and to keep them.
 *
 * It is trusted with that alone. Nothing that it answers is believed before the broker has checked it.
 */

import { hash } from 'node:crypto';

/** A place in the journal: so many records since the cluster was founded, and the hash over all of them. */
export interface Position {
  readonly version: number;
  /** SHA-256, in hexadecimal. */
  readonly root: string;
}

/** What a broker has said: a record, a heartbeat, or what a snapshot is. */
export interface Signed {
  readonly origin: string;
  readonly body: Uint8Array;
  /** Ed25519. */
  readonly signature: Uint8Array;
}

export interface StoredRecord extends Signed {
  readonly version: number;
}

/** Of a record: the SHA-256 of its body, in hexadecimal. No two in the journal have the same. */
export function recordId({ body }: Pick<Signed, 'body'>): string {
  return hash('sha256', body);
}

/** SHA-256 of the 32 bytes of the root before and the 32 of the record's id. */
export function nextRoot(root: string, id: string): string {
  return hash('sha256', Buffer.from(root + id, 'hex'));
}

/**
 * What becomes of a commit when the database fails over.
 *
 * - `single`: there is no standby.
 * - `synchronous`: a standby has it before it is answered.
 * - `asynchronous`: there is a standby, and it may lack it.
 * - `standby-away`: commits would wait for a standby that is not there.
 */
export type Durability = 'single' | 'synchronous' | 'asynchronous' | 'standby-away';

/** The journal at one moment, from a broker's position on. */
export interface Page {
  /** Another one whenever the database may have lost what it had answered: a fail-over, a restore, `rewrite`. */
  readonly epoch: string;
  /** Whose it is; undefined: it is empty, and all versions are 0. */
  readonly cluster: string | undefined;
  /** Records up to this version are pruned; its root is kept. */
  readonly base: number;
  readonly head: Position;
  /** At the version that was asked from; undefined: that is below `base` or above `head`. */
  readonly rootAtFrom: string | undefined;
  /** Those after that version, in order. There may be more, up to `head`. */
  readonly records: readonly StoredRecord[];
}

export interface Look extends Page {
  readonly durability: Durability;
  /** The last of each origin, and how long ago it was written, by the database's clock. */
  readonly heartbeats: readonly (Signed & { readonly ageMs: number })[];
  /** Of the snapshot; undefined: there is none. */
  readonly snapshotVersion: number | undefined;
}

interface Appending {
  /** Nothing is appended unless the journal is of this epoch and has this position. */
  readonly epoch: string;
  readonly from: Position;
  /** One whose id is there already is passed over. */
  readonly records: readonly Signed[];
  /** Nor unless `from` is the head: they are put back where they were. */
  readonly isAtHead: boolean;
  /** Those who listen are told the new version. */
  readonly isUrgent: boolean;
  /** False: it is answered once the primary has it. */
  readonly waitsForStandby: boolean;
}

interface Rewriting {
  /** Nothing is done unless the journal is still of this epoch, and its head at this version. */
  readonly epoch: string;
  readonly headVersion: number;
  readonly cluster: string;
  readonly base: Position;
}

/** All shared tables at one version, for a broker that is new or has fallen behind `base`. */
export interface Snapshot {
  readonly version: number;
  readonly statement: Signed;
  readonly content: Uint8Array;
}

export class JournalError extends Error {
  override readonly name = 'JournalError';
  /**
   * `away`: nothing was done. `unknown`: it may have been, or may yet be. `unfit`: this database cannot be used whoever waits,
   * as with a schema of a newer version.
   */
  readonly kind: 'away' | 'unknown' | 'unfit';

  /** @param message for operators, and with no secret in it */
  constructor(kind: JournalError['kind'], message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}

/**
 * Each method is one step, durable when it resolves, and ends within a few seconds whatever the network does. All reject with
 * `JournalError`. A broker has one call under way at a time, and beside it one about the snapshot.
 */
export interface Journal {
  look(fromVersion: number): Promise<Look>;
  /** The page is that from `from` on, afterwards: whether a record was appended is seen in it, or in a later one. */
  append(appending: Appending): Promise<Page>;
  /** Replaces that of its origin. Waits for no standby. @param isUrgent those who listen are told */
  beat(heartbeat: Signed, isUrgent: boolean): Promise<void>;
  /** Removes all records, heartbeats and the snapshot, and begins a new epoch at `base`. Waits for no standby. */
  rewrite(rewriting: Rewriting): Promise<void>;
  snapshot(): Promise<Snapshot | undefined>;
  /** Replaces the one that is there, unless that is of a higher version. */
  putSnapshot(snapshot: Snapshot): Promise<void>;
  /** Makes this version the base, where it is above the base and not above that of the snapshot. */
  prune(version: number): Promise<void>;
  /** `notice` is called when something urgent has happened, as far as the database can tell this broker. */
  listen(notice: () => void): void;
  close(): Promise<void>;
}
