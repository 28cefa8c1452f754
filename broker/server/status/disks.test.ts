import { expect, it } from 'vitest';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import { diskHolding, diskSpaceAlarms } from './disks.ts';

const DIRECTORIES = { log: '/nowhere/log', state: '/nowhere/state' };
const ROOMY = { bsize: 1 << 20, bavail: 1_000, files: 100_000, ffree: 50_000 };
const alarms = (usage) => diskSpaceAlarms(DIRECTORIES, async () => ({ ...ROOMY, ...usage }));

it('raises an alarm below 256 MiB, and names the consequences below 64 MiB', async () => {
  expect(warningsOf(await alarms({ bavail: 63 }))).toEqual(
    Array(2).fill(expect.stringMatching(/has 63 MiB free: .*; free some space/)),
  );
  let bavail = 255;
  expect((await alarms({ bavail }))[0].summary).toMatch(/has 255 MiB free$/);
  await expectRemedy(
    'disk-almost-full',
    () => alarms({ bavail }),
    () => (bavail = 256),
  );
});

it('raises the same alarm below 1,024 inodes, which explains failed writes below 64', async () => {
  expect(await alarms({ ffree: 63 })).toMatchObject([
    { summary: expect.stringContaining('has 63 inodes free: '), place: SUSPECTS.fullDisk('log').name },
    { place: SUSPECTS.fullDisk('state').name },
  ]);
  expect((await alarms({ ffree: 64 }))[0]).not.toHaveProperty('place');
  let ffree = 1_023;
  await expectRemedy(
    'disk-almost-full',
    () => alarms({ ffree }),
    () => (ffree = 1_024),
  );
});

it('names both if space and inodes are low', async () => {
  const [ofLog] = await alarms({ bavail: 100, ffree: 0 });
  expect(ofLog?.summary).toContain('has 100 MiB and 0 inodes free: ');
  expect(ofLog?.remedy).toHaveLength(2);
});

it.each([
  { files: 0, ffree: 0 },
  { files: -1, ffree: 0 },
  { files: 5, ffree: -1 },
  { files: 5, ffree: 2 ** 64 },
])('ignores a file system that reports no inode count: %o', async (usage) => {
  expect(await alarms(usage)).toEqual([]);
});

it('reports a directory that cannot be measured', async () => {
  const found = await expectAlarm('disk-unmeasurable', await diskSpaceAlarms(DIRECTORIES));
  expect(found.about).toEqual(['/nowhere/log']);
});

it("tells which of the broker's disks holds a file", async () => {
  const here = import.meta.dirname;
  expect(await diskHolding(`${here}/new`, { log: here, state: '/proc' })).toBe('log');
  expect(await diskHolding(`${here}/new`, { log: '/proc', state: here })).toBe('state');
  expect(await diskHolding('/proc/new', { log: here, state: here })).toBeUndefined();
  expect(await diskHolding('/missing/new', { log: '/missing', state: here })).toBeUndefined();
});
