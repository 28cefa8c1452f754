/**
 * Follows one person's names through consecutive policies.
 *
 * A personal name is an approver's id, a SPIFFE ID, a login or an account. It stays with its last holder until a policy
 * gives it to somebody else, because an attempt after a removal is still that person's. It also belongs to its first
 * holder before any policy linked it. A name under `alsoRequestsAs` may be a workload, so it counts only while one
 * approver lists it.
 */

import {
  type Account,
  accountName,
  approverSubject,
  exactPattern,
  type People,
  type Person,
} from '../../../../../../policy/review/people.ts';
import { patternCovers } from '../../../../../../policy/rule/pattern.ts';
import type { Period } from '../../../../../audit/query/queries.ts';
import {
  type Holder,
  holdersOfEntries,
} from '../../../../../evidence/reports/access-review/approver-holders.ts';

/** Together, the spans cover all time, oldest first. */
export interface LinkSpan extends Period {
  /** Undefined if no policy is known. */
  readonly people: People | undefined;
}

export interface LinkedName {
  /** `approver/ID`, a SPIFFE ID, a pattern, or `ISSUER:CLAIM=VALUE`. */
  readonly name: string;
  readonly link: 'approver' | 'own-id' | 'alsoRequestsAs' | 'alsoActsAs';
  /** When the name counts as the person's. Empty if it never does. */
  readonly periods: readonly Period[];
  /** The other approvers who had the name at any time. */
  readonly otherHolders: readonly string[];
  readonly account?: Account;
}

export interface PersonHistory {
  readonly name: string;
  /** False if no policy that was read links the name to an approver. */
  readonly isApprover: boolean;
  readonly names: readonly LinkedName[];
  readonly loginIds: readonly string[];
}

const ALWAYS: readonly Period[] = [{}];

export class NameHistory {
  readonly #spans: readonly LinkSpan[];
  /** Newest first. */
  readonly #policies: readonly People[];
  /** For each policy, the approvers who have each name. A wildcard gives nobody a name. */
  readonly #holders = new Map<People, ReadonlyMap<string, readonly Holder[]>>();
  readonly #holdersOfEntries: ReadonlyMap<Person, Holder>;

  constructor(spans: readonly LinkSpan[]) {
    this.#spans = spans;
    this.#policies = [...new Set(spans.flatMap(({ people }) => people ?? []).reverse())];
    this.#holdersOfEntries = holdersOfEntries(this.#policies);
    for (const people of this.#policies) {
      const holders = [...entriesByName(people)].map(
        ([name, entries]) => [name, this.#behind(entries)] as const,
      );
      this.#holders.set(people, new Map(holders));
    }
  }

  /** A name that has changed hands finds its latest holder. Text that is no SPIFFE ID is taken for an approver's id. */
  find(asked: string): PersonHistory {
    const ids = exactPattern(asked) === undefined ? [] : this.#withLogins([asked]);
    const holders = this.#latestHolders(asked, ids);
    const [approver] = holders;
    if (approver !== undefined && holders.length === 1) return this.#approver(approver);
    const loginIds = this.#loginsAmong(ids);
    const otherHolders = holders.map(({ name }) => name);
    const names = ids.map((name) => ({ name, link: 'own-id' as const, periods: ALWAYS, otherHolders }));
    if (ids.length > 0) return { name: loginIds[0] ?? asked, isApprover: false, names, loginIds };
    const name = asked.replace(/^approver\/(?=.)/, '');
    const votes: LinkedName = {
      name: approverSubject(name),
      link: 'approver',
      periods: ALWAYS,
      otherHolders,
    };
    return { name, isApprover: false, names: [votes], loginIds };
  }

  #behind(entries: readonly Person[]): Holder[] {
    return entries.flatMap((entry) => this.#holdersOfEntries.get(entry) ?? []);
  }

  #latestHolders(asked: string, ids: readonly string[]): readonly Holder[] {
    for (const people of this.#policies) {
      const listing = ids.length === 0 ? this.#behind(people.listing(asked)) : [];
      const [holders = listing] = [asked, ...ids].flatMap((name) => {
        const found = this.#holdersOf(name, people);
        return found.length > 0 ? [found] : [];
      });
      if (holders.length > 0) return holders;
    }
    const covering = this.#policies.map((people) => people.listing(asked)).find(({ length }) => length > 0);
    return this.#behind(covering ?? []);
  }

