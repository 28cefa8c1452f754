/** Summarizes an impact assessment for one screen. The incident report shares its conclusion and its key uses. */

import type { Text } from '../../../common/advice.ts';
import { textOf } from '../../../evidence/document/builders.ts';
import { formatCount, formatTime } from '../../../evidence/document/format.ts';
import { harmOf } from '../../../evidence/impact/conclusion.ts';
import { containmentOf } from '../../../evidence/impact/containment.ts';
import { changesIn } from '../../../evidence/impact/next-steps.ts';
import type { Compromise } from '../../../evidence/impact/theft.ts';
import {
  apartSentences,
  leadingPart,
  OTHER_STEPS,
  OTHER_USE,
  scopedVerdict,
  stepsApart,
} from '../../../evidence/impact/theft-text.ts';
import { type ScreenList, someOf, tally } from '../../../evidence/shared/lists.ts';
import type { Activity, Outcome } from '../../../incident/impact/report.ts';
import type { Screen } from '../../shared/screen.ts';
import { furtherDataKeys, suspectNames } from './report-text.ts';

const OUTCOME_NOTES: Partial<Record<Outcome, string>> = { unknown: ', outcome unknown', failed: ', failed' };

export function impactScreen(assessment: Compromise): Screen {
  const { gaps, since, until, suspects, split, notes } = assessment;
  const { activity, peers } = leadingPart(assessment);
  const { first: steps, other } = stepsApart(assessment);
  const start = since === undefined ? "the log's beginning" : formatTime(since);
  const end = until === undefined ? "the log's end" : formatTime(until);
  const callers = activity.map(({ workload }) => workload);
  const hasOtherCallers = callers.some((caller) => !suspects.some(({ name }) => name === caller));
  const refused = activity.filter(({ outcome, reason }) => outcome === 'refused' && reason !== '');
  const addresses = peers.listed.map(({ peer }) => peer);
  return {
    gaps,
    conclusion: harmAndVerdict(assessment),
    lists: [
      keyUseList(assessment),
      { title: `Remaining steps (${formatCount(steps.length)})`, items: steps, least: 2 },
      { title: `${OTHER_STEPS} (${formatCount(other.length)})`, items: other },
      { title: 'Notes', items: notes },
    ],
    summary: [
      ['Compromised', someOf(suspectNames(assessment), 2)],
      ['Credentials', stolenText(assessment)],
      ['Window', `${start} to ${end}`],
      ['Keys were used', spanOf(activity.filter(isKeyUse))],
      ['Callers', hasOtherCallers ? someOf(callers, 2) : ''],
      ['Addresses', someOf(addresses, 3, peers.count)],
      ['Claim values', someOf(split?.values.map(({ value }) => `${split.claim}=${value}`) ?? [])],
      ['Changes attempted', someOf(tally(changesIn(assessment), ({ operation }) => operation))],
      ['Refused', someOf(refused.map(requestOf))],
      // A list of its own would take the room of the remaining steps.
      ['Other use', someOf(tally(assessment.theft?.other.rows ?? [], requestOf), 2)],
    ],
    details: 'the affected entries, credentials and keys, and the timeline',
  };
}

/** "No key use is affected" reassures, so any verdict but "contained" comes before it. */
export function harmAndVerdict(assessment: Compromise): Text[] {
  const { verdict, containment } = containmentOf(assessment);
  const leading = leadingPart(assessment);
  const further = furtherDataKeys(leading).join(', ');
  const dataKeys = further && `Data keys handed out: ${formatCount(leading.dataKeys.count)}, ${further}.`;
  const harm = [textOf(harmOf(assessment)), dataKeys, apartSentences(assessment).join(' ')];
  const scoped = scopedVerdict(assessment, containment);
  if (leading.uses === 0 && verdict !== 'contained') return [scoped, ...harm];
  return [...harm, scoped];
}

export function keyUseList(assessment: Compromise): ScreenList {
  const items = tally(
    leadingPart(assessment).activity.filter(isKeyUse),
    (row) => requestOf(row) + (OUTCOME_NOTES[row.outcome] ?? ''),
  );
  return { title: 'Affected key uses', items, least: 3 };
}

export function otherUseLists({ theft }: Compromise): ScreenList[] {
  return theft === undefined ? [] : [{ title: OTHER_USE, items: tally(theft.other.rows, requestOf) }];
}

function stolenText({ theft }: Compromise): string {
  return theft === undefined || theft.basis === 'selected' ? '' : someOf(theft.credentials, 2);
}

function isKeyUse({ kind, outcome }: Activity): boolean {
  return kind === 'key-use' && outcome !== 'refused';
}

function requestOf({ operation, key }: Pick<Activity, 'operation' | 'key'>): string {
  return key === '' ? operation : `${operation} with ${key}`;
}

function spanOf(rows: readonly Activity[]): string {
  const times = rows.flatMap(({ firstAt, lastAt }) => [firstAt, lastAt]).sort();
  const ends = [...times.slice(0, 1), ...times.slice(-1)].map((time) => formatTime(time, 'second'));
  return [...new Set(ends)].join(' to ');
}
