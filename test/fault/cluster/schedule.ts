/** Which faults come when: all of it follows from a seed. */

import { hash } from 'node:crypto';

const OF_BROKERS = ['kill', 'skew', 'cut', 'black hole'] as const;
const SKEW_MS = 90_000;
/** Between two faults of brokers, and of the database. */
const BROKERS_MS = 7000;
const DATABASE_MS = 25_000;

interface Timed {
  /** Not before, and not before the one before it on its list is over. */
  readonly atMs: number;
  /** How long a broker is away; how old the backup is, or for how long the standby has been stopped. */
  readonly forMs: number;
}

export interface BrokerFault extends Timed {
  /** `skew`: it is killed, and comes back with another clock. */
  readonly what: (typeof OF_BROKERS)[number];
  /** Their places: one, or two at once. */
  readonly brokers: readonly number[];
  readonly skewMs: number;
}

export interface DatabaseFault extends Timed {
  readonly what: 'fail-over' | 'restore';
}

/** Whole numbers below the one that is given, the same ones for the same seed. */
export function dice(seed: string): (below: number) => number {
  let rolls = 0;
  return (below) => hash('sha256', `${seed} ${rolls++}`, 'buffer').readUInt32BE() % below;
}

/** The two lists run side by side, so that the database fails while brokers are away. There is one standby, and so one fail-over. */
export function schedule(seed: number, lengthMs: number, brokerCount: number) {
  const roll = dice(`faults ${seed}`);
  let left: BrokerFault['what'][] = [];
  const brokers = Array.from({ length: Math.floor(lengthMs / BROKERS_MS) }, (_, i): BrokerFault => {
    // Each of them once before any comes again.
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
