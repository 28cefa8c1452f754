import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import {
  BrokerClock,
  type BrokerClockOptions,
  type ClockEvent,
  type Synchronisation,
  timesyncdSynchronisation,
} from './clock.ts';

const START = Date.parse('2026-03-01T12:00:00.000Z');
const HOUR = 3_600_000;

/** A machine with two clocks. */
class Machine {
  wall = START;
  monotonic = 12_345.5;
  synchronisation: Synchronisation = 'unknown';
  readonly events: ClockEvent[] = [];
  readonly clock: BrokerClock;

  constructor(options: Partial<BrokerClockOptions> = {}) {
    this.clock = new BrokerClock({
      wallMs: () => this.wall,
      monotonicMs: () => this.monotonic,
      synchronisation: () => this.synchronisation,
      onEvent: (event) => this.events.push(event),
      ...options,
    });
  }

  pass(ms: number): void {
    this.wall += ms;
    this.monotonic += ms;
    this.clock.observe();
  }

  set(byMs: number): void {
    this.wall += byMs;
    this.clock.observe();
  }
}

describe('the broker’s clock', () => {
  it('reports the system time with no uncertainty if the system clock has not jumped', () => {
    const machine = new Machine();
    machine.pass(1234);
    expect(machine.clock.now()).toBe(START + 1234);
    expect(machine.clock.steadyNow()).toBe(START + 1234);
    expect(machine.clock.uncertaintyMs()).toBe(0);
    expect(machine.events).toEqual([]);
  });

  it.each([
    ['ahead', HOUR],
    ['back', -HOUR],
  ])(
    'does not follow a wall clock that has just been set %s, and reports the jump as uncertainty',
    (_, byMs) => {
      const machine = new Machine();
      machine.set(byMs);
      machine.pass(1000);
      expect(machine.clock.now()).toBe(START + 1000);
      expect(machine.clock.steadyNow()).toBe(START + 1000);
      expect(machine.clock.uncertaintyMs()).toBe(HOUR);
      expect(machine.events).toEqual([{ kind: 'jump', byMs }]);
      // The uncertainty does not decay with time alone.
      machine.pass(1000 * HOUR);
      expect(machine.clock.uncertaintyMs()).toBe(HOUR);
    },
  );

  it('adds wall clock jumps to its uncertainty, and clears it once wall and monotonic time agree for ten minutes', () => {
    const machine = new Machine();
    machine.set(HOUR);
    machine.set(-HOUR);
    expect(machine.clock.uncertaintyMs()).toBe(2 * HOUR);
    machine.pass(599_999);
    expect(machine.clock.uncertaintyMs()).toBe(2 * HOUR);
    machine.pass(1);
    expect(machine.clock.uncertaintyMs()).toBe(0);
    expect(machine.events.at(-1)).toEqual({ kind: 'doubt-over', because: 'agreement' });
  });

  it('restarts the ten-minute wait to clear its uncertainty if the wall clock jumps again', () => {
    const machine = new Machine();
    machine.set(HOUR);
    machine.set(-HOUR);
    machine.pass(400_000);
    machine.set(1000);
    machine.set(-1000);
    machine.pass(400_000);
    expect(machine.clock.uncertaintyMs()).toBe(2 * HOUR + 2000);
    machine.pass(200_000);
    expect(machine.clock.uncertaintyMs()).toBe(0);
  });

  it('reports a wall clock jump as uncertainty immediately, without waiting for the periodic check', () => {
    const machine = new Machine();
    machine.wall += 5000;
    expect(machine.clock.uncertaintyMs()).toBe(5000);
  });

  it('counts many small wall clock steps in one direction as uncertainty, but ignores jitter', () => {
    const machine = new Machine();
    for (let i = 0; i < 300; i++) machine.set(15);
    expect(machine.clock.uncertaintyMs()).toBeGreaterThan(4400);
    expect(machine.clock.now()).toBe(START);
    const still = new Machine();
    for (let i = 0; i < 300; i++) still.set(i % 2 === 0 ? 3 : -3);
    expect(still.clock.uncertaintyMs()).toBe(0);
  });

  it('treats a system suspend as a jump, because the monotonic clock stops', () => {
    const machine = new Machine();
    machine.wall += 8 * HOUR;
    expect(machine.clock.uncertaintyMs()).toBe(8 * HOUR);
  });

  it('adopts a changed wall clock time when an operator accepts it, without affecting its monotonic time', () => {
    for (const byMs of [HOUR, -HOUR]) {
      const machine = new Machine();
      machine.set(byMs);
      machine.clock.accept();
      expect(machine.clock.now()).toBe(START + byMs);
      expect(machine.clock.steadyNow()).toBe(START);
      expect(machine.clock.uncertaintyMs()).toBe(0);
      expect(machine.events.at(-1)).toEqual({ kind: 'doubt-over', because: 'operator' });
      machine.pass(1000);
      expect(machine.clock.uncertaintyMs()).toBe(0);
    }
  });

  it('reports uncertainty while the wall clock is behind the timestamp of the last audit entry', () => {
    const machine = new Machine({ lastEntryTimeMs: START + HOUR });
    expect(machine.events).toEqual([{ kind: 'behind-the-log', byMs: HOUR }]);
    expect(machine.clock.uncertaintyMs()).toBe(HOUR);
    expect(machine.clock.now()).toBe(START);
    expect(machine.clock.steadyNow()).toBe(START + HOUR);
    machine.pass(HOUR - 1);
    expect(machine.clock.uncertaintyMs()).toBe(HOUR);
    machine.pass(1);
    expect(machine.clock.uncertaintyMs()).toBe(0);
    expect(new Machine({ lastEntryTimeMs: START - 1 }).clock.uncertaintyMs()).toBe(0);
  });

  it('doubts a start before the time that it saw pass, although this start wrote the last entry', () => {
    const start = (unseenMs) =>
      new Machine({
        lastEntryTimeMs: START,
        record: { seenAt: START + HOUR, steadyAt: START, unseenMs, adoptedMs: 0, pendingMs: 0 },
      });
    expect(start(0).clock.uncertaintyMs()).toBe(HOUR);
    expect(start(HOUR).clock.uncertaintyMs()).toBe(0);
  });

  it('reports infinite uncertainty while the system clock is unsynchronised', () => {
    const machine = new Machine();
    machine.synchronisation = 'unsynchronised';
    machine.pass(10_000);
    expect(machine.clock.uncertaintyMs()).toBe(Number.POSITIVE_INFINITY);
    machine.synchronisation = 'synchronised';
    machine.pass(10_000);
    expect(machine.clock.uncertaintyMs()).toBe(0);
    expect(machine.events.map(({ kind }) => kind)).toEqual(['unsynchronised', 'synchronised']);
    const from = new Machine({ synchronisation: () => 'unsynchronised' });
    expect(from.clock.uncertaintyMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('its monotonic time follows elapsed time under arbitrary wall clock changes', async () => {
    const step = fc.record({
      passMs: fc.double({ min: 0, max: 100_000, noNaN: true }),
      setMs: fc.oneof(fc.constant(0), fc.integer({ min: -1e11, max: 1e11 })),
      accepts: fc.boolean(),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 50 }), (steps) => {
        const machine = new Machine();
        let passed = 0;
        for (const { passMs, setMs, accepts } of steps) {
          machine.set(setMs);
          expect(machine.clock.uncertaintyMs()).toBeGreaterThanOrEqual(
            Math.abs(machine.wall - machine.clock.now()) - 21,
          );
          if (accepts) machine.clock.accept();
          machine.pass(passMs);
          passed += passMs;
          expect(machine.clock.steadyNow()).toBeCloseTo(START + passed, 1);
        }
      }),
    );
  });

  it('throws if the wall clock returns NaN', () => {
    const machine = new Machine();
    machine.wall = Number.NaN;
    expect(() => machine.clock.uncertaintyMs()).toThrow(TypeError);
  });
});

describe('system time sources', () => {
  it("reads the synchronisation status from timesyncd's files", () => {
    const directory = mkdtempSync(join(tmpdir(), 'lastmile-timesync-'));
    try {
      expect(timesyncdSynchronisation(join(directory, 'timesync'))).toBe('unknown');
      mkdirSync(join(directory, 'timesync'));
      expect(timesyncdSynchronisation(join(directory, 'timesync'))).toBe('unsynchronised');
      writeFileSync(join(directory, 'timesync', 'synchronized'), '');
      expect(timesyncdSynchronisation(join(directory, 'timesync'))).toBe('synchronised');
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it('uses the real clocks by default, with no uncertainty', () => {
    const events: ClockEvent[] = [];
    const clock = new BrokerClock({
      onEvent: (event) => events.push(event),
      synchronisation: () => 'unknown',
    });
    const [before, now, after] = [Date.now(), clock.now(), Date.now()];
    expect(now).toBeGreaterThan(before - 50);
    expect(now).toBeLessThan(after + 50);
    expect(clock.uncertaintyMs()).toBe(0);
    expect(events).toEqual([]);
  });
});

it.each([
  [false, Number.POSITIVE_INFINITY],
  [true, 0],
])(
  'with isDevelopment %s, an unsynchronised clock has the uncertainty %d',
  (isDevelopment, uncertaintyMs) => {
    const clock = new BrokerClock({
      isDevelopment,
      wallMs: () => 0,
      monotonicMs: () => 0,
      synchronisation: () => 'unsynchronised',
      onEvent: () => undefined,
    });
    expect(clock.uncertaintyMs()).toBe(uncertaintyMs);
  },
);

describe('a process that is paused while it reads the clocks', () => {
  /** Starts a clock, observes it and accepts it. Time passes before each reading that `isPaused` selects. */
  function run(isPaused: (reading: number) => boolean) {
    let [readings, elapsed] = [0, 0];
    function read() {
      if (isPaused(readings++)) elapsed += 600;
      return elapsed;
    }
    const events: ClockEvent[] = [];
    const clock = new BrokerClock({
      wallMs: () => START + read(),
      monotonicMs: read,
      synchronisation: () => 'unknown',
      onEvent: (event) => events.push(event),
    });
    const doubts = [clock.uncertaintyMs()];
    clock.accept();
    doubts.push(clock.uncertaintyMs());
    return { readings, doubts, jumps: events.filter(({ kind }) => kind === 'jump') };
  }

  it('sees no jump, wherever the pause falls', () => {
    const { readings } = run(() => false);
    for (let paused = 0; paused < readings; paused++) {
      const result = run((reading) => reading === paused);
      expect(result, `reading ${paused}`).toMatchObject({ doubts: [0, 0], jumps: [] });
    }
  });

  it('stops retrying if the process is paused at every reading', () => {
    expect(run((reading) => reading < 1000).readings).toBeLessThan(100);
  });
});

describe('alarms', () => {
  it('a forward step ends at the stated time, and leaves an alarm that survives a restart', async () => {
    const machine = new Machine();
    machine.set(HOUR);
    machine.pass(20_000);
    await expectRemedy(
      'clock-stepped',
      () => machine.clock.alarms(),
      ({ remedy }) => {
        expect(remedy.at(-1).untilMs).toBe(machine.wall + 40_000);
        machine.pass(40_000);
      },
    );
    await expectAlarm('clock-uncertain', machine.clock.alarms());
    const { clock } = new Machine({ record: machine.clock.record(), wallMs: () => machine.wall });
    await expectAlarm('clock-unseen-time', clock.alarms());
    clock.accept();
    expect(clock.alarms()).toEqual([]);
  });

  it('promises no end to a backward step', async () => {
    const machine = new Machine();
    machine.set(-HOUR);
    const { remedy } = await expectAlarm('clock-stepped', machine.clock.alarms());
    expect(remedy.filter(({ untilMs }) => untilMs)).toEqual([]);
  });

  it('an unsynchronised clock recovers once it synchronises', async () => {
    const machine = new Machine();
    machine.synchronisation = 'unsynchronised';
    machine.pass(10_000);
    await expectRemedy(
      'clock-unsynchronised',
      () => machine.clock.alarms(),
      () => {
        machine.synchronisation = 'synchronised';
        machine.pass(10_000);
      },
    );
  });

  it('an outvoted clock recovers once it is corrected', async () => {
    const machine = new Machine();
    machine.clock.follow((wall) =>
      wall === START ? { kind: 'outvoted', aheadMs: HOUR } : { kind: 'confirmed', unseenMs: 0 },
    );
    machine.clock.compare();
    await expectRemedy(
      'clock-outvoted',
      () => machine.clock.alarms(),
      () => {
        machine.set(-HOUR);
        machine.clock.compare();
      },
    );
  });
});
