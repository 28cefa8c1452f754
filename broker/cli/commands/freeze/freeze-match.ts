/** Searches the audit log for the subject of a freeze, with the caller's own rights, so that a wrong name is noticed. */

import { claimSpellings } from '../../../../policy/names/claim-name.ts';
import type { History } from '../../../audit/history/history.ts';
import type { Gap } from '../../../audit/history/verdict.ts';
import { claimDimension, type Dimension } from '../../../audit/query/dimensions.ts';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { countAll, firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { nearestNames } from '../../../common/text/nearest-names.ts';
import { missingNames } from '../../../evidence/query/unknown-names.ts';

export interface Match {
  /** RFC 3339. */
  readonly lastSeen?: string | undefined;
  readonly nearest?: string | undefined;
  /** Set if the subject is probably mistyped, so that the freeze stops nobody. */
  readonly isMistyped?: true;
  /** Why the search may have missed entries. */
  readonly gaps: readonly string[];
}

interface MatchSources {
  readonly history: History;
  readonly serialOf: (token: string) => Promise<string>;
}

interface Search {
  readonly dimensions: readonly Dimension[];
  readonly values: readonly string[];
  /** The part of the subject that precedes the value. */
  readonly prefix?: string;
}

const DIMENSIONS: Readonly<Record<string, readonly Dimension[]>> = {
  workload: ['workload', 'onBehalfOf'],
  'trust-domain': ['workload', 'onBehalfOf'],
  subject: ['onBehalfOf'],
  credential: ['credential', 'credentialKey'],
  key: ['key'],
  token: ['token'],
  approver: ['approver'],
  issuer: ['issuer'],
  rule: ['rule'],
};

/** The kinds for which the broker accepts any well-formed subject. */
const ANY_NAME_KINDS = ['workload', 'subject', 'credential', 'claim'];

/** Never rejects: a query that fails becomes a gap. `keys` are the public keys that are frozen with a credential. */
export async function findMatch(
  sources: MatchSources,
  kind: string,
  subject: string,
  keys: readonly string[] = [],
): Promise<Match> {
  const gaps = new Set<string>();
  const noteFailure = (error: Error) => void gaps.add(error.message);
  const serial = kind === 'token' ? await sources.serialOf(subject).catch(noteFailure) : undefined;
  const { dimensions, values, prefix = '' } = searchFor(kind, serial ?? subject);
  async function fromEach<T>(
    logs: readonly NamedLog[],
    query: (log: LogQueries, dimension: Dimension) => Promise<readonly T[]>,
  ): Promise<T[]> {
    const queries = logs.flatMap(({ log }) => dimensions.map((one) => query(log, one).catch(noteFailure)));
    return (await Promise.all(queries)).flatMap((found) => found ?? []);
  }

  async function search(logs: readonly NamedLog[]): Promise<Omit<Match, 'gaps'>> {
    const times = await fromEach(logs, async (log, dimension) => {
      const { entries } = await firstEntries(log, { [dimension]: [...values, ...keys] }, { limit: 1 });
      return entries.map(({ entry }) => entry.time);
    });
    if (times.length > 0) return { lastSeen: times.sort().at(-1) };
    const groups = await fromEach(logs, async (log, one) => (await countAll(log, {}, [one])).groups);
    if (kind === 'trust-domain') {
      const members = groups.filter((group) => group.values[0]?.startsWith(`spiffe://${subject}/`));
      const latest = members.map(({ lastAt }) => lastAt);
      return { lastSeen: latest.sort().at(-1) };
    }
    const names = groups.flatMap((group) => group.values[0] || []);
    const [nearest] = nearestNames(subject.slice(prefix.length), names);
    return { nearest: nearest && prefix + nearest };
  }

  // A match stands even if the search for gaps fails.
  let match: Omit<Match, 'gaps'> = {};
  const answer = await sources.history
    .ask(
      async (_log, logs) => {
        match = await search(logs);
      },
      () => ({ about: 'all-entries', since: match.lastSeen, include: 'query it with --directory DIR' }),
    )
    .catch(noteFailure);
  for (const gap of answer?.gaps ?? []) gaps.add(shortText(gap));
  return { ...match, gaps: [...gaps] };
}

/**
 * Marks a subject that the broker does not know, but that resembles one that it does. A name that resembles none may
 * be a workload that a wildcard admits, and that has not called yet. The broker refuses unknown subjects of other kinds.
 */
export async function withMistyping(
  sources: Parameters<typeof missingNames>[0],
  kind: string,
  subject: string,
  match: Match,
): Promise<Match> {
  if (match.lastSeen !== undefined || !ANY_NAME_KINDS.includes(kind)) return match;
  const resembling = (nearest?: string): Match =>
    nearest === undefined ? match : { ...match, nearest, isMistyped: true };
  if (kind === 'credential' || kind === 'claim') return resembling(match.nearest);
  let hasFailed = false;
  const onFailure = (): void => {
    hasFailed = true;
  };
  const [missing] = await missingNames(sources, [{ kind: 'workload', name: subject }], { onFailure });
  const isInPolicy = missing === undefined && !hasFailed;
  return isInPolicy ? match : resembling(match.nearest ?? missing?.nearest[0]);
}

function shortText({ cause, message }: Gap): string {
  if (cause === 'unread') return String(message);
  return cause === 'restored' ? 'the log starts at a restore' : `entries were ${cause}`;
}

function searchFor(kind: string, subject: string): Search {
  if (kind !== 'claim') return { dimensions: DIMENSIONS[kind] ?? [], values: [subject] };
  const [prefix = '', issuer = '', name = ''] = /^([^:]+):([^=]+)=/.exec(subject) ?? [];
  return {
    dimensions: [claimDimension(issuer, name)],
    values: claimSpellings([subject.slice(prefix.length)]),
    prefix,
  };
}

export function matchText(kind: string, subject: string, { lastSeen, nearest, gaps }: Match): string {
  const incomplete = gaps.length === 0 ? '' : `the search is incomplete (${gaps.join('; ')})`;
  if (lastSeen !== undefined)
    return `${kind} ${subject} was last seen at ${lastSeen}${incomplete && `, but ${incomplete}`}`;
  const warning = `warning: ${kind} ${subject} ${incomplete ? `was not found, but ${incomplete}` : 'was never seen in the audit log'}`;
  if (nearest !== undefined)
    return `${warning}. Did you mean ${nearest}? This freeze does not cover that name`;
  if (/^spiffe:\/\/[^/]+\/.*_(?!5f)/.test(subject))
    return `${warning}. In a SPIFFE ID that comes from a token, the broker writes _ as _5f`;
  return warning;
}
