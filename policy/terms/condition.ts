/** The term for `when`. */

import { LazyExpression } from './expressions.ts';
import type { Term } from './term.ts';

export const CONDITION: Term<'when', 'when'> = {
  load: ({ when }) => ({ when }),
  references: () => [],
  stage: 'expression',
  allow({ when }) {
    if (when === undefined) return undefined;
    const condition = new LazyExpression(when, 'condition');
    return {
      gaps(context) {
        const result = condition.evaluate(context);
        if (!result.ok) return [`condition failed: ${result.message}`];
        return result.value === true ? [] : ['condition is false'];
      },
      mayChangeWithTime: () => condition.usesNow,
    };
  },
  deny({ when }) {
    if (when === undefined) return undefined;
    const condition = new LazyExpression(when, 'condition');
    return {
      matches(context) {
        const result = condition.evaluate(context);
        return !result.ok || result.value !== false;
      },
      failure(context) {
        const result = condition.evaluate(context);
        return result.ok ? undefined : `condition failed: ${result.message}`;
      },
      escapes: () => ['condition is false'],
    };
  },
  readsClock: ({ when }) => when !== undefined,
  authority: ({ when }) => ({ when: when ?? null }),
  describe: ({ when }) => [when && `when ${when}`],
};
