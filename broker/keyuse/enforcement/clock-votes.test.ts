/** Tests how members judge each other's clocks, over heartbeats that the test delivers. */

import { beforeEach, describe, expect, it } from 'vitest';
import { MemoryCluster, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { pruningTime } from '../../common/schedule-clock.ts';
import { BrokerClock } from './clock.ts';
import { ClockVotes } from './clock-votes.ts';

const START = Date.parse('2027-03-01T12:00Z');
const HOUR = 3_600_000;
const DAY = 24 * HOUR;

let time: number;
let hosts: Host[];
let a: Host;
let b: Host;
let c: Host;

class Host {
  errorMs = 0;
  /** How long its monotonic clock has stood still. */
  suspendedMs = 0;
  isUp = true;
  /** How many heartbeats late it hears the others. The database claims that they are new. */
  lag = 0;
  declines = false;
  clock: BrokerClock;
  readonly sent: { sentAt: number; reports: object }[] = [];
  poll: () => void;
  #report: () => unknown;

  start(errorMs = 0): void {
    const record = this.clock?.record();
    this.errorMs = errorMs;
    this.clock = new BrokerClock({
      record,
      wallMs: () => time + this.errorMs,
      monotonicMs: () => time - START - this.suspendedMs,
      synchronisation: () => 'unknown',
      onEvent: () => undefined,
    });
    const peers = () =>
      hosts.flatMap((host, origin) => {
        const heartbeat = host.sent.at(-1 - this.lag);
        return host === this ? [] : { origin, isLive: host.isUp && !!heartbeat, silentMs: 0, ...heartbeat };
      });
    const cluster = {
      peers,
      watch: (listener) => {
        this.poll = listener;
      },
      report: (_name, value) => {
        this.#report = value;
      },
      declineLeadership: (declines) => {
        this.declines = declines;
      },
    };
    new ClockVotes(cluster, this.clock);
  }

  beat(): void {
    this.sent.push({ sentAt: time + this.errorMs, reports: { clock: this.#report() } });
  }
}

function pass(seconds: number, check?: () => void): void {
  for (let second = 0; second < seconds; second++) {
    time += 1000;
    const up = hosts.filter(({ isUp }) => isUp);
    for (const host of up) host.beat();
    for (const host of up) host.poll();
    check?.();
  }
}

function found(members: number): void {
  time = START;
  hosts = Array.from({ length: members }, () => new Host());
  [a, b, c] = hosts;
  for (const host of hosts) host.start();
  pass(200);
}

function expectOutvoted({ clock, declines }: Host): void {
  expect(clock.datingFailure()).toMatchObject({ reason: 'BUSY', metadata: { clock: 'outvoted' } });
  expect([clock.uncertaintyMs(), clock.earliestNow(), pruningTime(clock)]).toEqual([Infinity, -Infinity, 0]);
  expect(warningsOf(clock.alarms())).toEqual([expect.stringContaining('correct the system time')]);
  expect(declines).toBe(true);
}

function expectHealthy({ clock, declines }: Host): void {
  expect([clock.now(), clock.earliestNow(), warningsOf(clock.alarms()), declines]).toEqual([
    time,
    time,
    [],
    false,
  ]);
}

beforeEach(() => found(3));

describe('among peers', () => {
  describe.each([63_000, -63_000, 9 * HOUR, -9 * HOUR, 400 * DAY, -400 * DAY])(
    'a clock that is wrong by %i ms',
    (errorMs) => {
      it.each(['step', 'restart'])('is outvoted from the start until a %s corrects it', (correction) => {
        c.start(errorMs);
        expectOutvoted(c);
        pass(40, () => expectOutvoted(c));
        expect(c.clock.outvotedByMs()).toBe(errorMs);
        expectHealthy(a);
        if (correction === 'restart') c.start();
        c.errorMs = 0;
        pass(3);
        expectHealthy(c);
      });

      it('is not adopted by a running member', () => {
        c.errorMs = errorMs;
        pass(120);
        expectOutvoted(c);
        expect(c.clock.now()).toBe(time);
        c.errorMs = 0;
        pass(1);
        expectHealthy(c);
      });
    },
  );

  it('one late heartbeat of each, as after a pause, outvotes nobody', () => {
    c.lag = 120;
    for (const _ of [1, 2, 3]) c.poll();
    expectHealthy(c);
  });

  it.each([9 * HOUR, -9 * HOUR, 400 * DAY])('a step of all clocks by %i ms stays in doubt', (errorMs) => {
    for (const host of [c, b, a]) {
      host.errorMs = errorMs;
      pass(5);
    }
    pass(120);
    expect(c.clock.uncertaintyMs()).toBe(Math.abs(errorMs));
  });
});

it('a delayed or replayed stream of heartbeats outvotes nobody', () => {
  c.lag = 120;
  pass(200, () => expectHealthy(c));
});

it('a heartbeat without a clock report proves nothing, and outvotes no running member', () => {
  for (const host of [a, b]) host.beat = () => host.sent.push({ sentAt: time - HOUR, reports: {} });
  pass(60, () => expectHealthy(c));
});

it('replayed heartbeats hold a start back for 30 seconds at most', () => {
  c.lag = 120;
  c.start();
  pass(30);
  expectHealthy(c);
});

it('a pause just after a start with a wrong clock does not end the suspicion', () => {
  c.start(HOUR);
  time += DAY;
  pass(5, () => expectOutvoted(c));
});

it('a suspended majority does not outvote the member that kept running, and follows it', () => {
  time += HOUR;
  a.suspendedMs = HOUR;
  b.suspendedMs = HOUR;
  pass(10, () => expectHealthy(c));
  expectHealthy(a);
});

it('members do not vote for a system time that they reject themselves', () => {
  a.errorMs = -HOUR;
  b.errorMs = -HOUR;
  pass(10, () => expectHealthy(c));
  a.start();
  pass(10);
  expectOutvoted(b);
});

it('a verdict outlasts the majority and a restart, until an operator accepts the clock', () => {
  c.start(HOUR);
  pass(5);
  c.clock.accept();
  expectOutvoted(c);
  a.isUp = false;
  b.isUp = false;
  pass(60);
  c.start(HOUR);
  expectOutvoted(c);
  c.errorMs = 0;
  pass(60, () => expectOutvoted(c));
  c.clock.accept();
  pass(1);
  expectHealthy(c);
});

it('a correction keeps the unseen time that the majority has too', () => {
  time += 30 * DAY;
  for (const host of hosts) host.suspendedMs = 30 * DAY;
  for (const host of hosts) host.start(host === c ? HOUR : 0);
  pass(5);
  c.errorMs = 0;
  pass(5);
  expect([c.clock.now(), c.clock.unseenMs()]).toEqual([time, 30 * DAY]);
});

it.each([
  ['the difference is under a minute', [59_000, 0, 0]],
  ['there are two members', [HOUR, 0]],
  ['the others disagree', [HOUR, 0, -HOUR]],
  ['only half of all members agree', [HOUR, 0, 0, undefined]],
])('nobody is outvoted if %s', (_when, errors) => {
  found(errors.length);
  for (const [i, host] of hosts.entries()) host.isUp = errors[i] !== undefined;
  for (const [i, host] of hosts.entries()) {
    host.start(errors[i]);
    host.beat();
  }
  pass(10);
  expect(hosts.flatMap(({ clock }) => clock.datingFailure() ?? [])).toEqual([]);
});

it('the next member leads while the first is outvoted', async () => {
  await using all = new MemoryCluster();
  const [first, second, third] = await all.startAll();
  using _second = new ClockVotes(second.cluster, new BrokerClock({ onEvent: () => undefined }));
  using _third = new ClockVotes(third.cluster, new BrokerClock({ onEvent: () => undefined }));
  let errorMs = HOUR;
  const clock = new BrokerClock({ wallMs: () => Date.now() + errorMs, onEvent: () => undefined });
  using _votes = new ClockVotes(first.cluster, clock);
  expect(first.cluster.isLeader).toBe(false);
  await once(second, () => second.cluster.isLeader);
  errorMs = 0;
  await once(second, () => !second.cluster.isLeader);
  expect([first.cluster.isLeader, clock.offsetMs()]).toEqual([true, 0]);
});
