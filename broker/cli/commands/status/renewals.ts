/** Formats the lines of renewals for `status --certificates`. */

import type { RenewalLines__Output as RenewalLines } from '../../../proto/gen/lastmile/v1/RenewalLines.ts';
import { table } from '../../shared/output.ts';

const iso = (ms: number): string => new Date(ms).toISOString();

export function renewalsJson(renewals: RenewalLines): object {
  return {
    renewals: renewals.lines.map(({ renewedAtMs, notAfterMs, ...line }) => ({
      ...line,
      lastRenewal: iso(renewedAtMs),
      expires: iso(notAfterMs),
    })),
    renewalsOmitted: renewals.omitted,
  };
}

export function renewalsText(renewals: RenewalLines): string {
  if (renewals.lines.length === 0) return '';
  const rows = renewals.lines.map(({ workload, state, renewedAtMs, notAfterMs, mayBeLater, firstKey }) => [
    workload,
    state,
    ...[renewedAtMs, notAfterMs].map((ms) => `${iso(ms).slice(0, 16)}Z${mayBeLater ? ' or later' : ''}`),
    firstKey,
  ]);
  return `\n${table(['WORKLOAD', 'STATE', 'LAST RENEWAL', 'EXPIRES', 'FIRST KEY'], rows)}`;
}
