// Injects every fault at every pruning step, in the log directory and the archive, and checks with fsck.

import { expect, it } from 'vitest';
import { fsck } from '../../../broker/audit/fsck/fsck.ts';
import { Archive } from '../../../broker/audit/retention/archive.ts';
import { AgedLog } from '../../fakes/audit/aged-log.ts';
import type { Fault, Step, Survival } from '../../fakes/audit/fake-storage.ts';

const CASES: readonly [Fault, Survival][] = [
  ...(['crash-before', 'crash-after'] as const).flatMap((fault) =>
    (['promised', 'all', 'torn', 'scattered'] as const).map((survival): [Fault, Survival] => [
      fault,
      survival,
    ]),
  ),
  ...(['refuse', 'half', 'report-failed', 'no-space'] as const).map((fault): [Fault, Survival] => [
    fault,
    'promised',
  ]),
];
/** By default each step gets one case, in turn; `FAULT_MATRIX=full` gives it all of them. */
const casesOf = (step: number) =>
  CASES.filter((_, i) => process.env['FAULT_MATRIX'] === 'full' || i === step % CASES.length);

const aged = new AgedLog();
await (await aged.begin()).close();
const original = { storage: aged.storage, archive: aged.archive };

/** @returns the storage steps performed */
async function prune(faultAt = -1, fault?: Fault): Promise<Step[]> {
  aged.storage = original.storage.afterCrash('all');
  aged.archive = original.archive.afterCrash('all');
  const log = await aged.reopen();
  const steps: Step[] = [];
  for (const storage of [aged.storage, aged.archive])
    storage.fault = (step) => (steps.push(step) - 1 === faultAt ? fault : undefined);
  await Promise.race([log.retention.run(), aged.storage.crashed, aged.archive.crashed]);
  return steps;
}

function losePower(survival: Survival): void {
  expect([...aged.storage.misuse, ...aged.archive.misuse]).toEqual([]);
  aged.storage = aged.storage.afterCrash(survival);
  // The worst case: the log's removals reach the disk, but only synced archive writes do.
  aged.archive = aged.archive.afterCrash('promised');
}

const steps = (await prune()).map(({ kind, path }, step) => ({ step, name: `${step} ${kind} ${path}` }));

it.each(steps)(
  'after a storage fault at step $name, pruning the audit log loses no entry and finishes on the next run',
  async ({ step }) => {
    for (const [fault, survival] of casesOf(step)) {
      await prune(step, fault);
      losePower(survival);
      const found = await fsck(aged.storage, new Archive(aged.archive));
      expect(found).toMatchObject({ verdict: 'sound', archived: found.prunedBefore });
      await (await aged.reopen()).retention.run();
      losePower('promised');
      expect(await fsck(aged.storage, new Archive(aged.archive))).toMatchObject({
        verdict: 'sound',
        archived: 256,
      });
      expect(aged.storage.files().has('tile/entries/000')).toBe(false);
    }
  },
);
