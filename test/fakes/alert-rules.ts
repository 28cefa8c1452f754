/** The rules of deploy/prometheus/alerts.yaml. */

import { readFileSync } from 'node:fs';
import { parse } from 'yaml';

interface AlertRule {
  readonly alert: string;
  readonly expr: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string; readonly runbook: string };
}

const text = readFileSync(new URL('../../deploy/prometheus/alerts.yaml', import.meta.url), 'utf8');

export const ALERTS: readonly AlertRule[] = (
  parse(text) as { groups: { rules: AlertRule[] }[] }
).groups.flatMap(({ rules }) => rules);