  #approver(holder: Holder): PersonHistory {
    const { entries } = holder;
    const voters = new Set(entries.map(({ name }) => approverSubject(name)));
    const ids = this.#withLogins(entries.flatMap(personalIdsOf));
    const accounts = new Map(
      entries.flatMap(({ accounts }) => accounts).map((one) => [accountKey(one), one]),
    );
    const listed = new Set(
      entries.flatMap(({ alsoRequestsAs }) => alsoRequestsAs.map(({ pattern }) => pattern.text)),
    );
    const names: LinkedName[] = [
      ...[...voters].map((name) => ({ name, link: 'approver' as const, ...this.#tenure(holder, name) })),
      ...ids.map((name) => ({ name, link: 'own-id' as const, ...this.#tenure(holder, name) })),
      ...[...listed.difference(new Set(ids))].map((name) => this.#listed(holder, name)),
      ...[...accounts].map(([key, account]) => ({
        name: accountName(account),
        link: 'alsoActsAs' as const,
        account,
        ...this.#tenure(holder, key),
      })),
    ];
    return { name: holder.name, isApprover: true, names, loginIds: this.#loginsAmong(ids) };
  }

  /** Says when a personal name was this approver's. A name that only a login rule ties to theirs always was. */
  #tenure(holder: Holder, name: string): Pick<LinkedName, 'periods' | 'otherHolders'> {
    const stated = this.#spans.map(({ people }) => this.#holdersOf(name, people));
    let holders = stated.find(({ length }) => length > 0) ?? [holder];
    const own = this.#spans.filter((_, i) => {
      if (stated[i]?.length) holders = stated[i];
      return holders.every((one) => one === holder);
    });
    return { periods: joined(own), otherHolders: othersAmong(stated.flat(), holder) };
  }

  #listed(holder: Holder, name: string): LinkedName {
    const listingIn = (people: People | undefined) =>
      people?.approvers
        .find((entry) => this.#holdersOfEntries.get(entry) === holder)
        ?.alsoRequestsAs.find(({ pattern }) => pattern.text === name);
    const [pattern] = this.#policies.flatMap((people) => listingIn(people)?.pattern ?? []);
    // A wildcard must not inherit the ID of somebody who has left.
    const isCovered = (ownId: string): boolean => {
      const exact = exactPattern(ownId);
      return pattern?.exact === false && exact !== undefined && patternCovers(pattern, exact);
    };
    const everybody = this.#policies.flatMap(({ approvers }) => approvers);
    const covered = this.#behind(everybody.filter(({ ownIds }) => ownIds.some(isCovered)));
    const rivals = othersAmong(covered, holder);
    const own = this.#spans.filter(({ people }) => listingIn(people)?.sharedWith.length === 0);
    const sharing = this.#policies.flatMap((people) => [
      ...(listingIn(people)?.sharedWith ?? []).flatMap((id) => this.#holdersOf(id, people)),
      ...this.#holdersOf(name, people),
    ]);
    const periods = rivals.length === 0 ? joined(own) : [];
    return {
      name,
      link: 'alsoRequestsAs',
      periods,
      otherHolders: othersAmong([...covered, ...sharing], holder),
    };
  }

  #holdersOf(name: string, people: People | undefined): readonly Holder[] {
    return (people && this.#holders.get(people)?.get(name)) ?? [];
  }

  /** Adds the IDs that any policy's login rules tie to these, where that policy links them to no approver. */
  #withLogins(ids: readonly string[]): string[] {
    const all = new Set(ids);
    for (const id of all) {
      const unlinked = this.#policies
        .flatMap((people) => people.find(id) ?? [])
        .filter(({ approver }) => approver === undefined);
      for (const tied of unlinked.flatMap(({ ownIds }) => ownIds)) all.add(tied);
    }
    return [...all];
  }

  #loginsAmong(ids: readonly string[]): string[] {
    return ids.filter((id) => this.#policies.some((people) => people.find(id)?.loginIds.includes(id)));
  }
}

/** A login under `alsoRequestsAs` is a person's, and no workload. */
function personalIdsOf({ ownIds, loginIds, logins }: Person): string[] {
  return [...ownIds, ...loginIds, ...logins.map(({ id }) => id)];
}

function accountKey(account: Account): string {
  return accountName({ ...account, value: account.value.toLowerCase() });
}

/** An approver's own names come last, because they take precedence over another approver's `alsoRequestsAs`. */
function entriesByName({ approvers }: People): Map<string, readonly Person[]> {
  const entries = new Map<string, readonly Person[]>();
  for (const entry of approvers) {
    for (const { pattern, sharedWith } of entry.alsoRequestsAs) {
      entries.set(pattern.text, [entry, ...approvers.filter(({ name }) => sharedWith.includes(name))]);
    }
  }
  for (const entry of approvers) {
    const { name, ownIds, accounts } = entry;
    for (const own of [name, approverSubject(name), ...ownIds, ...accounts.map(accountKey)]) {
      entries.set(own, [entry]);
    }
  }
  return entries;
}

function othersAmong(holders: readonly Holder[], own: Holder): string[] {
  return [...new Set(holders)].filter((other) => other !== own).map(({ name }) => name);
}

/** Joins adjacent periods. */
export function joined(periods: readonly Period[]): Period[] {
  const result: Period[] = [];
  for (const { since, until } of periods) {
    const last = result.at(-1);
    if (last !== undefined && last.until === since) result[result.length - 1] = { since: last.since, until };
    else result.push({ since, until });
  }
  return result;
}
