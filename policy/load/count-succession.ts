/** Finds which earlier counts each count of a new policy succeeds: those whose requests it takes over. */

import { isIdOf } from '../tenant.ts';
import { bySubject, countApart, isCovered, searchAmong, shareUncovered } from './count-requests.ts';
import { type Count, countsOf, measuresSame, type PolicyCount, type RetiredCount } from './counts.ts';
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
  readonly #retired: ReadonlyMap<string, readonly RetiredCount[]>;
  readonly #now: number;
  readonly #searchGivenUp: (count: Count) => readonly Predecessor[];
  readonly #searchRetired: (count: Count) => readonly Predecessor[];

  constructor(before: LoadedPolicy, after: LoadedPolicy, retired: readonly RetiredCount[], now: number) {
    this.#before = Map.groupBy(countsOf(before), ({ id }) => id);
    this.#after = Map.groupBy(countsOf(after), ({ id }) => id);
    this.#tenants = [...before.tenants, ...after.tenants];
    const old = Map.groupBy(countsOf(before), identityOf);
    const next = Map.groupBy(countsOf(after), identityOf);
    this.#givenUp = [...old].flatMap(([identity, counts]) => (next.has(identity) ? [] : counts));
    this.#changed = new Set([...next].flatMap(([identity, counts]) => (old.has(identity) ? [] : counts)));
    this.#searchGivenUp = searchAmong(this.#givenUp);
    this.#retired = Map.groupBy(retired, ({ id }) => id);
    this.#now = now;
    this.#searchRetired = searchAmong(retired.filter(({ until }) => until > now));
  }

  /** The counts of the new policy. A named limit has one for each of its rules. */
  get byId(): ReadonlyMap<string, readonly PolicyCount[]> {
    return this.#after;
  }

  wasActive(id: string): boolean {
    return this.#before.has(id);
  }

  /** True if an earlier change retired a count with this id, whose uses still count. */
  isResumable(id: string): boolean {
    return this.#unexpired(id).length > 0;
  }

  /** Returns the requests that the count with this id applies to in the active policy, or did in an earlier one. */
  pastOf(id: string): Count[] {
    return [...(this.#before.get(id) ?? []), ...(this.#retired.get(id) ?? [])];
  }

  /** True if the new policy gives the count no request that it never had, as in a rollback. */
  hasOnlyPastRequests(id: string): boolean {
    const past = this.pastOf(id);
    return (this.#after.get(id) ?? []).every((count) => isCovered(count, past));
  }

  /** True if the rule of `heir` is that of `old` under another name. */
  isRenamed(heir: PolicyCount, old: Predecessor): boolean {
    return this.#changed.has(heir) && identityOf({ ...old, id: heir.id }) === identityOf(heir);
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
    return this.#givenUp.map(withoutPlace).flatMap((count) => {
      const kept = this.#after.get(count.id) ?? [];
      if (isCovered(count, kept)) return [];
      const workloads = count.workloads.filter((one) => !isCovered({ ...count, workloads: [one] }, kept));
      return { ...count, workloads };
    });
  }

  /** Returns the counts beside which a rule gets another of the same measure, to which a later change may hand them. */
  doubled(): Omit<RetiredCount, 'until'>[] {
    return [...this.#changed].flatMap((heir) => {
      const had = this.#before.get(heir.id) ?? [];
      return heir.siblings
        .filter((one) => one.id !== heir.id && measuresSame(one, heir))
        .filter(({ id }) => this.#before.get(id)?.some((old) => shareUncovered(old, heir, had)))
        .map((one) => ({ ...withoutPlace(one), beside: heir.id }));
    });
  }

  #unexpired(id: string): RetiredCount[] {
    return (this.#retired.get(id) ?? []).filter(({ until }) => until > this.#now);
  }

  #takesOver(heir: PolicyCount, old: Predecessor): boolean {
    const isSame = measuresSame(old, heir);
    if (isSame && this.isRenamed(heir, old)) return true;
    const had = this.#before.get(heir.id);
    if (had !== undefined) return this.#absorbs(heir, had, old);
    const kept = this.#after.get(old.id);
    if (kept === undefined) return shareUncovered(isSame ? bySubject(old) : old, heir, []);
    // A rule can also be split by its conditions or dates.
    const isComparable = isSame && old.terms !== undefined;
    return shareUncovered(old, heir, isComparable ? withTerms(kept, old.terms) : kept);
  }

  /** @param had the counts of the active policy that have the id of `heir` */
  #absorbs(heir: PolicyCount, had: readonly PolicyCount[], old: Predecessor): boolean {
    const kept = this.#after.get(old.id);
    if (old.terms !== undefined && this.#unexpired(old.id).some(({ beside }) => beside === heir.id)) {
      return shareUncovered(old, heir, kept ?? []);
    }
    if (kept !== undefined || old.terms === undefined) {
      return shareUncovered(old, heir, [...(kept ?? []), ...had]);
    }
    // A rule moves between two files in two changes, so for a while both have it.
    const isMoved = this.ownerOf(old) !== this.ownerOf(heir) && old.terms === heir.terms;
    return shareUncovered(old, heir, isMoved ? [] : withTerms(had, heir.terms));
  }
}

function identityOf({ id, workloads, keys, operations, terms }: Predecessor): string {
  return JSON.stringify([
    id,
    workloads.map(({ text }) => text),
    keys.map(({ text }) => text),
    operations,
    terms,
  ]);
}

function withoutPlace({ path: _path, terms: _terms, siblings: _siblings, ...count }: PolicyCount): Count {
  return count;
}

function withTerms(counts: readonly PolicyCount[], terms: string | undefined): PolicyCount[] {
  return counts.filter((count) => count.terms === terms);
}

function rivalAmong(heirs: readonly Count[], others: readonly PolicyCount[] = []): PolicyCount | undefined {
  return others.find((other) => other.kind === 'limit' && heirs.some((heir) => !countApart(heir, other)));
}
