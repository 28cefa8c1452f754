/** Separates alerts, which need a person now, from notices, which can wait for a review. */

import { type Baseline, DAY_MS, HOUR_MS, HOURLY_USES, type Meter, peakAt } from './baseline.ts';
import type { Finding } from './signals.ts';

export type Severity = 'notice' | 'alert';

/** Covers a yearly job. */
const ACCEPTED_MS = 370 * DAY_MS;
/** One burst of work raises all of these, so they count as one signal. */
const USE_SIGNALS: readonly string[] = ['unusual-rate', 'unusual-hour', 'decryption-spike'];

export function isVolume(signal: string): boolean {
  return signal === 'denial-burst' || USE_SIGNALS.includes(signal);
}

/** For a finding that was logged without a severity. Any such volume may have been large. */
export function severityOf({ signal, severity }: { signal: string; severity?: unknown }): Severity {
  if (severity === 'notice' || severity === 'alert') return severity;
  return /^(?:first-use|new-|unusual-hour)/.test(signal) ? 'notice' : 'alert';
}

/** True for confirmed misuse, and for an alert that is still open. */
export function isSerious(
  finding: Parameters<typeof severityOf>[0] & { readonly misuse?: boolean; readonly acknowledged?: boolean },
): boolean {
  return finding.misuse === true || (!finding.acknowledged && severityOf(finding) === 'alert');
}

/** Compares with the busiest hour of the day, because a usual run at an unusual time is only a novelty. */
export function isLarge(baseline: Baseline, meter: Meter, count: number, time: number): boolean {
  const accepted = baseline.accepted?.[meter.index];
  if (accepted && time - accepted.at < ACCEPTED_MS && count <= 2 * accepted.count) return false;
  let peak = 0;
  for (let i = 0; i < (meter === HOURLY_USES ? 24 : 1); i++)
    peak = Math.max(peak, peakAt(baseline, meter.index + i));
  return count > meter.factor * peak + meter.margin;
}

/** Returns the workload's open findings of other signals that were active in the last hour. */
export function coinciding(finding: Finding, open: readonly Finding[]): Finding[] {
  const kindOf = ({ signal }: Finding) => (USE_SIGNALS.includes(signal) ? 'use' : signal);
  return open.filter(
    (other) =>
      other.expected === undefined &&
      kindOf(other) !== kindOf(finding) &&
      finding.lastAt - other.lastAt <= HOUR_MS,
  );
}
