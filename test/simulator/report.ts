/** Sums up runs, and prints the result. */

import { ACTIONS } from './actions/groups.ts';
import { LIMITS } from './model/limits.ts';
import { CHECKS } from './model/verdicts.ts';
import type { Failure, Run } from './run.ts';
import { formatScenario } from './scenario.ts';

export class Report {
  runs = 0;
  readonly actions = Object.fromEntries(
    Object.keys(ACTIONS).map((name) => [name, { tried: 0, succeeded: 0, seconds: 0 }]),
  );
  /** The number of runs in which each RPC succeeded. */
  readonly rpcs: Record<string, number> = {};
  /** How often each limit excused something. */
  readonly limits = Object.fromEntries(Object.keys(LIMITS).map((name) => [name, 0]));
  readonly failures: string[] = [];

  add({ effects, rpcs, excuses }: Run): void {
    this.runs++;
    for (const { action, hadEffect, seconds } of effects) {
      const counts = this.actions[action];
      counts.seconds += seconds;
      counts.tried++;
      if (hadEffect) counts.succeeded++;
    }
    count(this.rpcs, rpcs);
    count(this.limits, excuses);
  }

  format(seconds: number): string {
    const rows = Object.entries(this.actions);
    const total = rows.reduce((sum, [, { tried }]) => sum + tried, 0);
    const row = (name, ...cells) => name.padEnd(22) + cells.map((cell) => String(cell).padStart(10)).join('');
    return [
      row('ACTION', 'TRIED', 'SUCCEEDED', 'SECONDS'),
      ...rows
        .filter(([, { tried }]) => tried > 0)
        .map(([name, counts]) => row(name, counts.tried, counts.succeeded, counts.seconds.toFixed(1))),
      row('EXCUSE', 'USED'),
      ...Object.entries(this.limits).map(([name, used]) => row(name, used)),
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
