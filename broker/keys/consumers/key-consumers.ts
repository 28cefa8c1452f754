/** Tracks which workloads use each key version, depend on its public keys, or have fetched the next version. */

import { SerialWork } from '../../base/serial-work.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import { type ConsumerRow, ConsumerRows, type ConsumerStore } from '../../state/tables/consumer-rows.ts';
import { ClientDeclarations, FETCH_STALE_MS } from './client-declarations.ts';
import {
  type Consumer,
  knownVersion,
  leastRecentFetcher,
  leastRecentVersion,
  type VersionActivity,
} from './consumer.ts';
import { compactFetches, type HandedOverFetches, noteWatch, takeOverFetches } from './key-fetches.ts';

/** The longest lookback that a policy may set. */
const RETENTION_MS = 90 * 86_400_000;
/** A timestamp-only change is written at most this often. New information is written after `WRITE_SOON_MS`. */
const WRITE_AGAIN_MS = 600_000;
const WRITE_SOON_MS = 5_000;
/** A running agent's hold is never older, even as another broker or the store knows it. */
const LIVE_HOLD_MS = 2 * WRITE_AGAIN_MS;
const LEASE_MS = 15_000;
const RETRY_MS = 15_000;
const BATCH = 200;

export interface ConsumerLimits {
  /** Maximum workloads per key. `total` is the maximum across all keys. */
  readonly perKey: number;
  readonly total: number;
  /** Maximum connections tracked separately per workload and key. */
  readonly connections: number;
}

const LIMITS: ConsumerLimits = { perKey: 1_024, total: 65_536, connections: 64 };
/** Versions remembered per workload and key. */
const MAX_VERSIONS = 16;

/** Compared by object identity. */
interface Connection {
  readonly client?: string;
  /** For a per-request caller, the underlying connection. */
  readonly over?: Connection;
}

interface KeyUsers {
  readonly consumers: Map<string, Consumer>;
  /** True if the key has more consumers than the limits allow tracking. */
  hasOthers: boolean;
  /** The last fetch by an untracked consumer. A rotation cannot tell whether such consumers know the next version. */
  othersLookedAt: number;
}

interface KeyConsumer {
  readonly workload: string;
  /** Unix milliseconds; 0 means never. */
  readonly usedAt: number;
  /** The versions it has used, newest first. */
  readonly versions: readonly number[];
  /** When it last fetched public keys or pinned a version. 0 means never, so a rotation need not wait for it. */
  readonly lookedAt: number;
  /** The newest version known to every connection that fetched in the last hour; 0 means none. */
  readonly knownVersion: number;
  readonly clients: readonly string[];
  readonly accepts: readonly string[] | undefined;
}

interface ConsumersOptions {
  readonly store: ConsumerStore;
  readonly cluster: Cluster | undefined;
  readonly now: () => number;
  /** The time by which old consumers are forgotten. Defaults to `now`. */
  readonly pruningTime?: () => number;
  readonly after: (milliseconds: number, run: () => void) => () => void;
  readonly log: Log;
  readonly limits?: ConsumerLimits | undefined;
}

/** Writes in the background, so key use never waits. A crash loses seconds of new consumers and minutes of timestamps. */
export class KeyConsumers {
  readonly #options: ConsumersOptions;
  readonly #limits: ConsumerLimits;
  readonly #keys = new Map<string, KeyUsers>();
  #count = 0;
  readonly #unwritten = new Set<VersionActivity>();
  readonly #listeners: ((key: string) => void)[] = [];
  #cancelTimer: (() => void) | undefined;
  readonly #writing = new SerialWork();
  #prunedAt: number;

  /** @param rows the stored rows, most recent first */
  constructor(options: ConsumersOptions, rows: readonly ConsumerRow[] = []) {
    this.#options = options;
    this.#limits = options.limits ?? LIMITS;
    this.#prunedAt = options.now();
    for (const row of rows) this.#restore(row);
  }

