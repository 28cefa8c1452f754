/** Assesses the subjects of findings, so that a summary shows the verdict of `audit impact`. */

import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { firstEntries } from '../../../audit/query/queries.ts';
import { commandName } from '../../../common/command-hint.ts';
import { mergeFacts } from '../../../incident/impact/assessment.ts';
import { activeFreezes, type FreezeChange, freezeChanges } from '../../../incident/impact/freezes.ts';
import { assessImpact } from '../../../incident/impact/impact.ts';
import { LogSnapshot } from '../../../incident/impact/log-snapshot.ts';
import type { Suspect } from '../../../incident/impact/report.ts';
import { type Containment, containmentOf } from './containment.ts';

/** A sign shows when misuse was noticed, not when it began. An assessment starts this long before the first. */
export const LOOKBACK_MS: number = 7 * 86_400_000;
/** Each assessment searches the logs several times. */
const MAX_ASSESSED = 10;

export interface Sign {
  readonly subject: Pick<Suspect, 'kind' | 'name'>;
  readonly firstAt: string;
  /** The log that has `leaves`, if there are several. */
  readonly origin?: string | undefined;
  readonly leaves: readonly number[];
}

export interface SubjectContainment extends Containment, Pick<Suspect, 'kind' | 'name'> {
  /** The start of the assessed window. */
  readonly since: string;
  /** Why the assessment is incomplete. */
  readonly gaps: readonly string[];
}

const NOT_ASSESSED: Containment = {
  verdict: 'unknown',
  containment: `Only ${MAX_ASSESSED} subjects were assessed: run ${commandName('audit impact')} for this one.`,
};

/** Returns one verdict for each subject, as of `now`. */
export async function containmentOfSigns(
  logs: readonly NamedLog[],
  signs: readonly Sign[],
  now: number,
): Promise<SubjectContainment[]> {
  if (signs.length === 0) return [];
  const [snapshot] = await LogSnapshot.openAll(logs);
  const changes = snapshot === undefined ? [] : await freezeChanges(snapshot);
  const verdicts: SubjectContainment[] = [];
  for (const own of Map.groupBy(signs, ({ subject }) => `${subject.kind} ${subject.name}`).values()) {
    const { subject, firstAt } = own.reduce((first, one) => (one.firstAt < first.firstAt ? one : first));
    const since = new Date(Date.parse(firstAt) - LOOKBACK_MS).toISOString();
    if (verdicts.length >= MAX_ASSESSED) {
      verdicts.push({ ...subject, since, ...NOT_ASSESSED, gaps: [] });
      continue;
    }
    const credentials = isFrozenSince(subject, changes, firstAt)
      ? undefined
      : await frozenCredentials(logs, own, changes);
    const assessed = await assessImpact(logs, { suspects: credentials ?? [subject], since, limit: 1 }, now);
    const merged = mergeFacts(assessed, 1);
    verdicts.push({ ...subject, since, ...containmentOf(merged), gaps: merged.gaps });
  }
  return verdicts;
}

/** Returns the verdict's sentences, with the caveat that `audit impact` prints above them. */
export function containmentText({ containment, gaps }: SubjectContainment): string {
  return gaps.length === 0
    ? containment
    : `${containment} This assessment is incomplete: ${gaps.join('; ')}.`;
}

function isFrozenSince(
  { kind, name }: Sign['subject'],
  changes: readonly FreezeChange[],
  time: string,
): boolean {
  const last = changes.findLast((change) => change.name === `${kind} ${name}`);
  return last !== undefined && (last.kind === 'freeze' || last.citation.time >= time);
}

/**
 * If the responders froze every cited credential but never the workload, those are the more precise subject, as in the
 * incident report.
 */
async function frozenCredentials(
  logs: readonly NamedLog[],
  signs: readonly Sign[],
  changes: readonly FreezeChange[],
): Promise<Suspect[] | undefined> {
  const freezes = activeFreezes(changes);
  const names = new Set<string>();
  for (const { origin, leaves } of signs) {
    const source = logs.find((one) => one.origin === origin) ?? logs[0];
    if (source === undefined || leaves.length === 0) return undefined;
    for (const leaf of leaves) {
      const { entries } = await firstEntries(source.log, {}, { from: leaf, before: leaf + 1 });
      const credential = entries[0]?.entry.credential;
      if (credential === undefined || !freezes.has(`credential ${credential}`)) return undefined;
      names.add(credential);
    }
  }
  return [...names].map((name) => ({ kind: 'credential', name }));
}
