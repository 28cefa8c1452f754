/** Collects the checks' violations. */

import type { Limit } from './limits.ts';

/** Each kind of violation, with the number of the check that it breaks. See docs/contributing/fault-tests.md. */
export const CHECKS = {
  'data-destroyed': 1,
  'data-unreadable': 1,
  'spent-twice': 2,
  'restriction-lost': 3,
  'wrong-time': 3,
  'false-answer': 4,
  'false-count': 4,
  refused: 5,
  'budget-withheld': 5,
  'false-alarm': 5,
  'alarm-stays': 5,
  overdue: 5,
  'does-not-start': 5,
  'internal-error': 5,
  'undeclared-file': 5,
};

export interface Violation {
  readonly kind: keyof typeof CHECKS;
  readonly text: string;
}

export class Verdicts {
  readonly violations: Violation[] = [];
  /** One item for each time that a limit excused something. */
  readonly excuses: Limit[] = [];

  violation(kind: Violation['kind'], text: string): void {
    this.violations.push({ kind, text });
  }

  excuse(limit: Limit): void {
    this.excuses.push(limit);
  }

  violationUnless(limit: Limit | false | undefined, kind: Violation['kind'], text: string): void {
    if (limit) this.excuse(limit);
    else this.violation(kind, text);
  }
}
