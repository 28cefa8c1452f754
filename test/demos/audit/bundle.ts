/** Demo steps that verify a bundle offline, with `lastmile audit verify` and the Python verifier. */

import { deepStrictEqual } from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ROOT, run } from '../../counterparts/support.ts';
import { tamperedBundles } from '../../fakes/audit/tampered-bundle.ts';
import { MAIN, runLastmile } from '../../fakes/instance/instance.ts';
import { type At, operator } from '../../fakes/instance/instance-clients.ts';

const BUNDLE = 'pipeline.bundle';

export async function writeBundle({ directory }: At, workload: string): Promise<string> {
  await using auditor = await operator({ directory }, 'auditor');
  await writeFile(join(directory, 'log.vkey'), (await auditor.audit('GetCheckpoint', {})).verifierKey);
  const file = join(directory, BUNDLE);
  await runLastmile([
    ...`audit bundle --as auditor --workload ${workload} --from 43d`.split(' '),
    '--out',
    file,
    '--instance',
    directory,
  ]);
  return `the pipeline's six weeks in ${Math.round((await readFile(file)).length / 1000)} kB`;
}

export async function verifyBundle(at: At): Promise<string> {
  await expectBoth(at, BUNDLE, 0);
  return 'Lastmile and Python accept it, cosignature included';
}

/** @param most the maximum number of forgeries to try */
export async function tamperWithBundle(at: At, most: number): Promise<string> {
  const forgeries = tamperedBundles(await readFile(join(at.directory, BUNDLE))).slice(0, most);
  for (const { part, bytes } of forgeries) {
    await writeFile(join(at.directory, 'forged.bundle'), bytes);
    await expectBoth(at, 'forged.bundle', 4, part);
  }
  return `both refuse ${forgeries.length} of ${forgeries.length}, and name the part: ${[...new Set(forgeries.map(({ part }) => part))].join(', ')}`;
}

async function expectBoth({ directory: cwd }: At, file: string, code: number, part?: string): Promise<void> {
  const args = [file, '--json', '--witness-policy', 'witnesses.policy', '--verifier-key'];
  const answers = await Promise.all([
    run(process.execPath, [MAIN, 'audit', 'verify', ...args, '@log.vkey'], { cwd }),
    run('python3', ['-B', `${ROOT}deploy/examples/python/verify_bundle.py`, ...args, 'log.vkey'], { cwd }),
  ]);
  for (const answer of answers) {
    const said = `expected ${part ?? 'a sound bundle'}: ${answer.stdout}${answer.stderr}`;
    deepStrictEqual([answer.code, JSON.parse(answer.stdout || '{}').part], [code, part], said);
  }
}
