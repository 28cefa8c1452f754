/** Selects the entries in which a person acted, and says by which link each of them is theirs. */

import { claimSpellings } from '../../../../../../policy/names/claim-name.ts';
import type { Account } from '../../../../../../policy/review/people.ts';
import { OPERATIONS } from '../../../../../approvals/audit/approval-entries.ts';
import type { Entry } from '../../../../../audit/entry/entry-format.ts';
import { claimDimension, valuesOf } from '../../../../../audit/query/dimensions.ts';
import type { Filter } from '../../../../../audit/query/filter.ts';
import { allEntries, countAll, type LogQueries, type Period } from '../../../../../audit/query/queries.ts';
import { patternTest } from '../../../../../audit/query/values.ts';
import type { LinkedName } from './name-history.ts';

type EntryLink = LinkedName['link'] | 'on-behalf' | 'submitted-vote';

/** The broker writes these itself, with a person as their subject. */
const BY_BROKER: Filter = {
  kind: 'approval',
  operation: [OPERATIONS.copyRequest, OPERATIONS.copyVote, OPERATIONS.loseVote],
};
const NOTHING: Filter = { anyOf: [] };
const VOTES: Filter = { kind: 'approval', operation: OPERATIONS.approve, decision: 'allow' };

export class PersonFilter {
  readonly #names: readonly LinkedName[];
  /** What each name matches, at any time. */
  readonly #conditions = new Map<LinkedName, Filter>();
  /** The credentials with which the person submitted another approver's vote. */
  readonly #submitting = new Set<string>();

  private constructor(names: readonly LinkedName[]) {
    this.#names = names;
  }

  static async read(log: LogQueries, names: readonly LinkedName[], period: Period): Promise<PersonFilter> {
    const filter = new PersonFilter(names);
    for (const one of names) filter.#conditions.set(one, await conditionOf(log, one, period));
    await filter.#findSubmissions(log, period);
    return filter;
  }

  /** Matches everything that the person did. */
  get all(): Filter {
    const submitted = this.#submitting.size > 0 ? [{ ...VOTES, credential: [...this.#submitting] }] : [];
    return { anyOf: [...this.#whileLinked(this.#names), ...submitted], not: BY_BROKER };
  }

  /** Matches the entries that only `one` links to the person. */
  onlyThrough(one: LinkedName): Filter {
    const certain = this.#names.filter(({ link }) => link === 'approver' || link === 'own-id');
    const anyOf = [BY_BROKER, ...this.#whileLinked(certain)];
    return { allOf: this.#whileLinked([one]), not: { anyOf } };
  }

  /** Matches the entries of `one` that do not count as the person's. */
  leftOut(one: LinkedName): Filter {
    return { ...(this.#conditions.get(one) ?? NOTHING), not: { anyOf: [this.all, BY_BROKER] } };
  }

  /** IDs with the same periods share a condition, because a broker limits the parts of a filter. */
  #whileLinked(names: readonly LinkedName[]): Filter[] {
    const groups = Map.groupBy(names, (one) => (isId(one) ? JSON.stringify(one.periods) : one));
    return [...groups.values()].flatMap(([first, ...others]) => {
      if (first === undefined || first.periods.length === 0) return [];
      const own = this.#conditions.get(first) ?? NOTHING;
      const condition = others.length === 0 ? own : idCondition([first, ...others].map(({ name }) => name));
      return { allOf: [condition], anyOf: first.periods.map((period) => ({ ...period })) };
    });
  }

  /** @param entry matches `all` */
  linkOf(entry: Entry): EntryLink {
    const voters = [entry.subject, ...valuesOf(entry, 'approver').map((id) => `approver/${id}`)];
    if (voters.some((voter) => this.#has('approver', voter, entry))) return 'approver';
    if (this.#has('own-id', entry.subject, entry)) return 'own-id';
    if (this.#isSubmittedByThem(entry)) return 'submitted-vote';
    const [subject = ''] = valuesOf(entry, 'onBehalfOf');
    if (this.#has('own-id', subject, entry)) return 'on-behalf';
    const isListed = [entry.subject, subject].some((id) => this.#has('alsoRequestsAs', id, entry));
    return isListed ? 'alsoRequestsAs' : 'alsoActsAs';
  }

  #has(link: LinkedName['link'], id: string, { time }: Entry): boolean {
    return this.#names.some((one) => {
      if (one.link !== link) return false;
      const isNamed = one.name === id || patternTest('workload', one.name)?.(id) === true;
      return isNamed && one.periods.some((period) => includes(period, time));
    });
  }

  #isSubmittedByThem(entry: Entry): boolean {
    return entry.kind === 'approval' && this.#has('own-id', String(entry.detail?.['by']), entry);
  }

  /** The index lacks the submitter of a vote, but has the credential, which names one SPIFFE ID. */
  async #findSubmissions(log: LogQueries, period: Period): Promise<void> {
    const workload = this.#names.filter(({ link }) => link === 'approver').map(({ name }) => name);
    // Only approvers can submit votes.
    if (workload.length === 0) return;
    const ofOthers = { ...VOTES, ...period, not: { anyOf: [{ workload }, { credential: '' }] } };
    for await (const { entry } of allEntries(log, ofOthers)) {
      if (entry.credential && this.#isSubmittedByThem(entry)) this.#submitting.add(entry.credential);
    }
  }
}

async function conditionOf(
  log: LogQueries,
  { name, link, account }: LinkedName,
  period: Period,
): Promise<Filter> {
  if (account !== undefined) return await accountCondition(log, account, period);
  if (link !== 'approver') return idCondition([name]);
  // In early releases, the subject of a vote is its submitter. Without `kind`, this would match the uses of the vote.
  return { anyOf: [{ workload: name }, { kind: 'approval', approver: name.slice('approver/'.length) }] };
}

function isId({ link }: LinkedName): boolean {
  return link === 'own-id' || link === 'alsoRequestsAs';
}

function idCondition(ids: readonly string[]): Filter {
  return { anyOf: [{ workload: ids }, { onBehalfOf: ids }] };
}

/** The broker compares an account without regard to case, and the index does not. */
async function accountCondition(
  log: LogQueries,
  { issuer, claim, value }: Account,
  period: Period,
): Promise<Filter> {
  const dimension = claimDimension(issuer, claim);
  const hasLetters = value.toLowerCase() !== value.toUpperCase();
  const logged = hasLetters ? (await countAll(log, { issuer, ...period }, [dimension])).groups : [];
  const alike = logged
    .flatMap(({ values }) => values)
    .filter((one) => one.toLowerCase() === value.toLowerCase());
  return { [dimension]: claimSpellings([value, ...alike]) };
}

function includes({ since = '', until }: Period, time: string): boolean {
  return time >= since && (until === undefined || time < until);
}
