/** Today's rules without their calendar, for judging what was signed on another day. */

import type { LoadedPolicy } from '../load/load.ts';
import { isOpenAtInstant, type Schedule } from '../rule/windows.ts';

const ALWAYS: Schedule = { windows: [], notBefore: undefined, notAfter: undefined };

/**
 * Keeps the rules whose `not-before` and `not-after` enclose `now`, always open and never only observing. Deny rules with
 * windows go: they forbid a time, and the same would be signed an hour later.
 *
 * @param now milliseconds of the Unix epoch
 */
export function timeless(policy: LoadedPolicy, now: number): LoadedPolicy {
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
