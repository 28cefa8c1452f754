/**
 * Links the names of one person. Only the policy links names, through an entry of `approvers` or a login rule.
 * Names that are merely spelled alike belong to different people.
 */

import type { LoadedPolicy } from '../load/load.ts';
import type { Approver } from '../quorum.ts';
import { type Pattern, parseSpiffeIdPattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import { type Login, Logins } from './logins.ts';

/** A name that may also be a production workload, or other people. Whoever reports its acts or powers must say so. */
interface OtherName {
  readonly pattern: Pattern;
  /** The other approvers whose names overlap it. */
  readonly sharedWith: readonly string[];
}

/** An account at a token issuer, from `alsoActsAs`. The broker compares `value` without regard to case. */
export type Account = NonNullable<Approver['alsoActsAs']>[number];

export interface Person {
  /** The approver's id. For anybody else, the login ID or the only SPIFFE ID. */
  readonly name: string;
  /** The id in `approvers`. The audit log also spells it `approver/ID`. */
  readonly approver: string | undefined;
  /** The exact SPIFFE IDs that are this person's alone: first `spiffeId`, then those that login rules tie to it. */
  readonly ownIds: readonly string[];
  /** The names under `alsoRequestsAs`, and those that login rules tie to them. None is in `ownIds`. */
  readonly alsoRequestsAs: readonly OtherName[];
  readonly accounts: readonly Account[];
  /** The approver's keys for voting, as the policy spells them. */
  readonly publicKeys: readonly string[];
  /** The single sign-on login IDs among the names above. Empty if no login is known. */
  readonly loginIds: readonly string[];
  /** The names above that exist only if the provider's token meets a login rule. */
  readonly logins: readonly Login[];
}

/** The names of one approver, before they are compared with those of the others. */
interface Stated {
  readonly approver: Approver;
  readonly own: readonly Pattern[];
  readonly others: readonly Pattern[];
  readonly logins: readonly Login[];
}

type Source = Pick<LoadedPolicy, 'approvers' | 'roles' | 'rules' | 'tenants'>;

const APPROVER_PREFIX = 'approver/';

export class People {
  /** One person for each entry of `approvers`, including those of tenants. */
  readonly approvers: readonly Person[];
  readonly #loaded: Source;
  readonly #logins: Logins;
  readonly #byOwnName = new Map<string, Person>();

  constructor(loaded: Source) {
    this.#loaded = loaded;
    this.#logins = new Logins(loaded);
    const stated = loaded.approvers.map((approver) => this.#namesOf(approver));
    this.approvers = stated.map((one) => this.#personOf(one, stated));
    for (const person of this.approvers) {
      const names = [person.name, approverSubject(person.name), ...person.ownIds];
      for (const name of names) this.#byOwnName.set(name, person);
    }
  }

  /**
   * Returns the person with an approver's id, `approver/ID`, a SPIFFE ID, a pattern as `alsoRequestsAs` spells it, or an
   * account as `accountName` spells it. A SPIFFE ID that no approver lists, or that several do, is a person of its own,
   * whether or not the policy gives it anything. Any other name that is not exactly one approver's finds nobody.
   */
  find(name: string): Person | undefined {
    const owner = this.#byOwnName.get(name);
    if (owner !== undefined) return owner;
    const listing = this.listing(name);
    if (listing.length === 1) return listing[0];
    const id = exactPattern(name);
    return id === undefined ? undefined : this.#withoutEntry(id);
  }

  /** Returns the approvers who have a name under `alsoRequestsAs` or `alsoActsAs`. */
  listing(name: string): Person[] {
    const id = exactPattern(name);
    const matches = ({ pattern }: OtherName): boolean =>
      id === undefined ? pattern.text === name : patternCovers(pattern, id);
    return this.approvers.filter(
      ({ alsoRequestsAs, accounts }) =>
        alsoRequestsAs.some(matches) || accounts.some((account) => isAccount(account, name)),
    );
  }

  /** Returns the other approvers who have some ID that `name` matches under `alsoRequestsAs`. */
  sharing(name: Pattern, person: Person): string[] {
    return this.approvers
      .filter((other) => other.name !== person.name)
      .filter(({ alsoRequestsAs }) => alsoRequestsAs.some(({ pattern }) => patternsOverlap(pattern, name)))
      .map((other) => other.name);
  }

  /** Returns the approvers who have a SPIFFE ID among their names. */
  approversWith(spiffeId: string): Person[] {
    const owner = this.#byOwnName.get(spiffeId);
    return owner === undefined ? this.listing(spiffeId) : [owner];
  }

  /** Returns an approver of an earlier policy, without the names that this policy gives to its own approvers. */
  withoutTakenNames(former: Person): Person {
    const ownIds = former.ownIds.filter((id) => !this.#byOwnName.has(id));
    const isTheirs = (name: string): boolean =>
      ownIds.includes(name) || this.approversWith(name).length === 0;
    return {
      ...former,
      ownIds,
      loginIds: former.loginIds.filter(isTheirs),
      logins: former.logins.filter(({ id }) => isTheirs(id)),
      alsoRequestsAs: former.alsoRequestsAs.filter(({ pattern }) => isTheirs(pattern.text)),
    };
  }

  /** Returns the approvers' ids and every exact SPIFFE ID. A wildcard names nobody: it matches a mistyped ID as well. */
  names(): Set<string> {
    const { roles, rules } = this.#loaded;
    const patterns = [
      ...roles.flatMap(({ members }) => members),
      ...rules.flatMap(({ workloads }) => workloads),
    ];
    return new Set([
      ...this.approvers.flatMap(({ name, ownIds }) => [name, ...ownIds]),
      ...patterns.filter(({ exact }) => exact).map(({ text }) => text),
    ]);
  }

  /** False if the name is no approver's, and at most a wildcard of a role or a rule matches it. */
  isNamed(name: string): boolean {
    const person = this.find(name);
    if (person?.approver !== undefined || this.listing(name).length > 0) return true;
    const names = this.names();
    return person?.ownIds.some((id) => names.has(id)) === true;
  }

  /** Returns the approvers, then each other administrator, role member and tenant owner that is named exactly. */
  all(): Person[] {
    const members = this.#loaded.roles.flatMap((role) => role.members).filter(({ exact }) => exact);
    const people = [...this.approvers, ...members.flatMap(({ text }) => this.find(text) ?? [])];
    return [...new Map(people.map((person) => [person.name, person])).values()];
  }

  #namesOf(approver: Approver): Stated {
    const id = exactPattern(approver.spiffeId ?? '');
    const listed = approver.alsoRequestsAs.map(parseSpiffeIdPattern);
    const ownLogins = id === undefined ? [] : this.#logins.of(id);
    const otherLogins = listed.flatMap((pattern) => this.#logins.of(pattern));
    const tied = idsOf(ownLogins);
    // Two approvers with one login stay two people, and that login is neither's own.
    const rivals = this.#loaded.approvers.filter(
      (other) => other !== approver && tied.some(({ text }) => text === other.spiffeId),
    );
    const own = distinct([...(id === undefined ? [] : [id]), ...(rivals.length === 0 ? tied : [])]);
    const others = distinct([...listed, ...tied, ...idsOf(otherLogins)]).filter(
      ({ text }) => !own.some((one) => one.text === text),
    );
    const logins = new Map([...ownLogins, ...otherLogins].map((one) => [`${one.rule} ${one.id}`, one]));
    return { approver, own, others, logins: [...logins.values()] };
  }

  #personOf({ approver, own, others, logins }: Stated, everybody: readonly Stated[]): Person {
    const sharing = (pattern: Pattern): string[] =>
      everybody
        .filter((other) => other.approver !== approver && hasOverlap(other, pattern))
        .map((other) => other.approver.id);
    return {
      name: approver.id,
      approver: approver.id,
      ownIds: own.map(({ text }) => text),
      alsoRequestsAs: others.map((pattern) => ({ pattern, sharedWith: sharing(pattern) })),
      accounts: approver.alsoActsAs ?? [],
      publicKeys: approver.keys.map(({ publicKey }) => publicKey),
      loginIds: [...own, ...others].map(({ text }) => text).filter((id) => this.#logins.isLoginId(id)),
      logins,
    };
  }

  #withoutEntry(id: Pattern): Person {
    const logins = this.#logins.of(id);
    const ownIds = distinct([id, ...idsOf(logins)]).map(({ text }) => text);
    const loginIds = ownIds.filter((one) => this.#logins.isLoginId(one));
    const name = loginIds[0] ?? id.text;
    return {
      name,
      approver: undefined,
      ownIds,
      alsoRequestsAs: [],
      accounts: [],
      publicKeys: [],
      loginIds,
      logins,
    };
  }
}

/** Returns the subject of an approver's votes in the audit log. */
export function approverSubject(id: string): string {
  return APPROVER_PREFIX + id;
}

/** Returns `ISSUER:CLAIM=VALUE`, such as `github:actor_id=1234`. */
export function accountName({ issuer, claim, value }: Account): string {
  return `${issuer}:${claim}=${value}`;
}

/** Returns a SPIFFE ID as the pattern that matches only it. Undefined for any other text. */
export function exactPattern(text: string): Pattern | undefined {
  const id = spiffeIdOrUndefined(text);
  if (id === undefined || id.segments.length === 0) return undefined;
  return { text: id.id, segments: [id.trustDomain, ...id.segments], exact: true };
}

function isAccount(account: Account, name: string): boolean {
  const start = accountName({ ...account, value: '' });
  return name.startsWith(start) && name.slice(start.length).toLowerCase() === account.value.toLowerCase();
}

function hasOverlap({ own, others }: Stated, pattern: Pattern): boolean {
  const overlaps = (name: Pattern): boolean => patternsOverlap(name, pattern);
  return own.some(overlaps) || others.some(overlaps);
}

function idsOf(logins: readonly Login[]): Pattern[] {
  return logins.flatMap(({ loginId, id }) => [loginId, id]).flatMap((id) => exactPattern(id) ?? []);
}

function distinct(patterns: readonly Pattern[]): Pattern[] {
  return [...new Map(patterns.map((pattern) => [pattern.text, pattern])).values()];
}
