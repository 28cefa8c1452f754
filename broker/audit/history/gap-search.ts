/** Finds every kind of gap that a set of audit logs can have in one period. */

import { commandName, lastmileLine } from '../../base/command-hint.ts';
import { isRecord } from '../../base/unknown.ts';
import { advice, concat, suggest } from '../../common/advice.ts';
import { type Membership, recordedMembers, wasMemberSince } from '../query/cluster-members.ts';
import { acceptedGapsOf, logStartOf, startFrom } from '../query/log-start.ts';
import { areMerged, formerMembersIn, type NamedLog, unqueriedOrigins } from '../query/multi-log.ts';
import {
  type AcceptedGap,
  type Coverage,
  type FormerLog,
  firstEntries,
  type LogStart,
  type Period,
} from '../query/queries.ts';
import { gapsIn, intervalOf, predecessorCopy, WITH_ALSO, withAcceptances } from './log-gaps.ts';
import { deniedGap, type Gap, unreadGaps } from './verdict.ts';
import { gapOfCopy } from './whole-copy.ts';

/** The coverage that a response reports for its log. */
export type Reported = Partial<Coverage>;

export interface SearchOptions extends Period {
  /** Asks only about the entries of a single log from this leaf index on. */
  readonly fromLeaf?: number | undefined;
  /** Tells the user how to add a log in `DIR`. Defaults to `--also`. */
  readonly include?: string;
  /** By origin, the coverage that came with results of another method than `Audit.Query` or `Audit.Count`. */
  readonly reported?: ReadonlyMap<string, Reported>;
}

export const SCOPED_ROLE =
  'your role can read only part of the log: uses, freezes and rotations outside it are omitted';

/** Makes only the queries that a check needs, and caches their results for the other checks. */
export class GapSearch {
  readonly #logs: readonly NamedLog[];
  readonly #period: Period;
  readonly #fromLeaf: number | undefined;
  readonly #include: string;
  readonly #reported: Map<string, Reported>;
  readonly #starts = new Map<NamedLog, Promise<LogStart>>();
  #recorded: Promise<Membership> | undefined;

  constructor(
    logs: readonly NamedLog[],
    { since, until, fromLeaf, include = WITH_ALSO, reported }: SearchOptions,
  ) {
    this.#logs = logs;
    this.#period = { since, until };
    this.#fromLeaf = fromLeaf;
    this.#include = include;
    this.#reported = new Map(reported);
  }

