/** Checks that the logs of an assessment are all that there are, and that none is an outdated copy. */

import { acceptSteps, gapText } from '../../audit/history/gap-advice.ts';
import { GapSearch } from '../../audit/history/gap-search.ts';
import { type Gap, verdictOf } from '../../audit/history/verdict.ts';
import { hasUnnamedPeers, wasMemberSince } from '../../audit/query/cluster-members.ts';
import { logStartOf } from '../../audit/query/log-start.ts';
import type { NamedLog } from '../../audit/query/multi-log.ts';
import { concat, type Text } from '../../common/advice.ts';
import type { Window } from './report.ts';

interface SourceCheck {
  readonly gaps: Text[];
  /** Those of `gaps` that an administrator can accept, or has accepted. */
  readonly acceptable: Gap[];
  /** These leave the window covered, but rule out an all-clear. */
  readonly doubts: Text[];
  readonly assumptions: string[];
  /** The origins of the logs that lack nothing although they end early: idle brokers and removed members. */
  readonly upToDate: Set<string>;
}

interface Sources extends SourceCheck {
  /** The origins of the brokers that left the cluster, or that a restore replaced. */
  readonly former: ReadonlySet<string>;
}

export async function checkSources(logs: readonly NamedLog[], window: Window): Promise<Sources> {
  const check: SourceCheck = { gaps: [], acceptable: [], doubts: [], assumptions: [], upToDate: new Set() };
  const heads = await Promise.all(
    logs.map(async (source) => ({ source, page: await source.log.page({}, { limit: 1 }) })),
  );
  const pages = heads.map(({ page }) => page);
  const reported = new Map(heads.map(({ source, page }) => [source.origin, page]));
  const inWindow = new GapSearch(logs, { ...window, reported });
  const ever = new GapSearch(logs, { reported });
  const missing = [
    ...(await inWindow.unreached()),
    ...(await inWindow.peers()),
    ...(await inWindow.members()),
  ];
  check.gaps.push(...missing.map(gapText));
  check.acceptable.push(...missing.filter(({ interval }) => interval !== undefined));

  const members = await inWindow.membership();
  const earlier = members.ever.difference(members.since).difference(reported);
  await checkEarlierMembers(ever, earlier, check);

  if (await isMembershipUnknown(logs)) {
    (logs.length === 1 ? check.gaps : check.doubts).push(
      "these copies do not name their cluster's members, so check that every other member's log is included",
    );
  }

  // `GapSearch.startOf` checks the copy of a log that a restore replaced.
  const starts = await Promise.all(heads.map(({ source, page }) => logStartOf(source.log, page, [])));
  const replaced = starts.flatMap(({ predecessor }) => predecessor || []);
  const end = window.until ?? window.since ?? '';
  const isEndReached = pages.some(({ entries }) => (entries[0]?.entry.time ?? '') >= end);
  for (const { source, page } of heads) {
    const { origin, directory } = source;
    const isRunning = page.origin !== undefined;
    const member = members.former.get(origin);
    const [gap] = await ever.endOf(source);
    const isGapEarlier =
      member !== undefined && gap?.interval !== undefined && !wasMemberSince(member, window);
    const isWholeFormer = member !== undefined && (gap === undefined || isGapEarlier);
    if (isEndReached && (isRunning || isWholeFormer)) check.upToDate.add(origin);
    if (directory === undefined || gap === undefined || replaced.includes(origin)) continue;
    if (isGapEarlier) noteEarlierGap(gap, `the missing end of the log of ${origin}`, check);
    else noteShortfall(gap, logs, window, check);
  }
  return { ...check, former: new Set([...members.former.keys(), ...replaced]) };
}

function noteShortfall(gap: Gap, logs: readonly NamedLog[], window: Window, check: SourceCheck): void {
  // The window of a single copy ends where the copy does, but a freeze may have been lifted since.
  const isInWindow = logs.length > 1 && window.until === undefined;
  (isInWindow ? check.gaps : check.doubts).push(gapText(gap));
  if (isInWindow && gap.interval !== undefined) check.acceptable.push(gap);
}

/** An administrator's acceptance turns the doubt about entries from before the window into an assumption. */
function noteEarlierGap(gap: Gap, what: string, check: SourceCheck): void {
  const { status } = verdictOf([gap], 'listing');
  if (status === 'accepted') check.assumptions.push(`nothing in ${what} still gives access`);
  else check.doubts.push(concat([gap.message, ...acceptSteps([gap])], '; '));
}

async function checkEarlierMembers(
  ever: GapSearch,
  origins: ReadonlySet<string>,
  check: SourceCheck,
): Promise<void> {
  if (origins.size === 0) return;
  const gaps = await ever.members();
  for (const origin of origins) {
    const message = `the log of ${origin}, which left the cluster before the window, is not included`;
    const lost = gaps.find(({ interval }) => interval?.origin === origin);
    noteEarlierGap({ ...lost, cause: 'unread', message }, `the lost log of ${origin}`, check);
  }
}

async function isMembershipUnknown(logs: readonly NamedLog[]): Promise<boolean> {
  if (logs.some(({ directory }) => directory === undefined)) return false;
  return (await Promise.all(logs.map(hasUnnamedPeers))).every(Boolean);
}
