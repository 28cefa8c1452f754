/** Plays drawn troubles of tokens. See "Generated token troubles" in docs/contributing/fault-tests.md. */

import { randomInt } from 'node:crypto';
import { inspect } from 'node:util';
import { expect, it } from 'vitest';
import { SEED } from '../../../fakes/runner/seed.ts';
import { judge } from './judge.ts';
import { play } from './play.ts';
import { drawScenario } from './scenario.ts';
import { EXCUSES, type Excuse, Verdicts } from './verdicts.ts';

const FIXED_SEEDS = 60;
/** These have shown faults: a hidden slow key, unreadable ciphertexts, a token lost to one key, a lost turn, no second attempt, a stale verdict, a release during a call, a lost estimate. */
const KNOWN_SEEDS = [69, 74, 84, 93, 113, 246617091, 695884217, 717224265, 717224437, 717224670];
const MINUTES = Number(process.env['TROUBLES_MINUTES'] ?? 0);
const GIVEN = process.env['TROUBLES_SEED'];
const IS_REPLAY = GIVEN !== undefined && MINUTES === 0;
/** The most that one excuse may cover, and the least that must be judged, as a share of the requests or bypasses. */
const MAX_EXCUSED_REQUESTS = 0.03;
/** One quarantine lasts for the rest of its seed. */
const MAX_EXCUSED_BY_QUARANTINE = 0.1;
const MAX_EXCUSED_BYPASSES = 0.2;
const MIN_JUDGED = 0.5;

function* seeds(): Generator<number> {
  if (IS_REPLAY) yield Number(GIVEN);
  else if (MINUTES === 0) {
    yield* KNOWN_SEEDS;
    for (let i = 1; i <= FIXED_SEEDS - KNOWN_SEEDS.length; i++) yield (SEED - 1) * FIXED_SEEDS + i;
  } else {
    const end = Date.now() + MINUTES * 60_000;
    for (let seed = Number(GIVEN ?? randomInt(1e9)); Date.now() < end; seed++) yield seed;
  }
}

/** Adds the seed's counts to `total`, and returns a line for each rule that it breaks. */
async function problemsOf(seed: number, total: Verdicts): Promise<string[]> {
  const scenario = drawScenario(seed);
  if (IS_REPLAY) process.stdout.write(`${inspect(scenario, { depth: 3, breakLength: 200, compact: 1 })}\n`);
  const history = await play(scenario).catch((cause: unknown) => {
    throw new Error(`TROUBLES_SEED=${seed} cannot be played`, { cause });
  });
  const { violations, counts } = judge(scenario, history);
  for (const [what, count] of counts) total.count(what, count);
  return [...Map.groupBy(violations, ({ rule }) => rule)].map(
    ([rule, all]) => `TROUBLES_SEED=${seed} breaks "${rule}" ${all.length} times, first: ${all[0]!.text}`,
  );
}

it('serves what it can, releases only right results, blames no healthy token, and finds each bypass', {
  timeout: (MINUTES + 10) * 60_000,
}, async () => {
  const total = new Verdicts();
  const played: number[] = [];
  const problems: string[] = [];
  for (const seed of seeds()) {
    played.push(seed);
    problems.push(...(await problemsOf(seed, total)));
  }
  const countOf = (what: string): number => total.counts.get(what) ?? 0;
  const rows = [...new Set([...total.counts.keys(), ...Object.keys(EXCUSES)])].map((what) =>
    `${String(countOf(what)).padStart(9)} ${what} ${(EXCUSES as Record<string, string>)[what] ?? ''}`.trimEnd(),
  );
  process.stdout.write([`${played.length} seeds, the last of them ${played.at(-1)}`, ...rows, ''].join('\n'));
  expect(problems).toEqual([]);
  // One seed may rightly consist of excuses.
  if (played.length < FIXED_SEEDS) return;
  const judged = countOf('requests with time and room');
  expect(judged).toBeGreaterThan(MIN_JUDGED * countOf('requests'));
  const limits: Partial<Record<Excuse, number>> = {
    'the token is quarantined': MAX_EXCUSED_BY_QUARANTINE * judged,
    'a bypass hides behind a failed request': MAX_EXCUSED_BYPASSES * countOf('bypasses'),
  };
  for (const excuse of Object.keys(EXCUSES) as Excuse[])
    expect(countOf(excuse), excuse).toBeLessThan(limits[excuse] ?? MAX_EXCUSED_REQUESTS * judged);
});
