/** The alerting rules of the two files in deploy/prometheus. */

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

/** Includes the recording rules. */
export function rulesOf(file: string): Rule[] {
  const text = readFileSync(new URL(`../../../deploy/prometheus/${file}`, import.meta.url), 'utf8');
  return (parse(text) as { groups: { rules: Rule[] }[] }).groups.flatMap(({ rules }) => rules);
}

export function alertsOf(file: string): AlertRule[] {
  return rulesOf(file).filter((rule): rule is AlertRule => 'alert' in rule);
}

export const RULE_FILES = ['rules.yaml', 'alerts.yaml'];
/** The rules with one alert for each symptom. */
export const ALERTS: readonly AlertRule[] = alertsOf('alerts.yaml');
