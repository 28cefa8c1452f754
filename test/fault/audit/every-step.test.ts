// @module-tag slow
// @module-tag starts-first

import { describe, expect, it } from 'vitest';
import type { Sequencer } from '../../../broker/audit/sequencer.ts';
import { FakeStorage, type Fault, type Step, type Survival } from '../../fakes/audit/fake-storage.ts';
import { Trial } from './harness.ts';

/** Exercises every storage operation: two publications, a full tile, a new segment and a close. */
async function live(trial: Trial, storage: FakeStorage): Promise<void> {
  let log: Sequencer;
  try {
    log = await trial.open(storage, { segmentBytes: 20_000 });
  } catch (error) {
    // Opening may fail if the directory cannot be prepared. Nothing is acknowledged by then.
    trial.rejected.push(error);
    return;
  }
  await trial.append(log);
  await trial.appendMany(log, 250);
  await publish(trial, log);
  await trial.appendMany(log, 10);
  await trial.append(log);
  await publish(trial, log);
  await trial.appendMany(log, 3);
  await log.close();
}

async function publish(trial: Trial, log: Sequencer): Promise<void> {
  try {
    await log.publish();
  } catch (error) {
    trial.rejected.push(error);
  }
}

async function stepsOfALife(): Promise<readonly Step[]> {
  const trial = new Trial();
  const storage = new FakeStorage();
  await trial.elapse(live(trial, storage));
  expect(trial.rejected).toEqual([]);
  expect(trial.acknowledged.size).toBe(265);
  await trial.expectWhole(storage);
  return storage.steps;
}

const steps = await stepsOfALife();
const named = steps.map((step) => ({ step, name: `${step.index} ${step.kind} ${step.path}` }));

it('the fault-injection scenario exercises every kind of audit storage operation', () => {
  expect(new Set(steps.map(({ kind }) => kind))).toEqual(
    new Set(['create', 'append', 'sync', 'close', 'rename', 'remove', 'makeDirectory', 'syncDirectory']),
  );
  const paths = steps.map(({ path }) => path);
  for (const path of ['tile/0/000', 'tile/entries/001.p/7', 'tile/1/000.p/1', 'treehead', 'checkpoint'])
    expect(paths).toContain(path);
});

describe('power loss at each storage step', () => {
  it.each(named)('keeps every acknowledged audit entry if power fails at step $name', async ({ step }) => {
    for (const fault of ['crash-before', 'crash-after'] satisfies Fault[]) {
      for (const survival of ['promised', 'all', 'torn', 'scattered'] satisfies Survival[]) {
        const trial = new Trial();
        const first = new FakeStorage();
        first.fault = ({ index }) => (index === step.index ? fault : undefined);
        await trial.elapse(Promise.race([live(trial, first), first.crashed]));
        const second = first.afterCrash(survival);
        const log = await trial.open(second);
        expect(log.failure).toBeUndefined();
        await trial.append(log);
        // Lose power again before the next publication.
        const third = second.afterCrash('promised');
        const again = await trial.open(third);
        await trial.append(again);
        await again.publish();
        await trial.expectWhole(third);
        expect([...first.misuse, ...second.misuse]).toEqual([]);
      }
    }
  });
});

describe('a transient failure at each storage step', () => {
  it.each(named)(
    'recovers and keeps every acknowledged audit entry after an I/O error at step $name',
    async ({ step }) => {
      for (const fault of ['refuse', 'half', 'report-failed', 'no-space'] satisfies Fault[]) {
        const trial = new Trial();
        const storage = new FakeStorage();
        storage.fault = ({ index }) => (index === step.index ? fault : undefined);
        await trial.elapse(live(trial, storage));
        const isOpening = step.index < 4;
        // Only directory preparation is not retried. Every other step recovers before an append is rejected.
        if (!isOpening) expect(trial.acknowledged.size).toBe(265);
        expect(storage.misuse).toEqual([]);

        // Lose power: acknowledged entries must be on disk, not just in the cache.
        const next = storage.afterCrash('promised');
        const log = await trial.open(next);
        expect(log.failure).toBeUndefined();
        await trial.append(log);
        await log.publish();
        await trial.expectWhole(next);
      }
    },
  );
});
