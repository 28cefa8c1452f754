/** Finds which earlier counts each count of a new policy succeeds: those whose requests it takes over. */

import { isIdOf } from '../tenant.ts';
import { bySubject, countApart, searchAmong, shareUncovered } from './count-requests.ts';
import { type Count, type CountHistory, countsOf, measuresSame, type PolicyCount } from './counts.ts';
import type { LoadedPolicy } from './load.ts';

/** A count of the active policy has `terms`, and one that an earlier change retired has `until`. */
export type Predecessor = Count & { readonly terms?: string; readonly until?: number };

export class Succession {
  readonly #before: ReadonlyMap<string, readonly PolicyCount[]>;
  readonly #after: ReadonlyMap<string, readonly PolicyCount[]>;
  readonly #tenants: LoadedPolicy['tenants'];
  /** The counts of the active policy that the new one lacks, or has for other requests. */
  readonly #givenUp: readonly PolicyCount[];
  readonly #changed: ReadonlySet<PolicyCount>;
  readonly #searchGivenUp: (count: Count) => readonly Predecessor[];
  readonly #searchRetired: (count: Count) => readonly Predecessor[];

  constructor(before: LoadedPolicy, after: LoadedPolicy, retired: CountHistory['retired']) {
    this.#before = Map.groupBy(countsOf(before), ({ id }) => id);
    this.#after = Map.groupBy(countsOf(after), ({ id }) => id);
    this.#tenants = [...before.tenants, ...after.tenants];
    const old = Map.groupBy(countsOf(before), identityOf);
    const next = Map.groupBy(countsOf(after), identityOf);
    this.#givenUp = [...old].flatMap(([identity, counts]) => (next.has(identity) ? [] : counts));
    this.#changed = new Set([...next].flatMap(([identity, counts]) => (old.has(identity) ? [] : counts)));
    this.#searchGivenUp = searchAmong(this.#givenUp);
    this.#searchRetired = searchAmong(retired);
  }

  /** The counts of the new policy. A named limit has one for each of its rules. */
  get byId(): ReadonlyMap<string, readonly PolicyCount[]> {
    return this.#after;
  }

  wasActive(id: string): boolean {
    return this.#before.has(id);
  }

  /** Returns the id of the tenant whose file has or had the count, or undefined for the platform. */
  ownerOf({ name }: Count): string | undefined {
    return this.#tenants.find((tenant) => isIdOf(tenant, name))?.id;
  }

  predecessorsOf(heir: PolicyCount): Predecessor[] {
    const found = [
      ...this.#searchGivenUp(heir),
      ...(this.#changed.has(heir) ? this.#searchRetired(heir) : []),
    ];
    return found.filter((old) => {
      if (old.kind !== heir.kind || old.id === heir.id) return false;
      return !heir.siblings.some(({ id }) => id === old.id) && this.#takesOver(heir, old);
    });
  }

  /** Returns a limit of the new policy with this id, whose future uses would be charged to a subject of `heirs`. */
  rivalOf(heirs: readonly PolicyCount[], id: string): PolicyCount | undefined {
    return rivalAmong(heirs, this.#after.get(id));
  }

  wereRivals(id: string, other: string): boolean {
    return rivalAmong(this.#before.get(id) ?? [], this.#before.get(other)) !== undefined;
  }

  /** Returns the counts of the active policy, each with the workloads for which the new policy gives it up. */
  retired(): Count[] {
    return this.#givenUp.flatMap(({ path: _path, terms: _terms, siblings: _siblings, ...count }) => {
      const kept = this.#after.get(count.id) ?? [];
      const isLost = (requests: Count): boolean => shareUncovered(requests, requests, kept);
      if (!isLost(count)) return [];
      return { ...count, workloads: count.workloads.filter((one) => isLost({ ...count, workloads: [one] })) };
    });
  }

  #takesOver(heir: PolicyCount, old: Predecessor): boolean {
    const isSame = measuresSame(old, heir);
    const kept = this.#after.get(old.id);
    const had = this.#before.get(heir.id);
    if (had === undefined) {
      if (kept === undefined) return shareUncovered(isSame ? bySubject(old) : old, heir, []);
      // A rule can also be split by its conditions or dates.
      const isComparable = isSame && old.terms !== undefined;
      return shareUncovered(old, heir, isComparable ? withTerms(kept, old.terms) : kept);
    }
    if (kept !== undefined || old.terms === undefined) {
      return shareUncovered(old, heir, [...(kept ?? []), ...had]);
    }
    // A rule moves between two files in two changes, so for a while both have it.
    const isMoved = this.ownerOf(old) !== this.ownerOf(heir) && old.terms === heir.terms;
    return shareUncovered(old, heir, isMoved ? [] : withTerms(had, heir.terms));
  }
}

function identityOf({ id, workloads, keys, operations, terms }: PolicyCount): string {
  return JSON.stringify([
    id,
    workloads.map(({ text }) => text),
    keys.map(({ text }) => text),
    operations,
    terms,
  ]);
}

function withTerms(counts: readonly PolicyCount[], terms: string | undefined): PolicyCount[] {
  return counts.filter((count) => count.terms === terms);
}

function rivalAmong(heirs: readonly Count[], others: readonly PolicyCount[] = []): PolicyCount | undefined {
  return others.find((other) => other.kind === 'limit' && heirs.some((heir) => !countApart(heir, other)));
}
