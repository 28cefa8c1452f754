/** Shows each misuse on the Overview with its verdict, and keeps it there until it is contained. */

import { logsOf, type NamedLog } from '../../audit/query/multi-log.ts';
import { joined, notice } from '../../evidence/document/builders.ts';
import type { Block, Inline } from '../../evidence/document/document.ts';
import { viewLink, workloadLink } from '../../evidence/document/links.ts';
import type { Freeze } from '../../evidence/impact/departures.ts';
import {
  containmentOfFindings,
  containmentText,
  type SubjectContainment,
  selectorOf,
} from '../../evidence/impact/finding-containment.ts';
import { isSerious } from '../../incident/anomaly/severity.ts';
import { parseFindingId } from '../../incident/findings/finding-id.ts';
import type { AnomalyFinding__Output } from '../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import { parseCutOff } from '../../state/cut-offs.ts';
import { credentialLink, someOfLinks } from './impact-links.ts';
import type { ViewRequest } from './view.ts';

const MAX_BANNERS = 5;

type Fields = 'id' | 'signal' | 'severity' | 'workload' | 'firstAt' | 'lastAt' | 'leafIndex';

/** From the detector, or from the audit log. */
export interface Finding extends Pick<AnomalyFinding__Output, Fields> {
  readonly leaves: readonly number[];
  readonly acknowledged?: boolean;
  readonly misuse?: boolean;
}

interface Misuse extends SubjectContainment {
  readonly isConfirmed: boolean;
  readonly isOpen: boolean;
  readonly isInPeriod: boolean;
}

/** @param findings includes the acknowledged ones */
export async function misuseBlocks(
  request: ViewRequest,
  findings: readonly Finding[],
  freezes: readonly Freeze[],
): Promise<Block[]> {
  const shown = (await misuseAmong(request, findings, freezes))
    .filter((one) => one.isOpen || one.isInPeriod || !isSettled(one))
    .toSorted((one, other) => rankOf(one) - rankOf(other));
  const { finished = [], unfinished = [] } = Object.groupBy(shown.slice(MAX_BANNERS), (one) =>
    isFinished(one) ? 'finished' : 'unfinished',
  );
  const named = (some: readonly Misuse[]): Inline =>
    someOfLinks(some.map((one) => ({ ...workloadLink(one.name), href: reportOf(one).href })));
  return [
    ...shown.slice(0, MAX_BANNERS).map(banner),
    ...(unfinished.length > 0
      ? [notice('bad', ['Other misuse that is open, or not shown to be contained: ', named(unfinished), '.'])]
      : []),
    ...(finished.length > 0
      ? [notice('warning', ['Other misuse, all contained: ', named(finished), '.'])]
      : []),
  ];
}

async function misuseAmong(
  { log, period }: ViewRequest,
  findings: readonly Finding[],
  freezes: readonly Freeze[],
): Promise<Misuse[]> {
  const logs = logsOf(log);
  const isInPeriod = ({ firstAt, lastAt }: Finding) => lastAt >= period.since && firstAt < period.until;
  const confirmed = findings.filter(({ misuse }) => misuse);
  const outside = confirmed.filter((one) => !isInPeriod(one));
  const pruned = await prunedAmong(logs, outside);
  // Pruning also removes the entries that contained a misuse, so its verdict could never be "contained" again.
  const earlier = outside.filter(
    (one) => !pruned.includes(one) || !freezes.some((freeze) => mayAnswer(freeze, one)),
  );
  const open = findings.filter((one) => !one.misuse && isSerious(one));
  const serious = [...confirmed.filter(isInPeriod), ...open, ...earlier];
  const byWorkload = Map.groupBy(serious, ({ workload }) => workload);
  const verdicts = await containmentOfFindings(logs, serious, Date.now());
  return verdicts.map((one) => {
    const own = byWorkload.get(one.name)?.filter(({ firstAt }) => firstAt >= one.since) ?? [];
    return {
      ...one,
      isConfirmed: own.some(({ misuse }) => misuse),
      isOpen: own.some(({ acknowledged }) => !acknowledged),
      isInPeriod: own.some(isInPeriod),
    };
  });
}

async function prunedAmong(logs: readonly NamedLog[], findings: readonly Finding[]): Promise<Finding[]> {
  if (findings.length === 0) return [];
  const pruned = new Map<string, number>();
  for (const { origin, log } of logs) pruned.set(origin, (await log.page({}, { limit: 1 })).prunedBefore);
  return findings.filter(({ id, leafIndex }) => {
    const { origin = logs[0]?.origin ?? '' } = parseFindingId(id);
    return leafIndex < (pruned.get(origin) ?? 0);
  });
}

/** After pruning, nothing shows whose credential a freeze names. */
function mayAnswer(freeze: Freeze, { workload, firstAt }: Finding): boolean {
  const { kind, subject, since } = freeze;
  if (kind === 'workload') return subject === workload;
  if (since && since < firstAt) return false;
  return kind === 'credential' || parseCutOff(freeze)?.workload === workload;
}

/** A denied copy is never called contained. Its verdict is `unknown` once it is frozen, and then no step is left. */
function isSettled({ verdict, isDeniedCopy }: Misuse): boolean {
  return verdict === 'contained' || (isDeniedCopy === true && verdict === 'unknown');
}

function isFinished({ verdict, isOpen }: Misuse): boolean {
  return verdict === 'contained' && !isOpen;
}

/** A role with a scope, or a member that is down, makes the verdict of every past misuse unknown. */
function isUrgent({ verdict, isOpen, isInPeriod }: Misuse): boolean {
  if (isOpen || verdict === 'not-contained') return true;
  return verdict === 'unknown' && isInPeriod;
}

function rankOf(one: Misuse): number {
  if (isFinished(one)) return 2;
  return one.verdict === 'not-contained' ? 0 : 1;
}

function banner(one: Misuse): Block {
  const { name, since, credentials } = one;
  const stolen = credentials?.map((digest) => credentialLink(digest, since));
  return notice(isUrgent(one) ? 'bad' : 'warning', [
    `${titleOf(one)}: `,
    workloadLink(name),
    stolen === undefined ? '' : [', with ', joined(stolen)],
    ['. ', containmentText(one), ' '],
    reportOf(one),
  ]);
}

function titleOf({ isConfirmed, isInPeriod }: Misuse): string {
  if (!isConfirmed) return 'Suspected misuse';
  return `Confirmed misuse ${isInPeriod ? 'in' : 'outside'} this period`;
}

function reportOf(one: Misuse): { readonly text: string; readonly href: string } {
  if (one.isDeniedCopy) return { text: 'Findings', href: viewLink('/findings', { since: one.since }) };
  return { text: 'Impact', href: viewLink('/impact', selectorOf(one)) };
}
