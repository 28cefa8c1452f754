/**
 * Decides which entries of `approvers`, in different policies, describe one person.
 *
 * Two entries do if they agree in two of these: the id, a SPIFFE ID of their own, and a key. Entries that share only
 * the id are one person with new keys, unless their SPIFFE IDs differ: then the id has passed to somebody else.
 */

import type { People, Person } from '../../../../policy/review/people.ts';

export interface Holder {
  /** Their latest id. If that has passed to somebody else, their latest SPIFFE ID. */
  readonly name: string;
  /** Newest first. */
  readonly entries: readonly Person[];
}

/** @param policies newest first */
export function holdersOfEntries(policies: readonly People[]): Map<Person, Holder> {
  const entries = policies.flatMap(({ approvers }) => approvers);
  const sets = new EntrySets();
  const firstWith = new Map<string, Person>();
  for (const entry of entries) {
    for (const pair of pairsOf(entry)) sets.join(firstWith.getOrInsert(pair, entry), entry);
  }
  const newer = new Map<string, Person>();
  for (const entry of entries) {
    const next = newer.get(entry.name) ?? entry;
    if (!sets.haveDifferentIds(next, entry)) sets.join(next, entry);
    newer.set(entry.name, entry);
  }

  const byId = Map.groupBy(entries, ({ name }) => name);
  const holders = new Map<Person, Holder>();
  for (const own of Map.groupBy(entries, (entry) => sets.of(entry)).values()) {
    const holder = { name: nameOf(own, byId), entries: own };
    for (const entry of own) holders.set(entry, holder);
  }
  return holders;
}

function pairsOf({ name, ownIds, publicKeys }: Person): string[] {
  return [
    ...ownIds.map((id) => [name, id, '']),
    ...publicKeys.map((key) => [name, '', key]),
    ...ownIds.flatMap((id) => publicKeys.map((key) => ['', id, key])),
  ].map((pair) => pair.join('\n'));
}

function nameOf(own: readonly Person[], byId: ReadonlyMap<string, readonly Person[]>): string {
  const [latest] = own;
  const id = latest?.name ?? '';
  if (byId.get(id)?.[0] === latest) return id;
  return own.flatMap(({ ownIds }) => ownIds)[0] ?? id;
}

interface EntrySet {
  readonly entries: Person[];
  readonly ids: Set<string>;
}

/** Disjoint sets of entries. */
class EntrySets {
  readonly #sets = new Map<Person, EntrySet>();

  of(entry: Person): EntrySet {
    return this.#sets.getOrInsertComputed(entry, () => ({ entries: [entry], ids: new Set(entry.ownIds) }));
  }

  join(one: Person, other: Person): void {
    const target = this.of(one);
    const source = this.of(other);
    if (target === source) return;
    for (const id of source.ids) target.ids.add(id);
    for (const entry of source.entries) {
      target.entries.push(entry);
      this.#sets.set(entry, target);
    }
  }

  haveDifferentIds(one: Person, other: Person): boolean {
    const { ids } = this.of(one);
    const { ids: otherIds } = this.of(other);
    return ids.size > 0 && otherIds.size > 0 && ids.isDisjointFrom(otherIds);
  }
}
