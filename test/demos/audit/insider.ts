/** Demo steps for an insider who has the PIN and access to the broker's disk. */

import { equal, match } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { type At, operator } from '../../fakes/instance/instance-clients.ts';
import { type CountingCryptoki, ckaIdOf } from '../../fakes/modules/counting-cryptoki.ts';

const BACKED_UP = ['audit', 'state'];

export async function signAroundTheBroker({ directory }: At, shim: CountingCryptoki): Promise<string> {
  await using auditor = await operator({ directory }, 'auditor');
  const found = async () =>
    (await auditor.audit('Reconcile', {})).findings
      .map(({ count, key, token }) => `${count} use of ${key} on token ${token}`)
      .join();
  const ckaId = await ckaIdOf(auditor, 'payments/jwt');
  equal(await found(), '');
  await shim.signAround({ directory, token: 'a' }, ckaId);
  const seen = await found();
  equal(seen, '1 use of payments/jwt#1 on token a');
  return `no finding before; then ${seen}`;
}

export function backUp(directory: string): void {
  for (const name of BACKED_UP) execFileSync('cp', ['-a', name, `${name}.old`], { cwd: directory });
}

/**
 * Stops the broker and restores the log and state from `backUp`. They are consistent with each other and predate the
 * theft.
 */
export async function rollBack({ directory, end }: RunningInstance): Promise<string> {
  await end();
  for (const path of BACKED_UP.map((name) => join(directory, name))) {
    rmSync(path, { recursive: true });
    renameSync(`${path}.old`, path);
  }
  const outcome = await serveInstance({ parent: directory, directory }).then(async (again) => {
    await again.end();
    return 'it serves';
  }, String);
  match(outcome, /says that the log was rolled back or forked/);
  return 'the witness refuses the older copy, and the broker does not start';
}
