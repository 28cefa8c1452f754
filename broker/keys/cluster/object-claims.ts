/**
 * Decides, for the whole cluster, whether a token object outside the catalog is imported or deleted. The first claim wins.
 *
 * Without it, one member could delete the object of a failed key creation while an operator imports it at another.
 * Claims never expire, so no clock can cause a deletion. Each is an insert-only `BearerRow`.
 */

import { hash } from 'node:crypto';
import { Failure } from '../../common/errors/failure.ts';
import { membersWithout } from '../../state/capabilities/members.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
import { ownershipLabel } from '../new-object.ts';

export interface ClaimedObject {
  readonly serial: string;
  readonly ckaId: string;
  readonly label?: string | undefined;
}

type Purpose = 'import' | 'removal';

function digestOf({ serial, ckaId, label = '' }: ClaimedObject): string {
  return `object/${hash('sha256', JSON.stringify([serial, ckaId, ownershipLabel({ ckaId, label })]))}`;
}

export class ObjectClaims {
  readonly #store: StateStore;
  readonly #cluster: Cluster;

  constructor(store: StateStore, cluster: Cluster) {
    this.#store = store;
    this.#cluster = cluster;
  }

  /** Call it before the object's self-test. @throws Failure CONFLICT if a member deletes it; STATE_UNAVAILABLE */
  async claimForImport(object: ClaimedObject): Promise<void> {
    if (await this.#claim(object, 'import')) return;
    throw new Failure(
      'CONFLICT',
      `the object with CKA_ID ${object.ckaId} is left from a failed key creation, and the cluster deletes it: create a new key`,
      { because: 'key-state' },
    );
  }

  /**
   * Returns true if no member can import the object from now on. The local catalog then shows any earlier import.
   * @throws Failure STATE_UNAVAILABLE
   */
  async claimForRemoval(object: ClaimedObject): Promise<boolean> {
    // An older member imports without a claim.
    if (membersWithout(this.#cluster, 'object claims').length > 0) return false;
    // An absent member may have imported it in lost records.
    if (this.#cluster.hold !== undefined) throw this.#cluster.hold;
    if (!(await this.#claim(object, 'removal'))) return false;
    await this.#cluster.catchUp();
    return true;
  }

  /** Reads the local replica. */
  isClaimedForRemoval(object: ClaimedObject): boolean {
    return this.#purposeOf(object) === 'removal';
  }

  #purposeOf(object: ClaimedObject): string | undefined {
    return new BearerRows(this.#store).last(digestOf(object))?.holder;
  }

  async #claim(object: ClaimedObject, purpose: Purpose): Promise<boolean> {
    const known = this.#purposeOf(object);
    // A sweep repeats every few seconds, and must not write each time that it loses.
    if (known !== undefined && known !== purpose) return false;
    const claim = {
      digest: digestOf(object),
      holder: purpose,
      pod: '',
      at: 0,
      expires: Number.MAX_SAFE_INTEGER,
      rebindsPerHour: 0,
      issuedAt: Number.MAX_SAFE_INTEGER,
    };
    const [result] = await portOf(BearerRows, this.#store).bind([[claim]], 0);
    return result !== undefined && 'rows' in result;
  }
}
