/** Checks a workload's own trail against the responses that it got. */

import type { Model } from './model.ts';
import type { Refusal } from './outcome.ts';
import { MINUTE } from './terms.ts';

interface Trail {
  readonly workload: string;
  readonly origin: string;
  readonly since: number;
  readonly until: number | undefined;
  readonly report: { readonly verdict: string };
  readonly entries: readonly { readonly leaf: number; readonly decision: string; readonly reason?: string }[];
}

export function checkTrail(model: Model, trail: Trail): void {
  const { workload, origin, since, until = Number.POSITIVE_INFINITY, report, entries } = trail;
  const { verdicts } = model;
  const name = `the trail of ${workload} in ${origin}`;
  if (report.verdict !== 'sound') {
    verdicts.violation('false-alarm', `${name} does not verify: ${JSON.stringify(report)}`);
    return;
  }
  for (const { leaf, decision, reason } of entries) {
    if (decision === 'deny' || reason === 'CIPHERTEXT_REJECTED')
      verdicts.violation('restriction-lost', `${name} reveals the refusal in entry ${leaf}`);
  }

  const shown = new Set(entries.map(({ leaf }) => leaf));
  for (const use of model.uses) {
    const place = use.response?.log;
    if (use.workload !== workload || place?.origin !== origin || shown.has(place.leafIndex)) continue;
    // A retry's response may name the entry of an earlier try.
    if (use.repeats !== undefined || use.paidAt !== use.at) continue;
    if (use.at < since + MINUTE || use.at >= until) continue;
    if (use.lostBy !== undefined) verdicts.excuse(use.unnoticed ?? 'incompleteHistory');
    else if (use.at <= model.clocks.wrongUntil) verdicts.excuse('wrongClock');
    else verdicts.violation('false-answer', `${name} verifies without entry ${place.leafIndex}`);
  }
}

export function checkTrailRefusal(model: Model, host: string, workload: string, refusal: Refusal): void {
  const { reason } = refusal;
  if (reason === 'CREDENTIAL_FROZEN' || reason === 'RATE_LIMITED') return;
  if (reason === 'CONFLICT' && model.mayHaveGaps) model.verdicts.excuse('incompleteHistory');
  else model.requireAccident({ host, workload, operation: 'trail', refusal }, 'its trail');
}
