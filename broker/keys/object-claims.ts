/**
 * Decides, for the whole cluster, whether a token object outside the catalog is imported or deleted. The first claim wins.
 *
 * Without it, one member could delete the object of a failed key creation while an operator imports it at another.
 * Claims never expire, so no clock can cause a deletion.
 */

import { randomUUID } from 'node:crypto';
import { Failure } from '../common/errors/failure.ts';
import type { Call } from '../state/cluster/call.ts';
import type { Cluster } from '../state/cluster/cluster.ts';
import {
  OBJECT_CLAIMS,
  type ObjectId,
  type ObjectPurpose,
  RECORD_LOSSES,
} from '../state/records/namespaces.ts';
import { insertCall, RecordStore } from '../state/records/record-store.ts';
import type { StateStore } from '../state/sqlite/database.ts';
import { ownershipLabel } from './new-object.ts';

interface ClaimedObject {
  readonly serial: string;
  readonly ckaId: string;
  readonly label?: string | undefined;
}

/** Returns the write that must accompany giving up records, since those may include an import and its claim. */
export function recordLoss(): Call {
  return insertCall(RECORD_LOSSES, { id: randomUUID() });
}

function idOf({ serial, ckaId, label = '' }: ClaimedObject): ObjectId {
  return { serial, ckaId, label: ownershipLabel({ ckaId, label }) };
}

export class ObjectClaims {
  readonly #records: RecordStore;
  readonly #cluster: Cluster;

  constructor(store: StateStore, cluster: Cluster) {
    this.#records = new RecordStore(store);
    this.#cluster = cluster;
  }

  /** Call it before the object's self-test. @throws Failure CONFLICT if a member deletes it; STATE_UNAVAILABLE */
  async claimForImport(object: ClaimedObject): Promise<void> {
    if (await this.#claim(object, 'import')) return;
    throw new Failure(
      'CONFLICT',
      `the object with CKA_ID ${object.ckaId} is left from a failed key creation, and is marked for deletion: create a new key`,
      { because: 'key-state' },
    );
  }

  /** Identifies the times that the cluster has given up records, for a later `claimForRemoval`. */
  losses(): string {
    return this.#records.fingerprint(RECORD_LOSSES, 'all');
  }

  /**
   * Returns true if no member can import the object from now on. The local catalog then shows any earlier import.
   * @param losses the result of `losses` when the object was abandoned. Records lost since then may hide an import.
   * @throws Failure STATE_UNAVAILABLE
   */
  async claimForRemoval(object: ClaimedObject, losses: string): Promise<boolean> {
    // A claim would also stop the import that recovers such a key.
    if (await this.#hasLostRecordsSince(losses)) return false;
    if (!(await this.#claim(object, 'removal'))) return false;
    return !(await this.#hasLostRecordsSince(losses));
  }

  /** Reads the local replica. */
  purposeOf(object: ClaimedObject): ObjectPurpose | undefined {
    return this.#records.get(OBJECT_CLAIMS, idOf(object))?.purpose;
  }

  async #hasLostRecordsSince(losses: string): Promise<boolean> {
    await this.#cluster.catchUp();
    // An absent member may have imported the object in records that only it has.
    if (this.#cluster.hold !== undefined) throw this.#cluster.hold;
    return this.losses() !== losses;
  }

  async #claim(object: ClaimedObject, purpose: ObjectPurpose): Promise<boolean> {
    const known = this.purposeOf(object);
    // A sweep repeats every few seconds, and must not write each time.
    if (known !== undefined) return known === purpose;
    const claimed = await this.#records.claim(OBJECT_CLAIMS, { ...idOf(object), purpose });
    return claimed !== undefined;
  }
}
