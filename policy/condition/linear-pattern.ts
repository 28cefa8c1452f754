/** Matches the regular expressions of conditions in linear time, within a step budget for each evaluation. */

import { RE2JS } from 're2js';

/** Maximum instructions in a compiled pattern. Repetitions such as `a{100}` are expanded. */
export const MAX_PATTERN_PROGRAM = 1000;
/** The budget per evaluation, in instructions times characters. Each step blocks the event loop for up to 40 ns. */
const MAX_PATTERN_STEPS = 4_000_000;

/** The budget left in the current evaluation. One counter is enough because evaluation is synchronous. */
let stepsLeft = 0;

export function beginPatternSteps(): void {
  stepsLeft = MAX_PATTERN_STEPS;
}

export class PatternStepsError extends Error {
  override readonly name = 'PatternStepsError';
}

/** An unanchored RE2 regular expression. It never backtracks. */
export class LinearPattern {
  readonly programSize: number;
  readonly #pattern: RE2JS;

  /** @throws RE2JSException */
  constructor(pattern: string) {
    this.#pattern = RE2JS.compile(pattern);
    this.programSize = this.#pattern.programSize();
  }

  /** @throws PatternStepsError */
  test(text: string): boolean {
    stepsLeft -= this.programSize * (text.length + 1);
    if (stepsLeft < 0)
      throw new PatternStepsError('matching the regular expressions would take too many steps');
    return this.#pattern.test(text);
  }
}
