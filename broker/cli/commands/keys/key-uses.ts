/** Counts and formats the uses of a key version for `keys uses` and `keys compromise`. */

import { type Command, InvalidArgumentError } from 'commander';
import { type Gap, unreadGaps } from '../../../audit/history/verdict.ts';
import { findGaps, gapsIn } from '../../../audit/query/completeness.ts';
import { gapText } from '../../../audit/query/gap-advice.ts';
import { formerMembersIn } from '../../../audit/query/multi-log.ts';
import type { Coverage } from '../../../audit/query/queries.ts';
import { pagesOf } from '../../../audit/reader/paged-log.ts';
import { useTotals } from '../../../audit/reader/use-totals.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { UseTotal__Output } from '../../../proto/gen/lastmile/v1/UseTotal.ts';
import { timeOrAgo } from '../../input/time.ts';
import { type Cluster, withArchivedCluster } from '../../investigation/query/cluster.ts';
import type { Broker } from '../../investigation/query/cluster-client.ts';
import { blockingGaps, gapsOfPeers } from '../../investigation/query/completeness.ts';
import { gapsOfFormerMembers, gapsOfMembers } from '../../investigation/query/member-logs.ts';
import { omittedLogsText } from '../../investigation/query/open-log.ts';
import {
  type MultiLogFlags,
  type OpenLog,
  withQueryableLogs,
} from '../../investigation/query/several-logs.ts';
import type { CliContext } from '../../shared/context.ts';
import { isDenial } from '../../shared/denied-request.ts';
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

interface UseLogs extends Pick<Cluster, 'brokers' | 'missing'> {
  readonly copies?: readonly OpenLog[];
}

type UseQuery = Pick<Uses, 'key' | 'version' | 'since'>;

/** One log's part of the answer. */
interface Part extends Coverage {
  readonly source: OpenLog;
  readonly totals: readonly UseTotal__Output[];
}

/** Opens the cluster's brokers and the logs of `--also`. */
export function withUseLogs<T>(
  context: CliContext,
  flags: MultiLogFlags,
  command: Command,
  use: (logs: UseLogs) => Promise<T>,
): Promise<T> {
  if (flags.also.length === 0) return withArchivedCluster(context, flags, use);
  return withQueryableLogs(context, flags, command, (logs) =>
    use({
      brokers: logs.filter((one): one is Broker => one.client !== undefined),
      missing: logs[0]?.unread ?? [],
      copies: logs.filter(({ client }) => client === undefined),
    }),
  );
}

/** Parses `--since` (`typedSince`) only here, so that a typo cannot stop `keys compromise` from disabling the key. */
export async function fetchKeyUses(
  logs: UseLogs,
  of: Pick<Uses, 'key' | 'version'>,
  typedSince: string | undefined,
): Promise<Uses> {
  const { brokers, missing, copies = [] } = logs;
  const query = { ...of, since: typedSince === undefined ? '' : parseSince(typedSince) };
  const byBroker = new Map<string, Part>();
  for (const broker of brokers) {
    const part = await countWithArchive(broker, query);
    // Without permission to query the log, only the list of its peers identifies a broker.
    byBroker.getOrInsert(part.otherOrigins?.toSorted().join() || broker.origin, part);
  }
  const parts = [...byBroker.values()];
  for (const copy of copies) parts.push(await countInCopy(copy, query));
  const totals = joinTotals(parts.flatMap((part) => part.totals));

  const include = `run ${lastmile`keys uses ${`${of.key}@${of.version}`} --also DIR`}`;
  const sources = parts.map(({ source }) => ({ ...source, unread: [] }));
  const gaps = [...unreadGaps(missing), ...(await findGaps(sources, parts, query, include)).flat()];
  const peers = parts.findLast((part) => part.otherOrigins?.length)?.otherOrigins ?? [];
  const otherOrigins = peers.filter((origin) => !copies.some((copy) => copy.origin === origin));
  const isAlone = brokers[0]?.origin === '';
  if (isAlone && totals.length === 0) gaps.push(...gapsOfPeers({ otherOrigins }));

  const isAllClear = totals.length === 0 && gaps.length === 0;
  const gapsOf = isAllClear || copies.length > 0 ? gapsOfMembers : gapsOfFormerMembers;
  const acceptedGaps = parts.flatMap(({ start }) => start?.acceptedGaps ?? []);
  const answer = { otherOrigins, ...formerMembersIn(parts), start: { acceptedGaps } };
  const unreadSince = (since: string) => gapsOf([...brokers, ...copies], answer, { since }, include);
  const unread = await unreadSince(query.since);
  // A member that left before the version existed cannot have used it.
  const createdAt = unread.length === 0 ? '' : await creationTime(brokers, of);
  gaps.push(...(createdAt > query.since ? await unreadSince(createdAt) : unread));
  if (!isAlone && missing.length === 0 && byBroker.size <= otherOrigins.length) {
    const message = `the client profile's \`controls\` reach only ${byBroker.size} of ${otherOrigins.length + 1} brokers`;
    gaps.push(...unreadGaps([message]));
  }
  return {
    ...query,
    scoped: parts.some(({ scoped }) => scoped),
    gaps,
    ...(isAlone && otherOrigins.length > 0 && { otherOrigins }),
    totals,
  };
}

/** A broker does not search its archive, so the entries are counted here if the period reaches into it. */
async function countWithArchive(source: Broker & OpenLog, query: UseQuery): Promise<Part> {
  const part = await countAtBroker(source, query);
  if (source.archivedBefore === undefined) return part;
  const isPruned = gapsIn(part.start ?? {}, query, '').some(({ cause }) => cause === 'pruned');
  return isPruned ? await countInCopy(source, query) : part;
}

async function countAtBroker(source: Broker, query: UseQuery): Promise<Part> {
  const totals: UseTotal__Output[] = [];
  for (let before = 0; ; ) {
    const page = await source.client.audit('CountUses', { ...query, before });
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
  for (let before: number | undefined; ; ) {
    const query = { key, version, since: since || undefined, before, isVisible: () => true };
    const page = await useTotals(pagesOf(source.log), query, Number.POSITIVE_INFINITY, signal);
    totals.push(...page.totals);
    before = page.continueBefore;
    if (before === undefined) {
      return { ...coverage, source, totals, ...(page.isFromCreation && { start: {} }) };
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
async function creationTime(
  [broker]: Cluster['brokers'],
  { key, version }: Pick<Uses, 'key' | 'version'>,
): Promise<string> {
  const listed = await broker?.client
    .admin('GetKey', { key })
    .catch((error: unknown) => (isDenial(error) ? undefined : Promise.reject(error)));
  return listed?.versions.find((one) => one.version === version)?.createdAt ?? '';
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
  const blocking = blockingGaps(gaps, totals.length);
  const incomplete = gaps
    .map((gap) => `\n${blocking.includes(gap) ? 'INCOMPLETE' : 'note'}: ${printable(gapText(gap))}`)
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
