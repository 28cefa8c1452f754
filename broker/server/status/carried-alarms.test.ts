import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { alarm } from '../../common/alarms/alarm.ts';
import { incidentAlarms } from '../wiring/cluster-alarms.ts';
import { CarriedAlarms } from './carried-alarms.ts';

const HELD = alarm('retention-held', { summary: 'held', remedy: [{ page: 'docs/runbooks/alerts.md' }] });
const log = vi.fn();
let directory: string;
let carried: CarriedAlarms;

async function restart(): Promise<void> {
  await carried[Symbol.asyncDispose]();
  carried = await CarriedAlarms.open(directory, log);
}

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['Date', 'performance'] });
  directory = mkdtempSync(join(tmpdir(), 'lastmile-alarms-'));
  carried = await CarriedAlarms.open(directory, log);
});
afterEach(async () => {
  await carried[Symbol.asyncDispose]();
  vi.useRealTimers();
  rmSync(directory, { recursive: true });
});

it('keeps an alarm through restarts until its source has checked again', async () => {
  carried.untilChecked('retention', [HELD], true);
  for (let i = 0; i < 2; i++) {
    await restart();
    expect(carried.untilChecked('retention', [], false)).toMatchObject([{ id: HELD.id, summary: 'held' }]);
  }
  expect(carried.untilChecked('retention', [], true)).toEqual([]);
  await restart();
  expect(carried.untilChecked('retention', [], false)).toEqual([]);
});

it('keeps it no longer than its remedy says', async () => {
  carried.untilChecked('retention', [HELD], true);
  await restart();
  const [{ remedy }] = carried.untilChecked('retention', [], false);
  vi.advanceTimersByTime(remedy[0].untilMs - Date.now());
  expect(carried.untilChecked('retention', [], false)).toEqual([]);
});

it('shows an alarm once if its source has found it again', async () => {
  carried.untilChecked('retention', [HELD], true);
  await restart();
  expect(carried.untilChecked('retention', [HELD], false)).toEqual([HELD]);
});

it('stores each alarm with the `warning` that the previous release requires', async () => {
  carried.untilChecked('retention', [HELD], true);
  await restart();
  const stored = JSON.parse(readFileSync(join(directory, 'alarms.json'), 'utf8'));
  expect(stored).toMatchObject({ retention: [{ id: HELD.id, warning: 'held' }] });
});

it('keeps the other alarms of a file in which another release stored an unknown ID', async () => {
  const stored = { retention: [{ ...HELD, id: 'of-another-release' }, HELD] };
  writeFileSync(join(directory, 'alarms.json'), JSON.stringify(stored));
  await restart();
  expect(carried.earlierOf('retention')).toEqual([HELD]);
});

it('writes nothing on a healthy broker, and starts with a damaged file', async () => {
  carried.untilChecked('retention', [], true);
  await restart();
  expect(readdirSync(directory)).toEqual([]);
  writeFileSync(join(directory, 'alarms.json'), '{"retention":[null]}');
  await restart();
  expect(carried.untilChecked('retention', [], false)).toEqual([]);
  expect(log).toHaveBeenCalledOnce();
});

it.each([
  ['an hour has passed', () => vi.advanceTimersByTime(3_600_000)],
  ['the member is removed', (peers) => peers.pop()],
])('keeps a rejected change of membership through a restart, until %s', async (_, end) => {
  const peers = [{ origin: 'b' }];
  const cluster = { origin: 'a', peers: () => peers, removedWriters: new Map() };
  const rejectedChange = { broker: 'b', why: 'has no approval', at: Date.now() };
  const before = incidentAlarms({ carried, cluster: { ...cluster, rejectedChange } });
  expect(before).toHaveLength(1);
  await restart();
  expect(incidentAlarms({ carried, cluster })).toEqual(before);
  end(peers);
  expect(incidentAlarms({ carried, cluster })).toEqual([]);
});
