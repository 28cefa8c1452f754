import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { frozenBlocker } from '../../keys/blockers/blocker.ts';
import { destructionAlarms } from './destructions.ts';
import { stalledScheduleAlarms, withoutRepeats } from './stalled-schedule.ts';

const DAY = 86_400_000;
const NOW = 1_800_000_000_000;
const step = {
  step: 'activate',
  by: 'lastmile',
  since: NOW - DAY,
  dueAt: NOW + DAY,
  isPaused: false,
  problem: '',
  awaited: '',
};

interface Situation {
  readonly ageDays?: number;
  readonly keys?: number;
  readonly heldUntil?: number;
  readonly unknown?: object[];
  readonly algorithm?: string;
  readonly windows?: object;
  readonly rotation?: object;
  readonly destruction?: object;
}

/** Every key rotates after 30 days. */
function sourcesOf({
  algorithm = 'ES256',
  ageDays = 1,
  keys = 1,
  heldUntil = 0,
  unknown = [],
  windows,
  rotation,
  destruction,
}: Situation) {
  return {
    unknownVersions: { known: () => unknown },
    catalog: {
      versions: () => [{ version: 1 }],
      names: () => Array.from({ length: keys }, (_, i) => `app/${i}`),
      find: () => ({ algorithms: [algorithm], createdAt: new Date(NOW - ageDays * DAY).toISOString() }),
    },
    rotations: {
      of: () => rotation && { ...step, ...rotation },
      scheduleOf: () => ({ dueAt: new Date(heldUntil).toISOString() }),
    },
    destructions: {
      list: () =>
        destruction ? [{ key: 'app/0', version: 1, done: [], isCancellable: true, ...destruction }] : [],
    },
    policy: {
      current: {
        takesRawSigning: () => true,
        keyTerms: () => ({ rotation: { everyMs: 30 * DAY, windows } }),
      },
    },
    enforcement: { clock: { now: () => NOW, uncertaintyMs: () => 0 } },
  } as unknown as Parameters<typeof stalledScheduleAlarms>[0];
}

const alarms = (situation: Situation) => stalledScheduleAlarms(sourcesOf(situation));

it('expects no rotation of a wallet key that only a wildcard schedules', () => {
  expect(alarms({ ageDays: 40 })).toHaveLength(1);
  expect(alarms({ ageDays: 40, algorithm: 'ES256K' })).toEqual([]);
});

it.each<[string, Situation]>([
  ['a key that has just become due', { ageDays: 30 }],
  ['a key that waits for its window', { ageDays: 33, windows: {} }],
  ['a rotation in its overlap', { ageDays: 31, rotation: {} }],
  ['an activation that waits for its window', { rotation: { dueAt: NOW - DAY, awaited: 'the window' } }],
  ['a destruction in its waiting period', { destruction: { dueAt: NOW + DAY } }],
])('does not report %s', (_, situation) => {
  expect(warningsOf(alarms(situation))).toEqual([]);
});

it.each<[string, Situation]>([
  ['a rotation that did not start', { ageDays: 31 }],
  ['a missed window', { ageDays: 38, windows: {} }],
  ['a version from the future', { ageDays: -1 }],
  ['a step from the future', { rotation: { since: NOW + DAY } }],
  ['a blocked step', { ageDays: 31, rotation: { dueAt: NOW - DAY, problem: 'frozen' } }],
  ['a paused manual rotation of a due key', { ageDays: 31, rotation: { by: 'alice', isPaused: true } }],
  ['an overdue destruction', { destruction: { dueAt: NOW - DAY } }],
  ['a destruction from the future', { destruction: { dueAt: NOW + 365 * DAY, isFutureDated: true } }],
])('reports %s once', (_, situation) => {
  expect(alarms(situation).flatMap(({ about }) => about)).toEqual([expect.stringContaining('app/0')]);
});

it('names the restore only while it postpones an overdue rotation', () => {
  const [held] = warningsOf(alarms({ ageDays: 31, heldUntil: NOW + DAY }));
  expect(held).toContain(`a restore postpones it until ${new Date(NOW + DAY).toISOString()}`);
  const [released] = warningsOf(alarms({ ageDays: 31, heldUntil: NOW }));
  expect(released).not.toContain('restore');
});

it('names only the first of many keys', () => {
  const [warning = ''] = warningsOf(alarms({ ageDays: 31, keys: 3000 }));
  expect(warning).toContain('and 2995 more');
  expect(warning.match(/`lastmile keys rotate /g)).toHaveLength(5);
});

it('does not advise rotating a version from the future that a rotation is already replacing', () => {
  expect(alarms({ ageDays: -1, rotation: { step: 'activate', dueAt: NOW + DAY } })).toEqual([]);
});

it('tells the known causes of late work from unexplained lateness', async () => {
  const late = { dueAt: NOW - DAY };
  const frozen = { ...late, problem: 'frozen', blocker: frozenBlocker('token', 'a') };
  await expectAlarm('key-change-frozen', alarms({ rotation: frozen }));
  await expectAlarm('key-change-frozen', alarms({ destruction: frozen }));
  await expectAlarm('rotation-postponed-by-restore', alarms({ ageDays: 31, heldUntil: NOW + DAY }));
  await expectAlarm('rotation-held-by-unknown-version', alarms({ ageDays: 31, unknown: [{ version: 2 }] }));
  await expectAlarm('schedule-future-dated', alarms({ ageDays: -1 }));
  await expectAlarm('schedule-future-dated', alarms({ destruction: { ...late, isFutureDated: true } }));
  await expectAlarm('rotation-overdue', alarms({ ageDays: 31 }));
  await expectAlarm('schedule-stalled', alarms({ rotation: late }));
  const mixed = alarms({ rotation: frozen, destruction: late });
  expect(mixed).toMatchObject([
    { id: 'schedule-stalled', about: ['app/0@1'] },
    { id: 'key-change-frozen', about: ['app/0'] },
  ]);
});

it('counts a task that is both blocked and overdue as one alarm', () => {
  const blocker = frozenBlocker('key', 'app/0');
  const sources = sourcesOf({ destruction: { dueAt: NOW - DAY, blocker, problem: blocker.fact } });
  const stalled = stalledScheduleAlarms(sources);
  const blocked = destructionAlarms(sources.destructions, NOW);
  const joined = withoutRepeats(stalled, blocked);
  expect(joined).toMatchObject([{ id: 'key-change-frozen', summary: expect.stringContaining('was due') }]);
  expect(withoutRepeats(stalled, [])).toEqual(stalled);
});
