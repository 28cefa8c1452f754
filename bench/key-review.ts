/** Compares the CPU time of `audit access-review --key` with that of `policy check`, at 3,000 rules and 2,000 workloads. */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { formatYaml } from '../policy/source/edit.ts';
import { MAIN, runLastmile, startInstance } from '../test/fakes/instance/instance.ts';
import { operator } from '../test/fakes/instance/instance-clients.ts';
import { onboardedRules } from '../test/fakes/policy/onboarded-rules.ts';
import { cpuSeconds } from './command-cpu.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

const ROUNDS = 3;
/** 100 of the rules name it. */
const KEY = 'shared/key0';

export async function keyReviewRows(
  signal: AbortSignal,
  _sized: unknown,
  program: string | undefined,
): Promise<readonly Row[]> {
  // Only CI jobs' rules name an issuer, which the instance does not have.
  const rules = onboardedRules(3000).map(({ evidence: _issuer, when: _claim, ...rule }) => rule);
  await using stack = new AsyncDisposableStack();
  const instance = await startInstance({
    program,
    prepare: (directory) => writeFile(join(directory, 'policy.yaml'), formatYaml({ version: 1, rules })),
  });
  stack.defer(async () => void (await instance.stop()));
  const admin = stack.use(await operator(instance));
  await admin.admin('CreateKey', { key: KEY, algorithms: ['A256GCM'] });
  const review = ['audit', 'access-review', '--key', KEY, '--instance', instance.directory];
  const { workloads } = JSON.parse(await runLastmile([...review, '--json'], program));
  if (workloads.length !== 100) throw new Error(`the review lists ${workloads.length} of 100 workloads`);

  const lastmile = [process.execPath, program ?? MAIN];
  const checks: number[] = [];
  const reviews: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    signal.throwIfAborted();
    checks.push(cpuSeconds(...lastmile, 'policy', 'check', join(instance.directory, 'policy.yaml')));
    reviews.push(cpuSeconds(...lastmile, ...review));
  }
  return [
    { measure: 'key_review_cpu_ms', value: median(reviews) * 1000, unit: 'ms' },
    { measure: 'policy_check_cpu_ms', value: median(checks) * 1000, unit: 'ms' },
    { measure: 'key_review_cpu_vs_check', value: median(reviews) / median(checks), unit: '1' },
  ];
}
