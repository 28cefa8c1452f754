/**
 * Retires the secret of keyed request digests, a format that is only read. The audit entries of that format have keyed
 * digests of plaintexts and MAC inputs, which the secret turns into a test for guesses.
 */

import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { RequestRows } from '../../state/tables/request-rows.ts';

/** The heartbeat report: true while the broker holds keyed digests. */
const REPORT = 'keyedDigests';
const SEARCH_INTERVAL_MS = 10_000;

export interface RequestSecret {
  /** The secret, while a stored digest may be keyed with it. */
  readonly value: Uint8Array | undefined;
}

interface RetiringSecretOptions {
  readonly store: StateStore;
  /** The index of the audit log's request digests. */
  readonly logged: { hasKeyedDigests(): boolean };
  readonly cluster: Pick<Cluster, 'peers' | 'report' | 'isLeader'> | undefined;
  readonly log: Log;
}

/** Erases the secret once no member holds a keyed digest. In a cluster, the leader does so. */
export class RetiringSecret implements RequestSecret {
  readonly #options: RetiringSecretOptions;
  readonly #rows: RequestRows;
  #stored: Uint8Array | undefined;
  #mayHoldKeyedDigests = false;
  #searchedAt = Number.NEGATIVE_INFINITY;
  /** True if the state's files may still hold an erased secret, as when it was erased while catching up. */
  #needsCheckpoint = true;

  constructor(options: RetiringSecretOptions) {
    this.#options = options;
    this.#rows = new RequestRows(options.store);
    this.#load();
    this.#mayHoldKeyedDigests = this.#stored !== undefined && this.#findsKeyedDigests();
    options.cluster?.report(REPORT, () => this.#mayHoldKeyedDigests);
  }

  get value(): Uint8Array | undefined {
    return this.#stored;
  }

  /** Call it every second, after pruning. `nowMs` is monotonic. @throws if the state cannot be written */
  async tick(nowMs: number): Promise<void> {
    this.#load();
    if (this.#needsCheckpoint) this.#options.store.checkpoint();
    this.#needsCheckpoint = false;
    if (this.#mayHoldKeyedDigests && nowMs - this.#searchedAt >= SEARCH_INTERVAL_MS) {
      this.#searchedAt = nowMs;
      this.#mayHoldKeyedDigests = this.#findsKeyedDigests();
    }
    if (this.#isDue()) await portOf(RequestRows, this.#options.store).replaceSecret(null);
  }

  #load(): void {
    const before = this.#stored;
    const stored = this.#rows.secret();
    if (before && stored && Buffer.compare(before, stored) === 0) return;
    this.#stored = stored;
    if (before === undefined) return;
    this.#needsCheckpoint = true;
    this.#options.log('info', "the secret of earlier releases' request digests was erased");
  }

  #findsKeyedDigests(): boolean {
    return this.#rows.hasKeyedDigests() || this.#options.logged.hasKeyedDigests();
  }

  #isDue(): boolean {
    const { cluster } = this.#options;
    if (this.#stored === undefined) return false;
    if (this.#mayHoldKeyedDigests) return false;
    if (cluster === undefined) return true;
    if (!cluster.isLeader) return false;
    return !cluster.peers().some(mayNeedSecret);
  }
}

function mayNeedSecret(peer: Peer): boolean {
  const hasNeverRun = peer.silentMs === Number.POSITIVE_INFINITY;
  if (hasNeverRun) return false;
  if (peer.reports[REPORT] === undefined) return true;
  return peer.isLive && peer.reports[REPORT] === true;
}
