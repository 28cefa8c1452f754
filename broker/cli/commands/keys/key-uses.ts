/** Counts and formats the uses of a key version for `keys uses` and `keys compromise`. */

import { InvalidArgumentError } from 'commander';
import { gapText } from '../../../audit/history/gap-advice.ts';
import type { History, Question } from '../../../audit/history/history.ts';
import { claimOf, type Gap, verdictOf } from '../../../audit/history/verdict.ts';
import { isPrunedIn, logStartOf, startFrom } from '../../../audit/query/log-start.ts';
import { unqueriedOrigins } from '../../../audit/query/multi-log.ts';
import type { Coverage } from '../../../audit/query/queries.ts';
import { pagesOf } from '../../../audit/reader/paged-log.ts';
import { useTotals } from '../../../audit/reader/use-totals.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { OpenLog } from '../../../evidence/query/open-log.ts';
import { isDenial } from '../../../evidence/shared/denied-request.ts';
import { earliestUse } from '../../../keys/provenance.ts';
import type { UseTotal__Output } from '../../../proto/gen/lastmile/v1/UseTotal.ts';
import { timeOrAgo } from '../../input/time.ts';
import { omittedLogsText } from '../../investigation/query/gap-output.ts';
import { printable, table } from '../../shared/output.ts';

interface Uses {
  readonly key: string;
  readonly version: number;
  /** RFC 3339. Empty means since the version was activated. */
  readonly since: string;
  /** Sorted by number of results, highest first. */
  readonly totals: readonly UseTotal__Output[];
  /** True if the caller's role can read only part of the audit log. */
  readonly scoped: boolean;
  readonly gaps: readonly Gap[];
  /** The cluster's other brokers, if the client profile has no `controls`. */
  readonly otherOrigins?: readonly string[];
}

type UseQuery = Pick<Uses, 'key' | 'version' | 'since'>;

/** One log's part of the answer. */
interface Part extends Coverage {
  readonly source: OpenLog;
  readonly totals: readonly UseTotal__Output[];
}

/** Parses `--since` (`typedSince`) only here, so that a typo cannot stop `keys compromise` from disabling the key. */
export async function fetchKeyUses(
  history: History<OpenLog>,
  of: Pick<Uses, 'key' | 'version'>,
  typedSince: string | undefined,
): Promise<Uses> {
  const query = { ...of, since: typedSince === undefined ? '' : parseSince(typedSince) };
  const questionOf = (parts: readonly Part[]): Question => ({
    about: history.isMerged || totalsOf(parts).length === 0 ? 'visible-entries' : 'matches',
    since: query.since,
    include: `run ${lastmile`keys uses ${`${of.key}@${of.version}`} --also DIR`}`,
    reported: new Map(parts.map((part) => [part.source.origin, part])),
  });
  const answer = await history.ask(
    (_log, logs) => Promise.all(logs.map((one) => countIn(one, query))),
    questionOf,
  );
  const parts = answer.found;
  let { gaps } = answer;
  // A member that left before the version existed cannot have used it.
  const isUnread = ({ cause }: Gap) => cause === 'unread';
  const earliest = gaps.some(isUnread) ? await earliestUseOf(parts[0]?.source.client, of) : '';
  if (earliest > query.since) {
    const later = await history.gaps({ ...questionOf(parts), since: earliest });
    gaps = [...gaps.filter((gap) => !isUnread(gap)), ...later.filter(isUnread)];
  }
  const otherOrigins = history.isMerged ? [] : unqueriedOrigins([], parts);
  return {
    ...query,
    scoped: parts.some(({ scoped }) => scoped),
    gaps,
    ...(otherOrigins.length > 0 && { otherOrigins }),
    totals: totalsOf(parts),
  };
}

/** Counts each broker once. Without permission to query the log, only the list of its peers identifies it. */
function totalsOf(parts: readonly Part[]): UseTotal__Output[] {
  const distinct = new Map(parts.map((part) => [part.otherOrigins?.toSorted().join() || part, part]));
  return joinTotals([...distinct.values()].flatMap(({ totals }) => totals));
}

