import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { backupAlarms } from './backup-alarms.ts';
import { recordBackup } from './last-backup.ts';

const DAY = 86_400_000;
const NOW = Date.parse('2030-01-10T00:00:00Z');
const ago = (ms: number) => new Date(NOW - ms).toISOString();
const logOfAge = (ms: number) => ({
  prunedBefore: 0,
  getEntry: async () => Buffer.from(JSON.stringify({ time: ago(ms) })),
});
const OLD_LOG = logOfAge(30 * DAY);

let state: string;
beforeEach(() => {
  state = mkdtempSync(join(tmpdir(), 'lastmile-backup-'));
});
afterEach(() => rmSync(state, { recursive: true }));

const alarms = (log = OLD_LOG, profile = 'production') => backupAlarms({ profile, state }, log, NOW);

it('warns until a production broker has a backup', async () => {
  expect(await alarms(OLD_LOG, 'development')).toEqual([]);
  expect(await alarms()).toMatchObject([
    { severity: 'warning', summary: expect.stringContaining('no backup') },
  ]);
  await expectRemedy('backup-old', alarms, () => recordBackup(state, ago(0)));
});

it.each([
  ['two days old', 2 * DAY, []],
  ['older', 2 * DAY + 1, [expect.stringMatching(/ old$/)]],
  ['dated by a clock that was a little fast', -DAY, []],
  ['dated far in the future', -3 * DAY, [expect.stringContaining('in the future')]],
])('judges a backup that is %s', async (_, ageMs, summaries) => {
  await recordBackup(state, ago(ageMs));
  expect((await alarms()).map(({ summary }) => summary)).toEqual(summaries);
});

it.each([
  ['is empty', { prunedBefore: 0, getEntry: async () => undefined }, 0],
  ['is two days old', logOfAge(2 * DAY), 0],
  ['is older', logOfAge(2 * DAY + 1), 1],
  ['begins far in the future', logOfAge(-3 * DAY), 1],
  ['is pruned', { prunedBefore: 256, getEntry: () => Promise.reject(new Error('pruned')) }, 1],
])('spares only a new broker: its audit log %s', async (_, log, count) => {
  expect(await alarms(log)).toHaveLength(count);
});
