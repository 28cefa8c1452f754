import { afterEach, beforeEach, expect, it } from 'vitest';
import { keyRow } from '../../../test/fakes/cluster/absences.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import { RotationRows } from '../../state/tables/rotation-rows.ts';
import { restoreAlarms } from './restore-alarms.ts';

const KEYS = Array.from({ length: 30 }, (_, index) => `app/data-${10 + index}`);

let store: StateStore;
beforeEach(() => {
  store = new StateStore(':memory:');
  for (const key of KEYS) new KeyRows(store).insert(keyRow(key, 'active'));
  const restores = new RestoreRows(store);
  restores.put({ origin: 'new', predecessor: 'old', at: '', numberFloor: 0, sums: '{}' });
  restores.stopEncrypting();
});
afterEach(() => store.close());

function rotateAll(isPaused: boolean): void {
  const rotation = {
    version: 2,
    step: 'activate',
    since: 0,
    overlapMs: 60_000,
    by: '',
    reason: '',
    algorithm: '',
    plan: '',
  };
  for (const key of KEYS) new RotationRows(store).begin({ ...rotation, key, isPaused });
}

it('advises a rotation, and once it runs, a wait that does not slide', async () => {
  const before = await expectAlarm('restore-encryption-disabled', restoreAlarms(store, 0));
  expect(before.about).toEqual(KEYS);
  expect(commandsOf(before).flat()).toContain('start');
  rotateAll(false);
  expect(commandsOf(restoreAlarms(store, 0)[0]).flat()).not.toContain('start');
  const waitsAt = (now: number) =>
    restoreAlarms(store, now)[0].remedy.flatMap(({ untilMs }) => untilMs ?? []);
  expect([0, 100_000, 180_000].map(waitsAt)).toEqual([[180_000], [180_000], []]);
});

it('resumes the first few paused rotations, and lists the rest', async () => {
  rotateAll(true);
  const alarms = restoreAlarms(store, 0);
  await expectAlarm('restore-rotation-paused', alarms);
  const commands = commandsOf(await expectAlarm('restore-encryption-disabled', alarms));
  expect(commands.filter((words) => words.includes('resume'))).toHaveLength(5);
  expect(commands.at(-1)).toEqual(['keys', 'rotation', 'list']);
});
