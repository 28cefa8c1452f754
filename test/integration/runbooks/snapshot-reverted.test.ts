// @module-tag slow

/** Reverts a real broker's data while its tokens keep their objects, and follows the runbook. */

import { execFileSync } from 'node:child_process';
import { renameSync, rmSync } from 'node:fs';
import { afterAll, expect, it } from 'vitest';
import { startInstance } from '../../fakes/instance/instance.ts';
import { dataOf, moveData, OnCall } from './on-call.ts';

let at: OnCall;
afterAll(() => at?.instance.stop());

async function snapshot(directory: string): Promise<void> {
  await moveData(directory);
  execFileSync('cp', ['-a', 'data', 'snapshot'], { cwd: directory });
}

it('makes the records of lost versions readable again, permanently', { timeout: 240_000 }, async () => {
  at = new OnCall(await startInstance({ prepare: snapshot }));
  const { directory } = at.instance;
  for (const version of [2, 3]) {
    await at.types('keys prepare payments/data --reason due');
    await at.types(`keys activate payments/data@${version} --reason due`);
    await at.types(`encrypt payments/data message --out ${version}.enc --as payments`);
  }
  await at.types('keys prepare payments/jwt --reason due');
  await at.instance.end();
  rmSync(dataOf(directory), { recursive: true });
  renameSync(`${directory}/snapshot`, dataOf(directory));
  await at.start();
  await at.until(({ warnings }) => warnings.some((line) => line.includes('keys unknown')));
  await at.types('decrypt payments/data 2.enc --as payments', 4);

  const runbook = at.open('snapshot-reverted.md');
  for (const step of ['2.', '3.', '4.']) await runbook.follow(step);
  expect(runbook.left()).toEqual([]);

  await at.instance.end();
  await at.start();
  for (const version of [2, 3])
    expect(await at.types(`decrypt payments/data ${version}.enc --as payments`)).toContain('a message');
  expect(await at.types('keys list')).toMatch(/payments\/data +4 .* active/);
  expect(await at.types('keys unknown')).toContain('No unknown versions');
  expect(await at.types('keys unknown --with-dismissed')).toMatch(/payments\/jwt +2 .*dismissed/);
  expect(await at.types('status')).not.toContain('keys unknown');
  expect(await at.types('keys dossier payments/data')).toMatch(/Version 2 was adopted/);
});
