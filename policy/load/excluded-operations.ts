/** Finds the operations that a deny rule lists, but that its condition leaves out without naming them. */

import { alternativesOf, fact } from '../condition/comparisons.ts';
import { hasValue } from '../condition/condition-overlap.ts';
import type { Operation } from '../operations.ts';
import type { LoadedRule } from './load-rule.ts';

const FIELD = 'request.operation';

/** `request.operation == "sign"` reads like `operations: [sign]`. A negated test names what it exempts, so it is no trap. */
export function excludedOperations({ effect, operations, dynamic }: LoadedRule): Operation[] {
  const when = dynamic?.when;
  if (effect !== 'deny' || !when?.includes('operation')) return [];
  const required = alternativesOf(when, true).map((comparisons) =>
    comparisons.filter(({ subject, result }) => subject === FIELD && result),
  );
  return operations.filter((operation) => {
    const asked = fact(FIELD, 'in', [operation]);
    return !required.some((tests) => hasValue(FIELD, [asked, ...tests], { left: 0 }));
  });
}