  /** Entries that were pruned, lost, or left behind by a restore. */
  async starts(): Promise<Gap[]> {
    const gaps: Gap[] = [];
    for (const one of this.#logs) {
      const prefix = areMerged(this.#logs) ? `${one.origin}: ` : '';
      for (const gap of await this.startOf(one)) gaps.push({ ...gap, message: prefix + gap.message });
    }
    return gaps;
  }

  /** One log's part of `starts`. Its predecessor counts as included if it is among the logs. */
  async startOf(one: NamedLog): Promise<Gap[]> {
    const start = startFrom(await this.#start(one), this.#fromLeaf);
    const predecessor = this.#logs.find(({ origin }) => origin !== '' && origin === start.predecessor);
    const copy = predecessor && (await predecessorCopy(predecessor, start));
    const gaps = await this.#withAcceptances(gapsIn(start, this.#period, this.#include, copy));
    return gaps.filter(({ cause }) => this.#fromLeaf === undefined || cause !== 'restored');
  }

  /** Brokers that were looked for through the client profile's `controls`, and did not respond. */
  async unreached(): Promise<Gap[]> {
    return unreadGaps(this.#logs[0]?.unread);
  }

  /** Other present members that a running broker reports. */
  async peers(): Promise<Gap[]> {
    const unread = this.#logs[0]?.unread;
    if (unread?.length) return [];
    const answers = await this.#coverages().catch(ifDenied(() => []));
    if (unread !== undefined) return unlistedBrokers(answers);
    const missing = unqueriedOrigins(this.#origins(), answers);
    if (missing.length === 0) return [];
    const also =
      this.#include === WITH_ALSO
        ? `, or name each, as in ${commandName('audit query --also HOST:PORT')}`
        : '';
    return unreadGaps([
      `the logs of ${missing.join(', ')}, the cluster's other brokers, are not included: list all in the client profile's \`controls\` and omit --control${also}`,
    ]);
  }

  /** Members that only the logs record: former ones, and the peers of a copy. */
  async members(): Promise<Gap[]> {
    const members = await this.membership();
    const gaps = await this.#unreadFormer(members);
    if (this.#logs[0]?.unread?.length) return gaps;
    const reported = unqueriedOrigins([], await this.#coverages());
    const known = new Set([...this.#origins(), ...reported, ...members.former.keys()]);
    const missing = [...members.since.difference(known)];
    if (missing.length === 0) return gaps;
    const message = `the logs of ${missing.join(', ')}, present or former brokers of the cluster, were not read: ${this.#include}`;
    return [...gaps, ...unreadGaps([message])];
  }

  /** The former members' part of `members` and `memberCopies`. Reads manifests only if a copy is among several logs. */
  async formerMembers(): Promise<Gap[]> {
    const hasCopies = this.#logs.length > 1 && this.#logs.some(({ directory }) => directory !== undefined);
    const members = hasCopies ? await this.membership() : await this.#reportedMembers();
    const gaps = await this.#unreadFormer(members);
    return [...gaps, ...(await this.#copiesOf(members.since.intersection(members.former)))];
  }

  /** Copies that stand for a member of the cluster, and end early. */
  async memberCopies(): Promise<Gap[]> {
    return await this.#copiesOf((await this.membership()).since);
  }

  /** All copies that end early. `starts` covers the copy of a predecessor. */
  async copies(): Promise<Gap[]> {
    const starts = await Promise.all(this.#logs.map((one) => this.#start(one)));
    const gaps: Gap[] = [];
    for (const one of this.#logs) {
      if (starts.some(({ predecessor }) => predecessor && predecessor === one.origin)) continue;
      gaps.push(...(await this.endOf(one)));
    }
    return gaps;
  }

  /** Returns a gap if the log is a copy that is not complete, and does not reach the end of the period. */
  async endOf(one: NamedLog): Promise<Gap[]> {
    const page = await firstEntries(one.log, {}, { limit: 1 });
    if (one.directory === undefined && page.origin !== undefined) return [];
    const last = page.entries[0]?.entry;
    const { until } = this.#period;
    if (last && until && last.time >= until) return [];
    const member = (await this.membership()).former.get(one.origin);
    if (member !== undefined && !wasMemberSince(member, this.#period)) return [];
    const gap = await gapOfCopy(one, last, member);
    return gap === undefined ? [] : await this.#withAcceptances([gap]);
  }

  /** Entries that the caller's role may not read. */
  async scope(): Promise<Gap[]> {
    const isScoped = (await this.#coverages()).some(({ scoped }) => scoped);
    return isScoped ? [deniedGap(SCOPED_ROLE)] : [];
  }

  /** Entries that a copy has only in its write-ahead segments. */
  async unpublished(): Promise<Gap[]> {
    return unreadGaps(this.#logs.flatMap(({ omitted }) => omitted ?? []));
  }

  async #copiesOf(origins: ReadonlySet<string>): Promise<Gap[]> {
    const gaps: Gap[] = [];
    for (const one of this.#logs) {
      if (one.directory !== undefined && origins.has(one.origin)) gaps.push(...(await this.endOf(one)));
    }
    return gaps;
  }

  #unreadFormer({ since, former }: Membership): Promise<Gap[]> {
    const unread = [...since.difference(new Set(this.#origins()))].flatMap((one) => former.get(one) ?? []);
    return this.#withAcceptances(unread.map((member) => formerGap(member, this.#include)));
  }

  /** Asks every log, because a copy lacks later acceptances. */
  async #withAcceptances(gaps: Gap[]): Promise<Gap[]> {
    if (gaps.every(({ interval }) => interval === undefined)) return gaps;
    const accepted: AcceptedGap[] = [];
    for (const one of this.#logs) {
      const { acceptedGaps } = await this.#start(one);
      accepted.push(...(acceptedGaps ?? (await acceptedGapsOf([one]).catch(ifDenied(() => [])))));
    }
    return withAcceptances(gaps, accepted, this.#period);
  }

  /** A role may be able to count or replay entries, but not to query them. */
  membership(): Promise<Membership> {
    this.#recorded ??= recordedMembers(this.#logs, this.#period).catch(
      ifDenied(() => this.#reportedMembers()),
    );
    return this.#recorded;
  }

  async #reportedMembers(): Promise<Membership> {
    const { formerMembers = [] } = formerMembersIn(await this.#coverages());
    const since = formerMembers.filter((member) => wasMemberSince(member, this.#period));
    return {
      since: new Set(since.map(({ origin }) => origin)),
      ever: new Set(formerMembers.map(({ origin }) => origin)),
      former: new Map(formerMembers.map((member) => [member.origin, member])),
    };
  }

  #origins(): string[] {
    return this.#logs.map(({ origin }) => origin);
  }

  #start(one: NamedLog): Promise<LogStart> {
    return this.#starts.getOrInsertComputed(one, async () => logStartOf(one.log, await this.#coverage(one)));
  }

  #coverages(): Promise<Reported[]> {
    return Promise.all(this.#logs.map((one) => this.#coverage(one)));
  }

  async #coverage({ origin, log }: NamedLog): Promise<Reported> {
    const coverage = this.#reported.get(origin) ?? (await log.page({}, { before: 0, limit: 1 }));
    this.#reported.set(origin, coverage);
    return coverage;
  }
}

/** Without permission to query the log, only the list of its peers identifies a broker. */
function unlistedBrokers(answers: readonly Reported[]): Gap[] {
  const lists = answers.map(({ otherOrigins = [] }) => otherOrigins);
  const reached = new Set(lists.map((peers, i) => peers.toSorted().join() || i)).size;
  const members = Math.max(0, ...lists.map((peers) => peers.length + 1));
  if (reached >= members) return [];
  return unreadGaps([`the client profile's \`controls\` reach only ${reached} of ${members} brokers`]);
}

/** Only a log that is recorded as lost can be accepted. Any other may still be read. */
function formerGap({ origin, leftAt, isLost, finalRoot }: FormerLog, include: string): Gap {
  const log = `the log of ${origin}, a member of the cluster until ${leftAt || 'now'},`;
  const ifLost = finalRoot
    ? ''
    : advice`, or record its loss with ${suggest(lastmileLine`cluster final-log --lost ${origin} --reason '…'`)}`;
  if (!isLost) return { cause: 'unread', message: concat([`${log} was not read: ${include}`, ifLost]) };
  const message = `${log} is recorded as lost: only an answer about a later period can be complete`;
  return { cause: 'unread', message, ...intervalOf(origin, '', leftAt) };
}

function ifDenied<T>(fallback: () => T): (error: unknown) => T {
  return (error) => {
    if (isRecord(error) && error['reason'] === 'POLICY_DENIED') return fallback();
    throw error;
  };
}
