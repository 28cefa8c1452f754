// @module-tag slow

/** Plays drawn troubles of tokens. See "Generated token troubles" in docs/contributing/fault-tests.md. */

import { expect, it } from 'vitest';
import { drawScenario } from './scenario.ts';
import { playSeeds, TIMEOUT_MS } from './seeds.ts';
import { EXCUSES, type Excuse } from './verdicts.ts';

const FIXED_SEEDS = 60;
/** These have shown faults: a hidden slow key, unreadable ciphertexts, a token lost to one key, a lost turn, no second attempt, a stale verdict, a release during a call, a lost estimate. */
const KNOWN_SEEDS = [69, 74, 84, 93, 113, 246617091, 695884217, 717224265, 717224437, 717224670];
/** The most that one excuse may cover, and the least that must be judged, as a share of the requests or bypasses. */
const MAX_EXCUSED_REQUESTS = 0.03;
/** One quarantine lasts for the rest of its seed. */
const MAX_EXCUSED_BY_QUARANTINE = 0.1;
const MAX_EXCUSED_BYPASSES = 0.2;
const MIN_JUDGED = 0.5;

it('serves what it can, releases only right results, blames no healthy token, and finds each bypass', {
  timeout: TIMEOUT_MS,
}, async () => {
  const { problems, countOf, isFullRun } = await playSeeds(drawScenario, FIXED_SEEDS, KNOWN_SEEDS);
  expect(problems).toEqual([]);
  // One seed may rightly consist of excuses.
  if (!isFullRun) return;
  const judged = countOf('requests with time and room');
  expect(judged).toBeGreaterThan(MIN_JUDGED * countOf('requests'));
  const limits: Partial<Record<Excuse, number>> = {
    'the token is quarantined': MAX_EXCUSED_BY_QUARANTINE * judged,
    'a bypass hides behind a failed request': MAX_EXCUSED_BYPASSES * countOf('bypasses'),
  };
  for (const excuse of Object.keys(EXCUSES) as Excuse[])
    expect(countOf(excuse), excuse).toBeLessThan(limits[excuse] ?? MAX_EXCUSED_REQUESTS * judged);
});
