/** Derives a deterministic fault schedule from a seed. */

import { hash } from 'node:crypto';

const OF_BROKERS = ['kill', 'skew', 'cut', 'black hole'] as const;
const SKEW_MS = 90_000;
/** The intervals between broker faults and between database faults. */
const BROKERS_MS = 7000;
const DATABASE_MS = 25_000;

interface Timed {
  /** The earliest start. A fault also waits for the previous one in its list. */
  readonly atMs: number;
  /** The broker's downtime, the backup's age or the standby's downtime. */
  readonly forMs: number;
}

export interface BrokerFault extends Timed {
  /** `skew` restarts the broker with a skewed clock, and then with one that is nearly right. */
  readonly what: (typeof OF_BROKERS)[number];
  /** The indexes of one or two brokers. */
  readonly brokers: readonly number[];
  readonly skewMs: number;
}

export interface DatabaseFault extends Timed {
  readonly what: 'fail-over' | 'restore';
}

export interface ZoneFault {
  /**
   * `replacement` adds a member and removes a running one. The others lose a zone, whose broker returns after a `crash`
   * or a `partition`, and is given up after a `loss`.
   */
  readonly what: 'replacement' | 'crash' | 'partition' | 'loss';
  /** The broker's index among the members at that time. */
  readonly place: number;
}

/** Returns a seeded generator of integers in [0, below). */
export function dice(seed: string): (below: number) => number {
  let rolls = 0;
  return (below) => hash('sha256', `${seed} ${rolls++}`, 'buffer').readUInt32BE() % below;
}

/** The two lists run side by side, so that the database fails while brokers are away. There is one standby, and so one fail-over. */
export function schedule(seed: number, lengthMs: number, brokerCount: number) {
  const roll = dice(`faults ${seed}`);
  let left: BrokerFault['what'][] = [];
  const brokers = Array.from({ length: Math.floor(lengthMs / BROKERS_MS) }, (_, i): BrokerFault => {
    // Use every fault once before repeating any.
    if (left.length === 0) left = [...OF_BROKERS];
    const [what] = left.splice(roll(left.length), 1);
    const first = roll(brokerCount);
    return {
      what: what!,
      brokers: roll(3) === 0 ? [first, (first + 1) % brokerCount] : [first],
      atMs: i * BROKERS_MS + 1000 + roll(BROKERS_MS / 2),
      forMs: 200 + roll(3000),
      skewMs: roll(2) === 0 ? SKEW_MS : -SKEW_MS,
    };
  });
  const count = Math.max(2, Math.floor(lengthMs / DATABASE_MS));
  const failOver = roll(count);
  const database = Array.from(
    { length: count },
    (_, i): DatabaseFault => ({
      what: i === failOver ? 'fail-over' : 'restore',
      atMs: Math.floor(((i + 0.1) * lengthMs) / count) + roll(Math.floor(lengthMs / count / 2)),
      forMs: 1000 + roll(3000),
    }),
  );
  return { brokers, database };
}

/** These take the place of the database faults, one after the other. A `loss` is last, because it exhausts the budgets. */
export function zoneSchedule(seed: number, brokerCount: number): ZoneFault[] {
  const roll = dice(`zones ${seed}`);
  const recoverable: ZoneFault['what'][] = [seed % 2 === 0 ? 'crash' : 'partition'];
  recoverable.splice(roll(2), 0, 'replacement');
  return [...recoverable, 'loss' as const].map((what) => ({ what, place: roll(brokerCount) }));
}
