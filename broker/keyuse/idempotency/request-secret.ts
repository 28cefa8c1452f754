/**
 * Retires the secret with which releases before 0.5.0 key their request digests. Those releases logged digests of
 * plaintexts and MAC inputs, which the secret turns into a test for guesses.
 */

import { randomBytes } from 'node:crypto';
import type { Log } from '../../common/telemetry/log.ts';
import { membersWithout } from '../../state/capabilities/members.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { isSpareSecret, RequestRows, SPARE_SECRET_BYTES } from '../../state/tables/request-rows.ts';

/** The heartbeat report: true while the broker holds keyed digests. Older releases send none. */
const REPORT = 'keyedDigests';
const SEARCH_INTERVAL_MS = 10_000;

export interface RequestSecret {
  /** The secret, while a stored digest may be keyed with it. */
  readonly value: Uint8Array | undefined;
  /** True if a cluster member understands only keyed digests. */
  readonly hasOlderMember: boolean;
}

interface RetiringSecretOptions {
  readonly store: StateStore;
  /** The index of the audit log's request digests. */
  readonly logged: { hasKeyedDigests(): boolean };
  readonly cluster: Pick<Cluster, 'peers' | 'report' | 'isLeader'> | undefined;
  readonly log: Log;
}

/**
 * A standalone broker deletes the secret. A cluster replaces it with a spare, because an older member cannot start
 * without one. The spare keys nothing unless such a member runs, and is then retired in the same way.
 */
export class RetiringSecret implements RequestSecret {
  hasOlderMember = false;
  readonly #options: RetiringSecretOptions;
  readonly #rows: RequestRows;
  #stored: Uint8Array | undefined;
  #wasUsed = false;
  #mayHoldKeyedDigests = false;
  #searchedAt = Number.NEGATIVE_INFINITY;
  /** True if the state's files may still hold an erased secret, as when it was erased while catching up. */
  #needsCheckpoint = true;

  constructor(options: RetiringSecretOptions) {
    this.#options = options;
    this.#rows = new RequestRows(options.store);
    this.#load();
    this.#mayHoldKeyedDigests = this.#stored !== undefined && this.#findsKeyedDigests();
    this.#wasUsed ||= this.#mayHoldKeyedDigests;
    this.#notePeers();
    options.cluster?.report(REPORT, () => this.#mayHoldKeyedDigests);
  }

  get value(): Uint8Array | undefined {
    return this.#wasUsed ? this.#stored : undefined;
  }

  /** Call it every second, after pruning. `nowMs` is monotonic. @throws if the state cannot be written */
  async tick(nowMs: number): Promise<void> {
    this.#load();
    this.#notePeers();
    if (this.#needsCheckpoint) this.#options.store.checkpoint();
    this.#needsCheckpoint = false;
    if (this.hasOlderMember) {
      // The next search is late enough to find the digests that are being written now.
      this.#searchedAt = nowMs;
      return;
    }
    if (this.#mayHoldKeyedDigests && nowMs - this.#searchedAt >= SEARCH_INTERVAL_MS) {
      this.#searchedAt = nowMs;
      this.#mayHoldKeyedDigests = this.#findsKeyedDigests();
    }
    if (this.#isDue()) await this.#erase();
  }

  #load(): void {
    const before = this.#stored;
    const stored = this.#rows.secret();
    if (before && stored && Buffer.compare(before, stored) === 0) return;
    this.#stored = stored;
    this.#wasUsed = stored !== undefined && !isSpareSecret(stored);
    if (before === undefined) return;
    this.#needsCheckpoint = true;
    this.#options.log('info', "the secret of earlier releases' request digests was erased");
  }

  #notePeers(): void {
    const peers = this.#options.cluster?.peers() ?? [];
    // An older member may have come and gone before this process started.
    if (peers.some(holdsKeyedDigests)) this.#wasUsed = true;
    this.hasOlderMember = membersWithout(this.#options.cluster, 'unkeyed digests').length > 0;
    if (!this.hasOlderMember) return;
    this.#wasUsed = true;
    this.#mayHoldKeyedDigests = true;
  }

  #findsKeyedDigests(): boolean {
    return this.#rows.hasKeyedDigests() || this.#options.logged.hasKeyedDigests();
  }

  #isDue(): boolean {
    const { cluster } = this.#options;
    if (this.#stored === undefined) return false;
    if (this.#mayHoldKeyedDigests) return false;
    if (cluster === undefined) return true;
    if (!this.#wasUsed) return false;
    if (!cluster.isLeader) return false;
    return !cluster.peers().some(mayNeedSecret);
  }

  async #erase(): Promise<void> {
    const { store, cluster } = this.#options;
    const spare = cluster === undefined ? null : randomBytes(SPARE_SECRET_BYTES);
    await portOf(RequestRows, store).replaceSecret(spare);
  }
}

function holdsKeyedDigests({ reports, isLive }: Peer): boolean {
  return isLive && reports[REPORT] === true;
}

function mayNeedSecret(peer: Peer): boolean {
  const hasNeverRun = peer.silentMs === Number.POSITIVE_INFINITY;
  if (hasNeverRun) return false;
  if (peer.reports[REPORT] === undefined) return true;
  return holdsKeyedDigests(peer);
}
