/** What the replicas of one workload say of themselves: their client software, and the algorithms that they accept for one key. */

import { parseAlgorithm } from '../../../hsm-adapters/algorithms.ts';

/** A look that is older says nothing of a connection: it may be gone, or have forgotten. */
export const LOOK_LASTS_MS = 3_600_000;
/** Different clients, and different lists of algorithms, that are told apart. */
const MOST = 4;

/** When each text was last heard, in milliseconds of the Unix epoch. */
type Heard = Map<string, number>;
type Stored = Readonly<Record<'clients' | 'lists', readonly [string, number][]>> & {
  readonly silentAt: number;
};

/** Replicas differ during a roll-out: everything that was heard within the last hour holds, and after that the latest. */
export class Statements {
  readonly #clients: Heard = new Map();
  /** Names of algorithms, sorted and joined by spaces. */
  readonly #lists: Heard = new Map();
  /** When a replica last took public keys and stated nothing. */
  #silentAt = 0;

  /** @returns whether it is new */
  client(name: string, at: number): boolean {
    const isNew = hear(this.#clients, name, at);
    if (this.#clients.size > MOST) this.#clients.delete(newestFirst(this.#clients)[MOST]![0]);
    return isNew;
  }

  /**
   * @param names JOSE names; none: it states nothing. Those that this broker does not know are left out: no key can have them.
   * @returns whether it is new
   */
  accept(names: readonly string[], at: number): boolean {
    if (names.length > 0) {
      const known = new Set(names.flatMap((name) => parseAlgorithm(name) ?? []));
      return this.#list([...known].sort().join(' '), at);
    }
    const isNew = at - this.#silentAt >= LOOK_LASTS_MS;
    this.#silentAt = at;
    return isNew;
  }

  /** Where there are too many, the two oldest become their intersection: no restriction is lost. */
  #list(list: string, at: number): boolean {
    const isNew = hear(this.#lists, list, at);
    if (this.#lists.size <= MOST) return isNew;
    const sorted = newestFirst(this.#lists);
    const [[, newestAt], [older, olderAt], [oldest, oldestAt]] = [sorted[0]!, sorted.at(-2)!, sorted.at(-1)!];
    this.#lists.delete(oldest);
    if (newestAt - oldestAt >= LOOK_LASTS_MS) return isNew;
    this.#lists.delete(older);
    hear(this.#lists, intersection([older, oldest]).join(' '), olderAt);
    return isNew;
  }

  /** The one heard last comes first. */
  clients(now: number): readonly string[] {
    return holding(this.#clients, now, 0);
  }

  /** What all replicas accept that have stated something since then; undefined: none has. */
  accepted(now: number, since = 0): readonly string[] | undefined {
    const lists = holding(this.#lists, now, since);
    return lists.length === 0 ? undefined : intersection(lists);
  }

  /** Whether a replica takes public keys without stating anything. */
  hasSilent(now: number): boolean {
    return now - this.#silentAt < LOOK_LASTS_MS || this.#silentAt >= Math.max(...this.#lists.values());
  }

  /** JSON, about a kilobyte at most. */
  get stored(): string {
    return JSON.stringify({
      clients: [...this.#clients],
      lists: [...this.#lists],
      silentAt: this.#silentAt,
    } satisfies Stored);
  }

  /** Adds what `stored` was once; empty: nothing. */
  restore(stored: string): void {
    if (stored === '') return;
    const { clients, lists, silentAt } = JSON.parse(stored) as Stored;
    for (const [name, at] of clients) this.client(name, at);
    for (const [list, at] of lists) this.#list(list, at);
    this.#silentAt = Math.max(this.#silentAt, silentAt);
  }
}

function hear(heard: Heard, text: string, at: number): boolean {
  const before = heard.get(text) ?? 0;
  heard.set(text, Math.max(before, at));
  return at - before >= LOOK_LASTS_MS;
}

const newestFirst = (heard: Heard) => [...heard].reverse().sort((one, other) => other[1] - one[1]);

function holding(heard: Heard, now: number, since: number): readonly string[] {
  return newestFirst(heard)
    .filter(([, at], rank) => at >= since && (rank === 0 || now - at < LOOK_LASTS_MS))
    .map(([text]) => text);
}

function intersection([first = '', ...others]: readonly string[]): readonly string[] {
  return first
    .split(' ')
    .filter((name) => name !== '' && others.every((list) => list.split(' ').includes(name)));
}
