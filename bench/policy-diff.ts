/** Measures how the CPU time of a policy diff grows with the number of rules, when a change affects all of them. */

import { diffPolicies } from '../policy/diff/diff.ts';
import { diffLines } from '../policy/diff/format-diff.ts';
import { formatYaml } from '../policy/source/edit.ts';
import { DENY_ALL, onboardedRules } from '../test/fakes/policy/onboarded-rules.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

const ROUNDS = 5;

export async function policyDiffRows(signal: AbortSignal): Promise<readonly Row[]> {
  const small: number[] = [];
  const large: number[] = [];
  cpuMs(300, 5);
  for (let round = 0; round < ROUNDS; round++) {
    signal.throwIfAborted();
    // Both sizes process as many rules, so that both pay for garbage collection.
    small.push(cpuMs(300, 10));
    large.push(cpuMs(3000, 1));
  }
  return [
    { measure: 'policy_diff_cpu_ms_300', value: median(small), unit: 'ms' },
    { measure: 'policy_diff_cpu_ms_3000', value: median(large), unit: 'ms' },
    { measure: 'policy_diff_cpu_3000_vs_300', value: median(large) / median(small), unit: '1' },
  ];
}

/** Times parsing, the search and formatting. @throws Error if the diff misses a gain */
function cpuMs(count: number, repeats: number): number {
  const rules = onboardedRules(count);
  const gains = rules.flatMap(({ operations }) => operations).length;
  const before = Buffer.from(formatYaml({ version: 1, rules: [...rules, DENY_ALL] }));
  const after = Buffer.from(formatYaml({ version: 1, rules }));
  const start = process.cpuUsage();
  for (let i = 0; i < repeats; i++) {
    const result = diffPolicies(before, after);
    if (!result.ok) throw new Error(JSON.stringify(result.issues));
    if (result.diff.isCut || result.diff.access.length !== gains)
      throw new Error(`the diff of ${count} rules is incomplete`);
    diffLines(result.diff);
  }
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1000 / repeats;
}
