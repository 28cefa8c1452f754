import { expect, it } from 'vitest';
import { lastmileLine } from './command-hint.ts';

it('repeats an option for each value of an array, and quotes each', () => {
  expect(lastmileLine`cluster go-on --without ${['a', 'b c']} --reason ${7}`).toBe(
    "lastmile cluster go-on --without a --without 'b c' --reason 7",
  );
});
