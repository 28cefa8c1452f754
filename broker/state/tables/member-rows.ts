/** Stores a cluster's members. The table is empty until the first change records the list from lastmile.yaml. */

import { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { ActivationApproval } from './activation-rows.ts';

const MAX_MEMBERS = 32;

export interface ListedMember {
  readonly origin: string;
  /** Ed25519, in base64. Empty for a former member that no list names any more. */
  readonly publicKey: string;
}

/** The last heartbeat that the removing broker had verified. */
export interface LastHeartbeat {
  /** Unix milliseconds, on the member's clock. */
  readonly time: number;
  readonly hasStopped: boolean;
  /** The heartbeat's report on the member's audit log, if it has one. */
  readonly log?: unknown;
}

interface Removal {
  /** Unix milliseconds. */
  readonly at: number;
  readonly lastHeartbeat?: LastHeartbeat | undefined;
}

export interface MemberRow extends ListedMember {
  /** The origin of the broker that recorded the addition. Empty for a member of the first list. */
  readonly addedBy: string;
  readonly removal: Removal | undefined;
}

interface RemovedMember {
  readonly origin: string;
  readonly lastHeartbeat?: LastHeartbeat | undefined;
}

export interface MembershipChange extends ListedMember, Removal {
  readonly action: 'add' | 'remove';
  /** The member that an addition removes. */
  readonly replaces?: RemovedMember | undefined;
  /** The list in lastmile.yaml if none is recorded yet, and otherwise empty. */
  readonly firstList: readonly ListedMember[];
  /** The origin of the broker that signs the record. */
  readonly broker: string;
  /** The administrator's SPIFFE ID. */
  readonly by: string;
  readonly why: string;
  readonly approval?: ActivationApproval | undefined;
}

export class MemberRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Includes removed members, in the order of their addition. */
  all(): readonly MemberRow[] {
    if (!this.#store.isSwitchedOver) return [];
    return this.#store
      .sql('SELECT * FROM cluster_member ORDER BY place')
      .all()
      .map((row) => ({
        origin: String(row['origin']),
        publicKey: String(row['public_key']),
        addedBy: String(row['added_by']),
        removal: row['removal'] === null ? undefined : (JSON.parse(String(row['removal'])) as Removal),
      }));
  }

  /** Returns the journal version of the latest change, or 0. The leader publishes a snapshot after each change. */
  changedAt(): number {
    if (!this.#store.isSwitchedOver) return 0;
    return Number(this.#store.sql('SELECT max(version) AS last FROM cluster_member').get()?.['last'] ?? 0);
  }

  /** Every broker reviews the change before it applies this call. @throws Failure CONFLICT */
  change(change: MembershipChange): void {
    if (!this.#store.isSwitchedOver) throw conflict('the cluster has not switched over');
    this.#store.transaction(() => {
      const before = this.all();
      for (const row of rowsAfter(before, change)) {
        if (!before.includes(row)) this.#put(row);
      }
    });
  }

  /** The replica's last record is the one that is being applied, so every broker stores the same version. */
  #put({ origin, publicKey, addedBy, removal }: MemberRow): void {
    this.#store
      .sql(
        `INSERT INTO cluster_member (origin, public_key, added_by, removal, version)
         VALUES (?, ?, ?, ?, (SELECT coalesce(max(version), 0) FROM cluster_record))
         ON CONFLICT (origin) DO UPDATE SET removal = excluded.removal, version = excluded.version`,
      )
      .run(origin, publicKey, addedBy, removal === undefined ? null : JSON.stringify(removal));
  }
}

/** Returns `rows` itself if the change has no effect, and keeps the objects of unchanged rows. @throws Failure CONFLICT */
export function rowsAfter(rows: readonly MemberRow[], change: MembershipChange): readonly MemberRow[] {
  const { firstList, replaces } = change;
  if (rows.length > 0 === firstList.length > 0) {
    throw conflict("the cluster's members have changed in the meantime: repeat the command");
  }
  const recorded = rows.length > 0 ? rows : firstList.map((member) => rowOf(member, ''));
  if (change.action === 'remove') return withRemoved(recorded, change, change);
  return withAdded(replaces === undefined ? recorded : withRemoved(recorded, replaces, change), change);
}

/** Returns the origin that the change removes, if any. */
export function removedBy({
  action,
  origin,
  replaces,
}: Pick<MembershipChange, 'action' | 'origin' | 'replaces'>): string | undefined {
  return action === 'remove' ? origin : replaces?.origin;
}

export function presentMembers(rows: readonly MemberRow[]): readonly MemberRow[] {
  return rows.filter(({ removal }) => removal === undefined);
}

function withAdded(rows: readonly MemberRow[], change: MembershipChange): readonly MemberRow[] {
  const { origin, publicKey } = change;
  const known = rows.find((row) => row.origin === origin);
  if (known?.removal !== undefined) {
    throw conflict(`the removal of ${origin} is final: give the broker a new origin, key and state`);
  }
  if (known?.publicKey === publicKey) return rows;
  if (known !== undefined) throw conflict(`${origin} is already a member, with another key`);
  const owner = rows.find((row) => row.publicKey === publicKey);
  if (owner !== undefined) throw conflict(`that key belongs to ${owner.origin}: create a new one`);
  if (presentMembers(rows).length >= MAX_MEMBERS) {
    throw conflict(`a cluster has at most ${MAX_MEMBERS} brokers`);
  }
  return [...rows, rowOf(change, change.broker)];
}

function withRemoved(
  rows: readonly MemberRow[],
  { origin, lastHeartbeat }: RemovedMember,
  { broker, at }: MembershipChange,
): readonly MemberRow[] {
  if (origin === broker) throw conflict('a broker cannot remove itself: call another member');
  const known = rows.find((row) => row.origin === origin);
  if (known?.removal !== undefined) return rows;
  const removal: Removal = { at, lastHeartbeat };
  if (known === undefined) return [...rows, { origin, publicKey: '', addedBy: '', removal }];
  return rows.with(rows.indexOf(known), { ...known, removal });
}

function rowOf({ origin, publicKey }: ListedMember, addedBy: string): MemberRow {
  return { origin, publicKey, addedBy, removal: undefined };
}

function conflict(message: string): Failure {
  return new Failure('CONFLICT', message, { because: 'membership-mismatch' });
}
