// @module-tag slow
// @module-tag starts-first

/**
 * Runs real brokers and PostgreSQL under load and random faults. history.ts has the invariants, and
 * docs/contributing/fault-tests.md explains longer runs.
 */

import { randomInt } from 'node:crypto';
import { expect, test } from 'vitest';
import { SEED } from '../../fakes/runner/seed.ts';
import { runRound } from './round.ts';

const MINUTE = 60_000;
const LONGEST_ROUND_MINUTES = 5;
/**
 * Rounds with one standby also fail the database over and restore it from a dump. Rounds with a quorum of two replace
 * members, and promote a lagging standby after a broker that alone knew of its spending fails with the primary.
 */
const STANDBYS = ['synchronous', 'asynchronous', 'quorum'] as const;

function whole(name: string): number | undefined {
  const text = process.env[name];
  if (text !== undefined && !/^[1-9]\d*$/.test(text))
    throw new Error(`${name} is a whole number above 0, not \`${text}\``);
  return text === undefined ? undefined : Number(text);
}

const asked = whole('CLUSTER_MINUTES');
const minutes = Math.max(STANDBYS.length, asked ?? 0);
// The default run is deterministic. Setting a duration picks a random seed, to find new failures.
const seed = whole('CLUSTER_SEED') ?? (asked === undefined ? SEED : randomInt(1, 2 ** 31));
const count = STANDBYS.length * Math.ceil(minutes / LONGEST_ROUND_MINUTES / STANDBYS.length);
const lengthMs = (minutes * MINUTE) / count;
const rounds = Array.from({ length: count }, (_, i) => ({
  seed: seed + i,
  lengthMs,
  standby: STANDBYS[i % STANDBYS.length]!,
}));
process.stdout.write(`to repeat: CLUSTER_MINUTES=${minutes} CLUSTER_SEED=${seed}\n`);

test.for(rounds)(
  'a cluster under random faults never exceeds a limit or reuses an approval, and recovers (seed $seed, $standby standby)',
  { timeout: 5 * lengthMs + 15 * MINUTE },
  async (round) => {
    expect(await runRound({ ...round, say: (text) => process.stdout.write(`${text}\n`) })).toEqual([]);
  },
);
