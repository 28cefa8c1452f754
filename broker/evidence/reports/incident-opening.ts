/** States what an incident report says before its impact: who lifted a freeze, and which emergency uses name the incident. */

import { formatCount, formatTime } from '../document/format.ts';
import type { IncidentReport } from './incident.ts';

const MAX_SENTENCES = 2;

export function openingSentences({ liftedFreezes, emergencyUses }: IncidentReport): string[] {
  return [
    ...firstOf(liftedFreezes.map(liftedText), 'lifted freezes'),
    ...firstOf(emergencyUses.map(emergencyText), 'emergency requests'),
  ];
}

/** The quotes mark the operator's own words. */
function liftedText({ kind, name, by, time, reason }: IncidentReport['liftedFreezes'][number]): string {
  const who = by === 'lastmile' ? 'The broker' : by;
  const why = reason === '' ? 'no reason was given' : JSON.stringify(reason);
  return `${who} lifted the freeze of ${kind} ${name} at ${formatTime(time, 'second')}: ${why}.`;
}

function emergencyText({
  workload,
  operation,
  key,
  rule,
  count,
  time,
}: IncidentReport['emergencyUses'][number]): string {
  const at = formatTime(time, 'second');
  const times = count === 1 ? `at ${at}` : `${formatCount(count)} times from ${at}`;
  return `Emergency access: ${workload} used ${key} to ${operation} ${times}, under the rule ${rule}.`;
}

function firstOf(sentences: readonly string[], what: string): string[] {
  if (sentences.length <= MAX_SENTENCES) return [...sentences];
  return [
    ...sentences.slice(0, MAX_SENTENCES),
    `The timeline has all ${formatCount(sentences.length)} ${what}.`,
  ];
}
