/** Sums up runs, and prints the result. */

import { ACTIONS } from './actions/groups.ts';
import { CHECKS } from './model/verdicts.ts';
import type { Failure, Run } from './run.ts';
import { formatScenario, type Scenario } from './scenario.ts';

export class Report {
  runs = 0;
  readonly actions = Object.fromEntries(
    Object.keys(ACTIONS).map((name) => [name, { tried: 0, succeeded: 0 }]),
  );
  /** These count the runs in which each name occurred. */
  readonly rpcs: Record<string, number> = {};
  readonly limits: Record<string, number> = {};
  readonly failures: string[] = [];

  add({ steps }: Scenario, { effects, rpcs, limits }: Run): void {
    this.runs++;
    for (const [i, hadEffect] of effects.entries()) {
      const counts = this.actions[steps[i].action];
      counts.tried++;
      if (hadEffect) counts.succeeded++;
    }
    count(this.rpcs, rpcs);
    count(this.limits, limits);
  }

  format(seconds: number): string {
    const rows = Object.entries(this.actions);
    const total = rows.reduce((sum, [, { tried }]) => sum + tried, 0);
    const row = (name, tried, succeeded) =>
      `${name.padEnd(20)} ${String(tried).padStart(6)} ${String(succeeded).padStart(10)}`;
    const listed = (counts) =>
      Object.entries(counts)
        .map(([name, runs]) => `${name} (${runs})`)
        .join(', ') || 'none';
    return [
      row('ACTION', 'TRIED', 'SUCCEEDED'),
      ...rows
        .filter(([, { tried }]) => tried > 0)
        .map(([name, { tried, succeeded }]) => row(name, tried, succeeded)),
      `documented limits that applied (runs): ${listed(this.limits)}`,
      `${total} actions in ${this.runs} runs and ${Math.round(seconds)} s: ${this.failures.length} failed`,
    ].join('\n');
  }
}

function count(counts: Record<string, number>, names: Iterable<string>): void {
  for (const name of names) counts[name] = (counts[name] ?? 0) + 1;
}

export function formatFailure(name: string, { kind, text, scenario }: Failure): string {
  return `${name} breaks check ${CHECKS[kind]} (${kind}): ${text}\n  npm run simulate -- --replay '${formatScenario(scenario)}'`;
}
