/** The alerting rules in deploy/prometheus/rules.yaml. */

import { readFileSync } from 'node:fs';
import { parse } from 'yaml';

interface Rule {
  readonly expr: string;
}

interface AlertRule extends Rule {
  readonly alert: string;
  readonly for?: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string; readonly runbook: string };
}

const text = readFileSync(new URL('../../../deploy/prometheus/rules.yaml', import.meta.url), 'utf8');

/** Includes the recording rules. */
export const RULES: readonly Rule[] = parse(text).groups.flatMap(({ rules }) => rules);
export const ALERTS = RULES.filter((rule): rule is AlertRule => 'alert' in rule);
