/** Stores a cluster's members. The table is empty until the first change records the list from lastmile.yaml. */

import { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { ActivationApproval } from './activation-rows.ts';

export const MAX_MEMBERS = 32;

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

export interface MembershipChange extends ListedMember, Removal {
  readonly action: 'add' | 'remove';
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

  /** Every broker reviews the change before it applies this call. @throws Failure CONFLICT */
  change(change: MembershipChange): void {
    if (!this.#store.isSwitchedOver) throw conflict('the cluster has not switched over');
    this.#store.transaction(() => {
      const isRecorded = this.all().length > 0;
      if (isRecorded === change.firstList.length > 0) {
        throw conflict("the cluster's members have changed in the meantime: repeat the command");
      }
      for (const member of change.firstList) this.#insert(member, '');
      if (change.action === 'add') this.#add(change);
      else this.#remove(change);
    });
  }

  #add(change: MembershipChange): void {
    const { origin, publicKey } = change;
    const rows = this.all();
    const known = rows.find((row) => row.origin === origin);
    if (known?.removal !== undefined) {
      throw conflict(`${origin} was removed, which is final: give the broker a new origin, key and state`);
    }
    if (known?.publicKey === publicKey) return;
    if (known !== undefined) throw conflict(`${origin} is already a member, with another key`);
    const owner = rows.find((row) => row.publicKey === publicKey);
    if (owner !== undefined) throw conflict(`that key belongs to ${owner.origin}: create a new one`);
    if (current(rows).length >= MAX_MEMBERS) throw conflict(`a cluster has at most ${MAX_MEMBERS} brokers`);
    this.#insert(change, change.broker);
  }

  #remove(change: MembershipChange): void {
    const { origin, publicKey, at, lastHeartbeat } = change;
    if (origin === change.broker) throw conflict('a broker cannot remove itself: call another member');
    const known = this.all().find((row) => row.origin === origin);
    if (known?.removal !== undefined) return;
    if (known === undefined) this.#insert(change, '');
    else if (known.publicKey !== publicKey) throw conflict(`${origin} has another key`);
    const removal: Removal = { at, lastHeartbeat };
    this.#store
      .sql('UPDATE cluster_member SET removal = ? WHERE origin = ?')
      .run(JSON.stringify(removal), origin);
  }

  #insert({ origin, publicKey }: ListedMember, addedBy: string): void {
    this.#store
      .sql('INSERT INTO cluster_member (origin, public_key, added_by) VALUES (?, ?, ?)')
      .run(origin, publicKey, addedBy);
  }
}

function current(rows: readonly MemberRow[]): readonly MemberRow[] {
  return rows.filter(({ removal }) => removal === undefined);
}

function conflict(message: string): Failure {
  return new Failure('CONFLICT', message);
}
