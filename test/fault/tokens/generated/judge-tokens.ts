/** No healthy token or key is called slow, and no token is quarantined that gave only right answers. */

import { retestMs } from './judge-failures.ts';
import type { History, SeenAlarm } from './play.ts';
import { type Scenario, type Trouble, WRONG_ANSWERS } from './scenario.ts';
import { isAmong } from './troubles.ts';
import type { Verdicts } from './verdicts.ts';

/** Neither a workload's large inputs nor a device's own queue makes a token slow. */
const SLOWNESS = ['slow', 'stalling', 'creeping', 'hanging'] as const;

export function judgeTokens({ troubles, keys }: Scenario, history: History, verdicts: Verdicts): void {
  for (const [token, at] of history.quarantines) {
    verdicts.count('quarantines');
    if (troubles.some((one) => one.token === token && isAmong(WRONG_ANSWERS, one) && one.from <= at))
      continue;
    verdicts.broken('not-quarantined', `token ${token} was quarantined at ${at} ms`);
  }
  for (const alarm of history.alarms.filter(({ id }) => id.endsWith('-slow'))) {
    const recent = troubles.filter(
      (one) => isAmong(SLOWNESS, one) && one.from <= alarm.at && alarm.at <= one.until + retestMs(one),
    );
    const named = keys.map(({ name }) => name).filter((name) => alarm.summary.includes(name));
    if (!isTrue(alarm, named, recent)) verdicts.broken('not-slow', `at ${alarm.at} ms: ${alarm.summary}`);
  }
}

function isTrue({ id, about }: SeenAlarm, keys: readonly string[], recent: readonly Trouble[]): boolean {
  const causes = recent.filter(({ token }) => id === 'key-slow' || about.includes(token));
  if (causes.some(({ key }) => key === undefined)) return true;
  return id !== 'token-slow' && keys.every((name) => causes.some(({ key }) => key === name));
}