/** A broker does not search its archive, so the entries are counted here if the period reaches into it. */
async function countIn(source: OpenLog, query: UseQuery): Promise<Part> {
  if (source.client === undefined) return await countInCopy(source, query);
  const part = await countAtBroker(source, source.client, query);
  if (source.archivedBefore === undefined) return part;
  return isPrunedIn(part.start ?? {}, query) ? await countInCopy(source, query) : part;
}

async function countAtBroker(source: OpenLog, client: ControlClient, query: UseQuery): Promise<Part> {
  const totals: UseTotal__Output[] = [];
  for (let before = 0; ;) {
    const page = await client.audit('CountUses', { ...query, before });
    totals.push(...page.totals);
    before = page.continueBefore;
    if (before !== 0) continue;
    const { scoped, otherOrigins, formerMembers } = page;
    const start = page.start ?? {};
    return { source, totals, scoped, otherOrigins, formerMembers, start, logSize: 0, prunedBefore: 0 };
  }
}

async function countInCopy(source: OpenLog, { key, version, since }: UseQuery): Promise<Part> {
  const coverage = await source.log.page({}, { before: 0, limit: 1 });
  const { signal } = new AbortController();
  const totals: UseTotal__Output[] = [];
  for (let before: number | undefined; ;) {
    const query = { key, version, since: since || undefined, before, isVisible: () => true };
    const page = await useTotals(pagesOf(source.log), query, Number.POSITIVE_INFINITY, signal);
    totals.push(...page.totals);
    before = page.continueBefore;
    if (before === undefined) {
      const start = startFrom(await logStartOf(source.log, coverage), page.creationLeaf);
      return { ...coverage, source, totals, start };
    }
  }
}

function joinTotals(totals: readonly UseTotal__Output[]): UseTotal__Output[] {
  const sums = new Map<string, UseTotal__Output>();
  for (const { workload, operation, released, failed, firstAt, lastAt } of totals) {
    const empty = { workload, operation, released: 0, failed: 0, firstAt, lastAt };
    const sum = sums.getOrInsert(`${workload} ${operation}`, empty);
    sum.released += released;
    sum.failed += failed;
    if (firstAt < sum.firstAt) sum.firstAt = firstAt;
    if (lastAt > sum.lastAt) sum.lastAt = lastAt;
  }
  return [...sums.values()].sort((one, other) => other.released - one.released);
}

/** Returns an empty string if the role may not read the key. */
async function earliestUseOf(
  client: ControlClient | undefined,
  { key, version }: Pick<Uses, 'key' | 'version'>,
): Promise<string> {
  const listed = await client
    ?.admin('GetKey', { key })
    .catch((error: unknown) => (isDenial(error) ? undefined : Promise.reject(error)));
  const found = listed?.versions.find((one) => one.version === version);
  return found === undefined ? '' : earliestUse(found);
}

function parseSince(text: string): string {
  try {
    return timeOrAgo(text);
  } catch (cause) {
    if (!(cause instanceof InvalidArgumentError)) throw cause;
    throw new CliError(EXIT.usage, `--since: ${cause.message}`, { cause });
  }
}

export function usesText({ key, version, since, totals, scoped, gaps, otherOrigins = [] }: Uses): string {
  const count = totals.reduce((sum, { released, failed }) => sum + released + failed, 0);
  const part = scoped ? ', in the part of the audit log that your role can read' : '';
  const { blocking } = verdictOf(gaps, claimOf(totals.length));
  const incomplete = gaps
    .map((gap) => `\n${blocking.includes(gap) ? 'INCOMPLETE' : 'note'}: ${printable(String(gapText(gap)))}`)
    .join('');
  const head =
    `${key}@${version}: ${count} ${count === 1 ? 'use' : 'uses'} since ${since || 'its activation'}${part}${incomplete}\n${omittedLogsText(otherOrigins)}`.trimEnd();
  if (count === 0) return head;
  const rows = totals.map((one) => [
    one.workload,
    one.operation,
    one.released,
    one.failed,
    one.firstAt,
    one.lastAt,
  ]);
  const entries =
    since === ''
      ? lastmile`audit query --key ${key} --key-version ${String(version)} --kind key-use`
      : lastmile`audit query --key ${key} --key-version ${String(version)} --kind key-use --since ${since}`;
  return `${head}\n${table(['WORKLOAD', 'OPERATION', 'RESULTS', 'FAILED', 'FIRST', 'LAST'], rows)}To list the entries: ${entries}`;
}
