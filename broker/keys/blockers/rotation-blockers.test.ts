import { expect, it, onTestFinished } from 'vitest';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';
import { keyMetrics } from '../../server/wiring/key-metrics.ts';
import { LeaderNotes } from '../cluster/leader-tasks.ts';
import { clockBlocker, frozenBlocker, problemText } from './blocker.ts';
import { blockerAlarms } from './blocker-alarms.ts';

const HOUR = 3_600_000;
const alarmsOf = (tasks) => blockerAlarms(tasks, 0, { summary: ([first]) => first.blocker.fact });

/** Returns the note as another member reads it from the leader's heartbeat. */
function atMember(note) {
  const reports = {};
  const cluster = {
    isLeader: true,
    origin: 'example.org/1',
    report: (name, value) => Object.assign(reports, { [name]: JSON.parse(JSON.stringify(value())) }),
    peers: () => [{ isLive: true, reports }],
  };
  return new LeaderNotes(cluster, 'tasks', () => [{ about: 'k', awaited: '', ...note }]).about('k');
}

it('tells a member to accept the clock at the leader', async () => {
  const blocker = clockBlocker(0, HOUR, { now: () => 0 });
  const note = atMember({ problem: problemText(blocker), blocker });
  const { remedy, summary } = await expectAlarm(
    'key-change-postponed',
    alarmsOf([{ subject: 'k', ...note }]),
  );
  expect(remedy[0].note).toContain('example.org/1');
  expect(note.problem).toContain('clock accept');
  expect(summary).not.toContain('clock accept');
});

it.each([
  ['no blocker', undefined],
  ['an unknown blocker', { id: 'from-a-later-release', fact: 'new' }],
  ['a name that looks like an option', frozenBlocker('token', '--help')],
])("keeps the text of a leader's note with %s", async (_, blocker) => {
  const note = atMember({ problem: 'token a is frozen', blocker });
  const { summary } = await expectAlarm('key-change-blocked', alarmsOf([{ subject: 'k', ...note }]));
  expect(summary).toBe('token a is frozen');
});

it('names 3,000 keys in one alarm with few steps, and waits for the last of them', () => {
  const tasks = Array.from({ length: 3000 }, (_, i) => ({
    subject: `k/${i}`,
    blocker: { id: 'rotation-postponed-by-restore', fact: '', untilMs: i * HOUR },
  }));
  const [alarm, ...others] = alarmsOf(tasks);
  expect([others, alarm.about.length, alarm.remedy.length]).toEqual([[], 3000, 7]);
  expect(alarm.remedy[5].untilMs).toBeGreaterThan(2999 * HOUR);
});

it('names the token whose object for the next version was replaced', async () => {
  const broker = new RotatingFixture();
  await broker.keys.create('k', 'ES256');
  await broker.start();
  onTestFinished(() => broker.close());
  await broker.admin('RotateKey', { key: 'k', reason: 'old', overlapSeconds: 60 });
  broker.keys.token.replaceKey(broker.keys.catalog.find('k', 2).objects[0].ckaId);
  await broker.pass(60_000);
  await broker.pass(20_000);
  const alarm = await expectAlarm(
    'rotation-replica-replaced',
    rotationAlarms(broker.rotating.rotations, Date.now()),
  );
  expect(commandsOf(alarm)).toEqual([['tokens', 'readmit', 'one', '--reason', 'advised']]);
});

it('does not count a planned wait for clients as a stopped rotation', () => {
  const list = () =>
    ['rotation-awaits-clients', 'rotation-stopped'].map((id) => ({ problem: id, blocker: { id } }));
  expect(keyMetrics({ rotations: { list } }).rotations()).toEqual({ running: 1, paused: 0, stopped: 1 });
});
