/** Checks that the logs of an assessment are all that there are, and that none is an outdated copy. */

import type { Gap } from '../../audit/history/verdict.ts';
import { hasUnnamedPeers, recordedMembers, wasMemberSince } from '../../audit/query/cluster-members.ts';
import { logStartOf, withAcceptancesOf } from '../../audit/query/completeness.ts';
import { acceptAdvice, gapText } from '../../audit/query/gap-advice.ts';
import { type NamedLog, unqueriedOrigins } from '../../audit/query/multi-log.ts';
import { gapsOfRecordedPeers } from '../../audit/query/recorded-peers.ts';
import { gapsOfCopy } from '../../audit/query/whole-copy.ts';
import type { Window } from './report.ts';

export interface Source extends NamedLog {
  /** Set for a copy. */
  readonly directory?: string | undefined;
}

interface SourceCheck {
  readonly gaps: string[];
  /** Those of `gaps` that an administrator can accept, or has accepted. */
  readonly acceptable: Gap[];
  /** These leave the window covered, but rule out an all-clear. */
  readonly doubts: string[];
  readonly assumptions: string[];
  /** The origins of the logs that lack nothing although they end early: idle brokers and removed members. */
  readonly upToDate: Set<string>;
}

export async function checkSources(logs: readonly Source[], window: Window): Promise<SourceCheck> {
  const check: SourceCheck = { gaps: [], acceptable: [], doubts: [], assumptions: [], upToDate: new Set() };
  const heads = await Promise.all(
    logs.map(async (source) => ({ source, page: await source.log.page({}, { limit: 1 }) })),
  );
  const pages = heads.map(({ page }) => page);
  const origins = logs.map(({ origin }) => origin);
  const members = await recordedMembers(logs, window);

  const unread = logs[0]?.unread;
  const reported = unqueriedOrigins(origins, pages);
  const known = new Set([...origins, ...reported]);
  const lost = await lostLogs(logs, window);
  const named = new Set([...known, ...lost.map(({ interval }) => interval?.origin)]);
  // `unread` already names the members that running brokers report.
  const missing = [...(unread ? [] : reported), ...members.since.difference(named)];
  check.gaps.push(...(unread ?? []), ...lost.map(gapText));
  check.acceptable.push(...lost);
  if (missing.length > 0)
    check.gaps.push(
      `the logs of ${missing.join(', ')}, brokers of the same cluster, are not included: name each with --also`,
    );
  await checkEarlierMembers(logs, members.ever.difference(members.since).difference(known), check);

  if (await isMembershipUnknown(logs))
    (logs.length === 1 ? check.gaps : check.doubts).push(
      "these copies do not name their cluster's members, so check that --also names every other member's log",
    );

  // `findGaps` checks the copy of a log that a restore replaced.
  const starts = await Promise.all(heads.map(({ source, page }) => logStartOf(source.log, page, [])));
  const replaced = starts.flatMap(({ predecessor }) => predecessor || []);
  const end = window.until ?? window.since ?? '';
  const isEndReached = pages.some(({ entries }) => (entries[0]?.entry.time ?? '') >= end);
  for (const { source, page } of heads) {
    const { origin, directory } = source;
    const isRunning = page.origin !== undefined;
    const member = members.former.get(origin);
    const [gap] = await withAcceptancesOf(logs, await gapsOfCopy(source, page.entries[0]?.entry, member), {});
    const isGapEarlier =
      member !== undefined && gap?.interval !== undefined && !wasMemberSince(member, window);
    const isWholeFormer = member !== undefined && (gap === undefined || isGapEarlier);
    if (isEndReached && (isRunning || isWholeFormer)) check.upToDate.add(origin);
    if (directory === undefined || gap === undefined || replaced.includes(origin)) continue;
    if (isGapEarlier) noteEarlierGap(gap, `the missing end of the log of ${origin}`, check);
    else noteShortfall(gap, logs, window, check);
  }
  return check;
}

/** Returns a gap for each log of the window that is recorded as lost. */
async function lostLogs(logs: readonly Source[], window: Window): Promise<Gap[]> {
  const gaps = await gapsOfRecordedPeers(logs, {}, window);
  return gaps.filter(({ interval }) => interval !== undefined);
}

function noteShortfall(gap: Gap, logs: readonly Source[], window: Window, check: SourceCheck): void {
  // The window of a single copy ends where the copy does, but a freeze may have been lifted since.
  const isInWindow = logs.length > 1 && window.until === undefined;
  (isInWindow ? check.gaps : check.doubts).push(gapText(gap));
  if (isInWindow && gap.interval !== undefined) check.acceptable.push(gap);
}

/** An administrator's acceptance turns the doubt about entries from before the window into an assumption. */
function noteEarlierGap(gap: Gap, what: string, check: SourceCheck): void {
  if (gap.accepted !== undefined) check.assumptions.push(`nothing in ${what} still gives access`);
  else check.doubts.push([gap.message, ...acceptAdvice([gap])].join('; '));
}

async function checkEarlierMembers(
  logs: readonly Source[],
  origins: ReadonlySet<string>,
  check: SourceCheck,
): Promise<void> {
  if (origins.size === 0) return;
  const gaps = await gapsOfRecordedPeers(logs, {}, {});
  for (const origin of origins) {
    const message = `the log of ${origin}, which left the cluster before the window, is not included`;
    const lost = gaps.find(({ interval }) => interval?.origin === origin);
    noteEarlierGap({ ...lost, cause: 'unread', message }, `the lost log of ${origin}`, check);
  }
}

async function isMembershipUnknown(logs: readonly Source[]): Promise<boolean> {
  if (logs.some(({ directory }) => directory === undefined)) return false;
  return (await Promise.all(logs.map(hasUnnamedPeers))).every(Boolean);
}
