/** Decides whom a limit that is used up stops. */

import type { Limit } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { partsOfSubject } from '../rule/counter-subject.ts';
import { limitName, periodText } from '../rule/describe-limit.ts';
import type { Pattern } from '../rule/pattern.ts';
import { matchesId } from './frozen.ts';

/** A counter that refuses requests now, as the broker reports it. */
export interface UsedUpLimit {
  /** The limit's name, or the id of its rule. */
  readonly limit: string;
  /** What `by` selects. Empty if the counter refuses every request under the limit. */
  readonly subject: string;
  readonly by: string;
  readonly unit: string;
  readonly per: string;
  readonly max: number;
  /** When it admits a request again, in RFC 3339. Empty if it never does. */
  readonly resetsAt: string;
  /** `used up`, or another state, with its cause after a colon. */
  readonly state: string;
}

/**
 * Returns the counters that refuse all requests of a workload or wildcard under a rule, and those that refuse some.
 * @param usedUp the counters of one key
 */
export function limitStops(usedUp: readonly UsedUpLimit[], rule: LoadedRule, pattern: Pattern) {
  const limits = rule.dynamic?.limits ?? [];
  const own = usedUp.filter((counter) => limits.some((limit) => isCounterOf(limit, counter)));
  const { all = [], some = [] } = Object.groupBy(own, (counter) => reachOf(counter, rule, pattern));
  return { all, some };
}

/** A proposed policy may have raised `max`. */
function isCounterOf(limit: Limit, counter: UsedUpLimit): boolean {
  if (limitName(limit) !== counter.limit || periodText(limit) !== counter.per) return false;
  return limit.by === counter.by && limit.unit === counter.unit && limit.max <= counter.max;
}

function reachOf(counter: UsedUpLimit, rule: LoadedRule, pattern: Pattern): 'all' | 'some' | 'none' {
  const { by, subject } = counter;
  if (subject === '' || by === 'key') return 'all';
  if (by === 'trust-domain') return pattern.segments[0] === subject ? 'all' : 'none';
  const subjects = rule.dynamic?.identity?.subjects;
  if (by === 'subject' && subjects !== undefined) {
    return subjects.some((one) => matchesId(one, subject)) ? 'some' : 'none';
  }
  if (!matchesId(pattern, partsOfSubject(counter, subject).workload || subject)) return 'none';
  return pattern.exact ? 'all' : 'some';
}
