/** Records the client software, accepted algorithms, holds and pins that a workload's replicas declare for one key. */

import { parseAlgorithm } from '../../../hsm-adapters/algorithms.ts';

/** A fetch is stale after this long: the connection may have closed or dropped its cache. */
export const FETCH_STALE_MS = 3_600_000;
const MAX_DISTINCT = 4;
const MAX_HOLDERS = 32;
const MAX_PINS = 16;

/** Maps each value to when it was last seen, in Unix milliseconds. */
type LastSeen = Map<string, number>;
type Stored = Readonly<Record<'clients' | 'lists', readonly [string, number][]>> & {
  readonly silentAt: number;
  readonly holds?: readonly Hold[];
  /** Absent in rows that predate this field. */
  readonly pins?: readonly [version: number, at: number][];
};
/** `version` is the newest for which the holder has a certificate, or 0 if it holds nothing. */
type Hold = readonly [holder: string, version: number, at: number];

/** Replicas differ during a rollout, so all declarations from the last hour apply, or else the latest one. */
export class ClientDeclarations {
  readonly #clients: LastSeen = new Map();
  /** Each key is a sorted, space-separated list of algorithm names. */
  readonly #lists: LastSeen = new Map();
  /** When a replica last fetched public keys without declaring algorithms. */
  #silentAt = 0;
  /** Most recent first. Unlike fetches, holds are stored and replicated, so they depend on no connection or broker. */
  #holds: Hold[] = [];
  /** When the workload pinned each version for new output. */
  readonly #pins = new Map<number, number>();

  /** At the limit, drops the least recent pin. */
  pin(version: number, at: number): void {
    if (at <= this.pinnedAt(version)) return;
    this.#pins.set(version, at);
    const byRecency = [...this.#pins].sort((one, other) => other[1] - one[1]);
    for (const [stale] of byRecency.slice(MAX_PINS)) this.#pins.delete(stale);
  }

  /** Returns 0 if the version was never pinned. */
  pinnedAt(version: number): number {
    return this.#pins.get(version) ?? 0;
  }

  /** Returns true if the holder's version changed. At the limit, drops a stale hold, or else the least restrictive. */
  hold(holder: string, version: number, at: number): boolean {
    const before = this.#holds.find(([name]) => name === holder);
    if (before !== undefined && before[2] > at) return false;
    this.#holds = [[holder, version, at] as const, ...this.#holds]
      .filter((one) => one !== before && at - one[2] < FETCH_STALE_MS)
      .sort((one, other) => one[1] - other[1])
      .slice(0, MAX_HOLDERS)
      .sort((one, other) => other[2] - one[2]);
    return before?.[1] !== version && this.#holds.some(([name]) => name === holder);
  }

  /** Returns the version that `holder` holds, if any. */
  versionOf(holder: string): number | undefined {
    return this.#holds.find(([name]) => name === holder)?.[1] || undefined;
  }

  /** True if the latest holder leaves the wait to a confirmation. */
  get isReleased(): boolean {
    return this.#holds[0]?.[1] === 0;
  }

  /** True if an agent held the key after `since`. */
  isHeldSince(since: number): boolean {
    return (this.#holds[0]?.[2] ?? 0) > since;
  }

  /** Returns the oldest version held after `since`, or Infinity. */
  heldVersion(now: number, since: number): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const [rank, [, version, at]] of this.#holds.entries())
      if (version > 0 && at >= since && (rank === 0 || now - at < FETCH_STALE_MS))
        oldest = Math.min(oldest, version);
    return oldest;
  }

  /** Records a client name. Returns true if it is new. */
  client(name: string, at: number): boolean {
    const isNew = markSeen(this.#clients, name, at);
    if (this.#clients.size > MAX_DISTINCT) this.#clients.delete(newestFirst(this.#clients)[MAX_DISTINCT]![0]);
    return isNew;
  }

  /** Returns true if the list of JOSE names is new. Empty means no declaration. Unknown names are dropped. */
  accept(names: readonly string[], at: number): boolean {
    if (names.length > 0) {
      const known = new Set(names.flatMap((name) => parseAlgorithm(name) ?? []));
      return this.#list([...known].sort().join(' '), at);
    }
    const isNew = at - this.#silentAt >= FETCH_STALE_MS;
    this.#silentAt = at;
    return isNew;
  }

  /** At the limit, replaces the two oldest lists with their intersection, so that no restriction is lost. */
  #list(list: string, at: number): boolean {
    const isNew = markSeen(this.#lists, list, at);
    if (this.#lists.size <= MAX_DISTINCT) return isNew;
    const sorted = newestFirst(this.#lists);
    const [[, newestAt], [older, olderAt], [oldest, oldestAt]] = [sorted[0]!, sorted.at(-2)!, sorted.at(-1)!];
    this.#lists.delete(oldest);
    if (newestAt - oldestAt >= FETCH_STALE_MS) return isNew;
    this.#lists.delete(older);
    markSeen(this.#lists, intersection([older, oldest]).join(' '), olderAt);
    return isNew;
  }

  /** Most recent first. */
  clients(now: number): readonly string[] {
    return currentValues(this.#clients, now, 0);
  }

  /** Returns the algorithms common to all declarations after `since`, or undefined if there are none. */
  accepted(now: number, since = 0): readonly string[] | undefined {
    const lists = currentValues(this.#lists, now, since);
    return lists.length === 0 ? undefined : intersection(lists);
  }

  /** True if a replica fetches public keys without declaring algorithms. */
  hasSilent(now: number): boolean {
    return now - this.#silentAt < FETCH_STALE_MS || this.#silentAt >= Math.max(...this.#lists.values());
  }

  /** JSON, about two kilobytes at most. */
  get stored(): string {
    return JSON.stringify({
      clients: [...this.#clients],
      lists: [...this.#lists],
      silentAt: this.#silentAt,
      pins: [...this.#pins],
      ...(this.#holds.length > 0 && { holds: this.#holds }),
    } satisfies Stored);
  }

  restore(stored: string): { readonly hasPins: boolean } {
    if (stored === '') return { hasPins: false };
    const { clients, lists, silentAt, holds = [], pins } = JSON.parse(stored) as Stored;
    for (const hold of holds) this.hold(...hold);
    for (const [name, at] of clients) this.client(name, at);
    for (const [list, at] of lists) this.#list(list, at);
    this.#silentAt = Math.max(this.#silentAt, silentAt);
    for (const pin of pins ?? []) this.pin(...pin);
    return { hasPins: pins !== undefined };
  }
}

function markSeen(lastSeen: LastSeen, text: string, at: number): boolean {
  const before = lastSeen.get(text) ?? 0;
  lastSeen.set(text, Math.max(before, at));
  return at - before >= FETCH_STALE_MS;
}

const newestFirst = (lastSeen: LastSeen) => [...lastSeen].reverse().sort((one, other) => other[1] - one[1]);

function currentValues(lastSeen: LastSeen, now: number, since: number): readonly string[] {
  return newestFirst(lastSeen)
    .filter(([, at], rank) => at >= since && (rank === 0 || now - at < FETCH_STALE_MS))
    .map(([text]) => text);
}

function intersection([first = '', ...others]: readonly string[]): readonly string[] {
  return first
    .split(' ')
    .filter((name) => name !== '' && others.every((list) => list.split(' ').includes(name)));
}
