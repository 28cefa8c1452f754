import { expect, it } from 'vitest';
import { SlowRun } from './slow-run.ts';

it.each([
  ['three slow calls in turn', [0, 400, 800], [], true],
  ['the calls that one pause has held up', [0, 1, 2, 3, 4, 5], [], false],
  ['two stalls', [0, 3000], [], false],
  ['stalls between usual calls', [0, 400, 800, 1200], [400], false],
])('judges whether %s are lasting', (_, ends, usual, isLasting) => {
  const run = new SlowRun();
  for (const at of ends) run.add(!usual.includes(at), at);
  expect(run.isLasting).toBe(isLasting);
});
