/** Removes the time constraints from the current rules, to evaluate content that was signed at another time. */

import type { LoadedPolicy } from '../load/load.ts';
import { isOpenAtInstant, type Schedule } from '../rule/windows.ts';

const ALWAYS: Schedule = { windows: [], notBefore: undefined, notAfter: undefined };

/**
 * Keeps the rules that are valid at `now` (Unix milliseconds), and makes them always open and enforced. Drops deny
 * rules with windows, because they forbid a time and not the content.
 */
export function withoutSchedules(policy: LoadedPolicy, now: number): LoadedPolicy {
  const rules = policy.rules
    .filter(({ effect, dynamic }) => {
      const schedule = dynamic?.schedule ?? ALWAYS;
      return (
        isOpenAtInstant({ ...schedule, windows: [] }, now) &&
        (effect === 'allow' || schedule.windows.length === 0)
      );
    })
    .map((rule, index) => ({
      ...rule,
      index,
      dynamic: rule.dynamic && { ...rule.dynamic, schedule: ALWAYS, observeUntil: undefined },
    }));
  return { ...policy, rules };
}
