/** Describes findings and expected patterns for the commands and the console. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { isVolume, severityOf } from '../../incident/anomaly/severity.ts';
import type { AnomalyFinding__Output as Finding } from '../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import type { ExpectedPattern__Output } from '../../proto/gen/lastmile/v1/ExpectedPattern.ts';

export function severityText(finding: Finding): string {
  return finding.alertReason ? `alert: ${finding.alertReason}` : severityOf(finding);
}

export function responseText({ frozen, notified = [] }: Finding): string {
  const delivery =
    notified.length > 0 ? `notified ${notified.join(', ')}` : 'no delivery to a destination is recorded';
  return frozen ? `froze the workload; ${delivery}` : delivery;
}

/** Returns an entry that a finding cites. If the broker wrote it about a caller, it gets that caller's fields. */
export function citedCaller(entry: Entry): Entry {
  const { peer, credential } = entry.detail ?? {};
  if (entry.kind !== 'log' || typeof peer !== 'string' || typeof credential !== 'string') return entry;
  return { ...entry, peer, credential };
}

export function patternText({
  id,
  signals,
  workloads,
  max,
  until,
  by,
  reason,
}: ExpectedPattern__Output): string {
  const units = new Set(signals.map((signal) => (isVolume(signal) ? 'requests a burst' : 'findings a day')));
  return `${id}: ${signals.join(', ')} of ${workloads.join(', ')}, up to ${max} ${[...units].join(' or ')}, until ${until} (${by}: ${reason})`;
}
