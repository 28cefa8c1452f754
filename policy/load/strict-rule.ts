/** Defines the rules whose terms no other rule may void. */

import { isForEmergencies } from '../terms/emergency.ts';
import type { LoadedRule } from './load-rule.ts';

type Rule = Pick<LoadedRule, 'effect' | 'dynamic'>;

/** True for an allow rule that is not for emergencies. A dry run counts, because it is enforced once it ends. */
export function isOrdinary({ effect, dynamic }: Rule): boolean {
  return effect === 'allow' && !isForEmergencies(dynamic);
}

/** True for an ordinary rule with a quorum, limit, guard or window. `not-before` and `not-after` are no window. */
export function isStrict(rule: Rule): boolean {
  const { dynamic } = rule;
  if (dynamic === undefined || !isOrdinary(rule)) return false;
  const { quorum, limits, guards, schedule } = dynamic;
  return quorum !== undefined || limits.length > 0 || guards.length > 0 || schedule.windows.length > 0;
}
