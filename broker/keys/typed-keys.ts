/**
 * Remembers the keys that have made a typed signature. Verifiers trust such a key whatever happens to its rules, so it
 * never signs raw bytes again. The mark belongs to the key's name, and so covers every version.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { ENDING_RAW_SIGNING } from '../../policy/operations.ts';
import { describeWriteFailure, isDiskFull } from '../common/errors/disk-full.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Log } from '../common/telemetry/log.ts';
import { causeOf } from '../proto/causes.ts';
import type { Cluster } from '../state/cluster/cluster.ts';
import { TYPED_KEYS } from '../state/records/namespaces.ts';
import { RecordStore } from '../state/records/record-store.ts';
import type { StateStore } from '../state/sqlite/database.ts';
import { BearerRows } from '../state/tables/bearer-rows.ts';
import { issuingKeys } from '../state/tables/certificate-rows.ts';
import { keysInFinalLogs } from '../state/tables/final-log-rows.ts';

interface TypedKeysOptions {
  readonly store: StateStore;
  readonly cluster: Pick<Cluster, 'follow' | 'confirmed'> | undefined;
}

interface UsageTotals {
  keysUsedFor(operations: readonly string[]): readonly string[];
}

/** Reads come from memory. */
export class TypedKeys implements Disposable {
  readonly #store: StateStore;
  readonly #records: RecordStore;
  readonly #cluster: TypedKeysOptions['cluster'];
  readonly #following: Disposable | undefined;
  /** It only grows, even if the cluster's database loses a record. */
  readonly #marked = new Set<string>();
  readonly #marking = new Map<string, Promise<void>>();
  #isClosed = false;

  /** Create it before the policy, so that a peer's mark applies before a policy that the journal has after it. */
  constructor({ store, cluster }: TypedKeysOptions) {
    this.#store = store;
    this.#records = new RecordStore(store);
    this.#cluster = cluster;
    this.#reload();
    this.#following = cluster?.follow(BearerRows, (calls) => {
      if (calls.length === 0) this.#reload();
      for (const { method, parameters } of calls) {
        if (method !== 'put') continue;
        const [row] = parameters;
        if (row.digest.startsWith(`${TYPED_KEYS.prefix}/`)) this.#marked.add(TYPED_KEYS.decode(row).key);
      }
    });
  }

  /** True from the moment that `mark` is called, so that no raw request can overtake the write. */
  has(key: string): boolean {
    return this.#marked.has(key) || this.#marking.has(key);
  }

  /**
   * Call this before a typed signature. Returns undefined if the key is marked already. Otherwise resolves once the mark
   * is durable, and the running members have applied it.
   * @param mustReplicate asked only without the cluster's database. If false, the durable outbox is enough
   * @throws Failure STATE_UNAVAILABLE, BUSY
   */
  mark(key: string, mustReplicate: () => boolean): Promise<void> | undefined {
    const running = this.#marking.get(key);
    if (running !== undefined) return running;
    if (this.#marked.has(key)) return undefined;
    const marking = this.#write(key, mustReplicate).finally(() => this.#marking.delete(key));
    this.#marking.set(key, marking);
    return marking;
  }

  /**
   * Marks the keys whose typed signatures the state has no mark for: those of an earlier release, and those after a
   * restored backup. The marks apply at once, and are stored in the background. Each start repeats this.
   * @param totals of the audit log. They outlast pruning, and include the logs that a restore replaced
   */
  recover(totals: UsageTotals, log: Log): void {
    const found = new Set([
      ...totals.keysUsedFor(ENDING_RAW_SIGNING),
      ...keysInFinalLogs(this.#store, ENDING_RAW_SIGNING),
      ...issuingKeys(this.#store),
    ]);
    const missing = found.difference(this.#marked);
    for (const key of missing) this.#marked.add(key);
    void this.#storeAll(missing, log);
  }

  async #storeAll(keys: Iterable<string>, log: Log): Promise<void> {
    for (const key of keys) {
      if (this.#isClosed) return;
      try {
        await this.#records.insert(TYPED_KEYS, { key });
      } catch (error) {
        if (!isInOutbox(error)) {
          log('warn', 'cannot store the mark of a typed key', { key, error: String(error) });
        }
      }
      await nextTurn();
    }
  }

  [Symbol.dispose](): void {
    this.#isClosed = true;
    this.#following?.[Symbol.dispose]();
  }

  #reload(): void {
    for (const { key } of this.#records.list(TYPED_KEYS, 'all')) this.#marked.add(key);
  }

  async #write(key: string, mustReplicate: () => boolean): Promise<void> {
    try {
      await this.#records.insert(TYPED_KEYS, { key });
      await this.#cluster?.confirmed();
    } catch (error) {
      if (!isInOutbox(error)) throw unwritable(error);
      if (mustReplicate()) throw unreplicated(error);
    }
    this.#marked.add(key);
  }
}

function isInOutbox(error: unknown): error is Failure {
  return error instanceof Failure && error.reason === 'STATE_UNAVAILABLE';
}

const FIRST_USE = "a key's first typed signature must be recorded, so that the key never signs raw bytes";

function unreplicated(cause: Failure): Failure {
  return new Failure('STATE_UNAVAILABLE', `${FIRST_USE}, but ${cause.message}`, {
    because: causeOf(cause),
    cause,
  });
}

function unwritable(cause: unknown): Failure {
  const because = isDiskFull(cause) ? 'disk-full' : undefined;
  return new Failure('BUSY', `${FIRST_USE}, but ${describeWriteFailure(cause)}`, { because, cause });
}
