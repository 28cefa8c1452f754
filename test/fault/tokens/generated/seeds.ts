/** Plays and judges the seeds that the environment selects. See "Generated token troubles" in docs/contributing/fault-tests.md. */

import { randomInt } from 'node:crypto';
import { inspect } from 'node:util';
import { SEED } from '../../../fakes/runner/seed.ts';
import { judge } from './judge.ts';
import { play } from './play.ts';
import type { Scenario } from './scenario.ts';
import { EXCUSES, Verdicts } from './verdicts.ts';

const MINUTES = Number(process.env['TROUBLES_MINUTES'] ?? 0);
const GIVEN = process.env['TROUBLES_SEED'];
const IS_REPLAY = GIVEN !== undefined && MINUTES === 0;

export const TIMEOUT_MS = (MINUTES + 10) * 60_000;

function* seeds(fixed: number, known: readonly number[]): Generator<number> {
  if (IS_REPLAY) yield Number(GIVEN);
  else if (MINUTES === 0) {
    yield* known;
    for (let i = 1; i <= fixed - known.length; i++) yield (SEED - 1) * fixed + i;
  } else {
    const end = Date.now() + MINUTES * 60_000;
    for (let seed = Number(GIVEN ?? randomInt(1e9)); Date.now() < end; seed++) yield seed;
  }
}

/** Adds the scenario's counts to `total`, and returns a line for each rule that it breaks. */
async function problemsOf(scenario: Scenario, total: Verdicts): Promise<string[]> {
  const { seed } = scenario;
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

/** By default, plays `fixed` seeds, of which `known` come first. Prints the counts. */
export async function playSeeds(draw: (seed: number) => Scenario, fixed: number, known: readonly number[]) {
  const total = new Verdicts();
  const played: number[] = [];
  const problems: string[] = [];
  for (const seed of seeds(fixed, known)) {
    played.push(seed);
    problems.push(...(await problemsOf(draw(seed), total)));
  }
  const rows = [...total.counts].map(([what, count]) =>
    `${String(count).padStart(9)} ${what} ${(EXCUSES as Record<string, string>)[what] ?? ''}`.trimEnd(),
  );
  process.stdout.write([`${played.length} seeds, the last of them ${played.at(-1)}`, ...rows, ''].join('\n'));
  const countOf = (what: string): number => total.counts.get(what) ?? 0;
  return { problems, countOf, isFullRun: played.length >= fixed };
}