  static async open(options: ConsumersOptions): Promise<KeyConsumers> {
    const { store, cluster, now, pruningTime = now, limits = LIMITS } = options;
    // A cluster member must be able to start without its database, so it prunes at its next write instead.
    if (cluster === undefined) await store.forget(pruningTime() - RETENTION_MS);
    const consumers = new KeyConsumers(options, await store.latest(2 * limits.total));
    cluster?.follow(ConsumerRows, async (calls) => {
      if (calls.length === 0)
        for (const row of (await store.latest(2 * limits.total)).toReversed()) consumers.#merge(row);
      for (const { method, parameters } of calls)
        if (method === 'put') for (const row of parameters[0]) consumers.#merge(row);
    });
    return consumers;
  }

  /** Merges another broker's row. Per-connection versions are not replicated; peers are queried for them. */
  #merge({ key, workload, version, usedAt, lookedAt, stated }: ConsumerRow): void {
    const consumer = this.#consumer(key, workload, lookedAt);
    if (consumer === undefined) return;
    const trace = this.#traceOf(consumer, key, version);
    const isNews = trace.lookedAt === 0 && lookedAt > 0;
    for (const known of [trace, consumer]) {
      known.usedAt = Math.max(known.usedAt, usedAt);
      known.lookedAt = Math.max(known.lookedAt, lookedAt);
    }
    const held = (): number => consumer.declarations.heldVersion(this.#options.now(), 0);
    const before = held();
    consumer.declarations.restore(stated);
    if (isNews || held() !== before) for (const follower of this.#listeners) follower(key);
  }

  #restore({ stated, ...row }: ConsumerRow): void {
    const consumer = this.#consumer(row.key, row.workload, row.lookedAt);
    if (consumer === undefined || consumer.traces.size === MAX_VERSIONS) return;
    const { declarations } = consumer;
    const { hasPins } = declarations.restore(stated);
    // A row without pins does not say whether its uses pinned the version.
    if (!hasPins) declarations.pin(row.version, row.usedAt);
    // Assume that the pinned uses went on for as long as they could have stayed unwritten.
    const storedPin = declarations.pinnedAt(row.version);
    const pinnedAt = storedPin && Math.min(this.#options.now(), storedPin + WRITE_AGAIN_MS);
    consumer.traces.set(row.version, { ...row, declarations, pinnedAt, writtenAt: this.#options.now() });
    consumer.usedAt = Math.max(consumer.usedAt, row.usedAt);
    consumer.lookedAt = Math.max(consumer.lookedAt, row.lookedAt);
    // Assume the latest fetch that could have gone unwritten. Holds are stored, and need no such guess.
    const at = Math.min(this.#options.now(), row.lookedAt + WRITE_AGAIN_MS);
    if (row.lookedAt > 0 && !declarations.isHeldSince(row.lookedAt - WRITE_SOON_MS))
      consumer.fetches.set(row.version, { version: row.version, at, from: 'store' });
  }

  /** Registers a callback that runs when a consumer learns of a key version. */
  follow(follower: (key: string) => void): void {
    this.#listeners.push(follower);
  }

  /** `isNamed` means that the caller pinned the version for new output, so it would not follow a rotation. */
  used(
    workload: string,
    connection: Connection,
    key: string,
    version: number,
    isNamed: boolean,
    holdsActivation = isNamed,
  ): void {
    const now = this.#options.now();
    const consumer = this.#consumer(key, workload, holdsActivation ? now : 0);
    if (consumer === undefined) return;
    const trace = this.#traceOf(consumer, key, version);
    const isNew = trace.usedAt === 0;
    trace.usedAt = now;
    consumer.usedAt = now;
    const isNewPin = isNamed && now - consumer.declarations.pinnedAt(version) > WRITE_AGAIN_MS;
    if (isNewPin) consumer.declarations.pin(version, now);
    this.#recordActivity(consumer, connection, trace, now, isNew || isNewPin);
    if (isNamed) trace.pinnedAt = now;
    // A live hold speaks for the workload's signatures, whose connections may close at any time.
    if (holdsActivation && !consumer.declarations.isHeldSince(now - LIVE_HOLD_MS))
      this.looked(workload, connection, key, version);
  }

  /** Records that `holder` is ready for `version`. With `holdsActivation`, a later version waits for it. */
  held(
    workload: string,
    connection: Connection,
    key: string,
    version: number,
    holder: string,
    holdsActivation: boolean,
  ): void {
    const now = this.#options.now();
    const consumer = this.#consumer(key, workload, holdsActivation ? now : 0);
    if (consumer === undefined) return;
    const trace = this.#traceOf(consumer, key, version);
    consumer.leases?.delete(holder);
    // This also acknowledges the version for the workload's earlier fetches and signatures.
    const isAcknowledged = consumer.lookedAt > 0 && trace.lookedAt === 0;
    if (holdsActivation) consumer.lookedAt = now;
    trace.lookedAt = consumer.lookedAt;
    const keyFetch = consumer.fetches.get(connection.over ?? connection);
    if (keyFetch !== undefined) keyFetch.version = Math.max(keyFetch.version, version);
    const isNews = consumer.declarations.hold(holder, holdsActivation ? version : 0, now) || isAcknowledged;
    this.#recordActivity(consumer, connection, trace, now, isNews);
    if (isNews) for (const follower of this.#listeners) follower(key);
  }

  /** Like `held`, but lapses unless it is renewed, so that a finished job leaves nothing behind. */
  leased(workload: string, connection: Connection, key: string, version: number, holder: string): void {
    const now = this.#options.now();
    const consumer = this.#consumer(key, workload, 0);
    if (consumer === undefined) return;
    if ((consumer.declarations.versionOf(holder) ?? version) < version)
      this.held(workload, connection, key, version, holder, true);
    const before = consumer.leases?.get(holder)?.version ?? version;
    const live = [...(consumer.leases ?? [])].filter(([, { until }]) => until > now);
    consumer.leases = new Map(live.slice(-this.#limits.connections)).set(holder, {
      version,
      until: now + LEASE_MS,
    });
    if (before < version) for (const follower of this.#listeners) follower(key);
  }

  /** Records a fetch of public keys up to `version`. `accepts` is undefined if the RPC cannot declare algorithms. */
  looked(
    workload: string,
    connection: Connection,
    key: string,
    version: number,
    accepts?: readonly string[],
  ): void {
    const now = this.#options.now();
    const consumer = this.#consumer(key, workload, now);
    if (consumer === undefined) return;
    let keyFetch = consumer.fetches.get(connection.over ?? connection);
    const isNews = keyFetch === undefined || keyFetch.version < version;
    if (keyFetch === undefined) {
      keyFetch = { version, at: now };
      compactFetches(consumer.fetches, this.#limits.connections, now);
      consumer.fetches.set(connection.over ?? connection, keyFetch);
    }
    keyFetch.at = now;
    keyFetch.version = Math.max(keyFetch.version, version);
    const trace = this.#traceOf(consumer, key, keyFetch.version);
    const isNew = trace.lookedAt === 0;
    trace.lookedAt = now;
    consumer.lookedAt = now;
    const isNewStatement = accepts !== undefined && consumer.declarations.accept(accepts, now);
    this.#recordActivity(consumer, connection, trace, now, isNew || isNewStatement);
    if (isNews) for (const follower of this.#listeners) follower(key);
  }

  /** Like `looked`, for a key with no public keys. Affects only workloads that pin versions. */
  recordKeyFetch(workload: string, connection: Connection, key: string, version: number): void {
    const consumer = this.#keys.get(key)?.consumers.get(workload);
    if (consumer !== undefined && consumer.lookedAt > 0) this.looked(workload, connection, key, version);
  }

  /** Marks the preceding `looked` or `recordKeyFetch` as a watch. */
  watches(workload: string, connection: Connection, key: string, hasCursor: boolean): void {
    const looks = this.#keys.get(key)?.consumers.get(workload)?.fetches;
    if (looks !== undefined) noteWatch(looks, connection.over ?? connection, hasCursor);
  }

  /** Exports the per-connection state for `takeOver` in the next broker process. */
  handOver(): readonly HandedOverFetches[] {
    return [...this.#keys].flatMap(([key, { consumers }]) =>
      [...consumers].flatMap(([workload, { fetches }]) =>
        fetches.size === 0 ? [] : { key, workload, looks: [...fetches.values()] },
      ),
    );
  }

  takeOver(handed: readonly HandedOverFetches[]): void {
    for (const { key, workload, looks } of handed) {
      const consumer = this.#keys.get(key)?.consumers.get(workload);
      if (consumer !== undefined) takeOverFetches(consumer.fetches, looks);
    }
    for (const key of this.#keys.keys()) for (const follower of this.#listeners) follower(key);
  }

  /** Returns a key's consumers, most recently active first. `hasOthers` is true if some are untracked. */
  of(key: string): { readonly consumers: readonly KeyConsumer[]; readonly hasOthers: boolean } {
    const users = this.#keys.get(key);
    if (users === undefined) return { consumers: [], hasOthers: false };
    const now = this.#options.now();
    const consumers = [...users.consumers.values()]
      .filter(({ usedAt, lookedAt }) => usedAt > 0 || lookedAt > 0)
      .map((consumer) => ({
        workload: consumer.workload,
        usedAt: consumer.usedAt,
        versions: [...consumer.traces.values()]
          .filter(({ usedAt }) => usedAt > 0)
          .map(({ version }) => version)
          .sort((one, other) => other - one),
        lookedAt: consumer.lookedAt,
        knownVersion: Math.min(
          knownVersion(consumer, now),
          consumer.declarations.heldVersion(now, now - FETCH_STALE_MS),
        ),
        clients: consumer.declarations.clients(now),
        accepts: consumer.declarations.accepted(now),
      }));
    const at = (one: KeyConsumer): number => Math.max(one.usedAt, one.lookedAt);
    consumers.sort((one, other) => at(other) - at(one));
    return { consumers, hasOthers: users.hasOthers };
  }

  /** Lists workloads that fetched the key after `since` but lack `version`. `hasOthers` means some are untracked. */
  unawareOf(
    key: string,
    version: number,
    since: number,
  ): { readonly workloads: readonly string[]; readonly hasOthers: boolean } {
    const users = this.#keys.get(key);
    if (users === undefined) return { workloads: [], hasOthers: false };
    const now = this.#options.now();
    const unaware = [...users.consumers.values()].filter(
      (consumer) =>
        [...(consumer.leases?.values() ?? [])].some(
          (lease) => lease.until > now && lease.version < version,
        ) ||
        (consumer.lookedAt >= since &&
          Math.min(
            knownVersion(consumer, now, consumer.declarations.isReleased ? version : 0),
            consumer.declarations.heldVersion(now, since),
          ) < version),
    );
    const hasOthers = users.othersLookedAt > 0 && users.othersLookedAt >= since;
    return { workloads: unaware.map(({ workload }) => workload).sort(), hasOthers };
  }

  /** Lists the workloads that pinned `version` for new output after `since`. */
  signersOf(key: string, version: number, since: number): readonly string[] {
    return [...(this.#keys.get(key)?.consumers.values() ?? [])]
      .filter(({ traces }) => (traces.get(version)?.pinnedAt ?? 0) > since)
      .map(({ workload }) => workload);
  }

  /** Lists the workloads that fetched the key within `lookbackMs`, with the algorithms that they accept. */
  verifiersOf(key: string, lookbackMs: number) {
    const now = this.#options.now();
    const since = now - lookbackMs;
    const users = this.#keys.get(key);
    const verifiers = [...(users?.consumers.values() ?? [])]
      .filter(({ lookedAt }) => lookedAt >= since)
      .map(({ workload, declarations }) => ({
        workload,
        accepts: declarations.accepted(now, since),
        hasSilent: declarations.hasSilent(now),
      }));
    return { verifiers, hasOthers: (users?.othersLookedAt ?? 0) >= since };
  }

  async close(): Promise<void> {
    this.#cancelTimer?.();
    this.#startWrite();
    await this.#writing.settled();
    this.#cancelTimer?.();
  }

  #traceOf(consumer: Consumer, key: string, version: number): VersionActivity {
    const { traces, workload, declarations } = consumer;
    let trace = traces.get(version);
    if (trace === undefined) {
      if (traces.size === MAX_VERSIONS) traces.delete(leastRecentVersion(traces));
      trace = { key, workload, version, declarations, usedAt: 0, lookedAt: 0, writtenAt: 0 };
      traces.set(version, trace);
    }
    return trace;
  }

  /** At capacity, a fetch (`at` > 0) evicts a consumer whose last fetch is stale or absent. Undefined if still full. */
  #consumer(key: string, workload: string, at: number): Consumer | undefined {
    let users = this.#keys.get(key);
    if (users === undefined) {
      users = { consumers: new Map(), hasOthers: false, othersLookedAt: 0 };
      this.#keys.set(key, users);
    }
    const { consumers } = users;
    let consumer = consumers.get(workload);
    if (consumer !== undefined) return consumer;
    if (consumers.size >= this.#limits.perKey || this.#count >= this.#limits.total) {
      users.hasOthers = true;
      const last = at === 0 ? undefined : leastRecentFetcher(consumers.values());
      const isOld = last !== undefined && last.lookedAt < at - FETCH_STALE_MS;
      users.othersLookedAt = Math.max(users.othersLookedAt, isOld ? last.lookedAt : at);
      if (!isOld) return undefined;
      this.#drop(users, last);
    }
    consumer = {
      workload,
      usedAt: 0,
      lookedAt: 0,
      declarations: new ClientDeclarations(),
      traces: new Map(),
      fetches: new Map(),
    };
    consumers.set(workload, consumer);
    this.#count++;
    return consumer;
  }

  #drop(users: KeyUsers, { workload }: Consumer): void {
    if (users.consumers.delete(workload)) this.#count--;
  }

  /** Records the client software, and queues a write if anything is new or the last write is stale. */
  #recordActivity(
    consumer: Consumer,
    { client }: Connection,
    trace: VersionActivity,
    now: number,
    isNew: boolean,
  ): void {
    const isDue = isNew || now - trace.writtenAt > WRITE_AGAIN_MS;
    if (!isDue && client === consumer.client) return;
    consumer.client = client;
    const isNewClient = client !== undefined && consumer.declarations.client(client, now);
    if (!isDue && !isNewClient) return;
    trace.writtenAt = now;
    this.#unwritten.add(trace);
    this.#cancelTimer ??= this.#options.after(WRITE_SOON_MS, this.#startWrite);
  }

  readonly #startWrite = (): void => {
    this.#cancelTimer = undefined;
    void this.#writing.enqueue(() => this.#writeAll());
  };

  /** Never rejects. Rows that fail to write are retried later. */
  async #writeAll(): Promise<void> {
    const { store, now, after, log } = this.#options;
    let batch: readonly VersionActivity[] = [];
    try {
      while (this.#unwritten.size > 0) {
        batch = [...this.#unwritten].slice(0, BATCH);
        // Dequeue before writing, so that an update during the write queues the row again.
        for (const trace of batch) this.#unwritten.delete(trace);
        await store.put(
          batch.map(({ writtenAt: _then, pinnedAt: _pinned, declarations, ...row }) => ({
            ...row,
            stated: declarations.stored,
          })),
        );
      }
      if (now() - this.#prunedAt > FETCH_STALE_MS) await this.#prune(now());
    } catch (error) {
      for (const trace of batch) this.#unwritten.add(trace);
      log('warn', 'cannot store key consumers; will retry', { error: String(error) });
      this.#cancelTimer ??= after(RETRY_MS, this.#startWrite);
    }
  }

  async #prune(now: number): Promise<void> {
    const before = (this.#options.pruningTime?.() ?? now) - RETENTION_MS;
    for (const users of this.#keys.values()) {
      for (const consumer of users.consumers.values())
        if (Math.max(consumer.lookedAt, consumer.usedAt) < before) this.#drop(users, consumer);
    }
    this.#prunedAt = now;
    await this.#options.store.forget(before);
  }
}
