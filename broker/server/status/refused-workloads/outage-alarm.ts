/** Describes an outage in which most requests fail, and names the alarms that could explain it. */

import { type Alarm, alarm, type Suspect } from '../../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../../common/alarms/causes.ts';
import { versionName } from '../version-steps.ts';
import { MAX_ABOUT, named } from './alarm.ts';
import { type Outage, ROUND_MS } from './failing-requests.ts';

/** Each says only what the broker has seen. */
const SYMPTOMS: Readonly<Record<Outage['failing'], string>> = {
  overload:
    'they miss their deadlines or are refused as BUSY, and the same work takes much longer than before',
  starved: "the broker's process does not run for most of the time",
  tokens: 'no token performs their operations',
  audit: 'the broker cannot audit them',
  state: 'the broker cannot use its state',
  clock: 'the broker does not trust its clock',
  internal: 'they end with internal errors',
};

/** Tells it from the alarm about workloads that are locked out. */
const PLACE = 'requests';
/** The round of a repair can still be bad, and so can the next, in which the last waiting requests expire. */
const SETTLE_MS = 2.5 * ROUND_MS;

/** @param tokens the names of the tokens that could do the outage's operation */
export function outageAlarm(outage: Outage, tokens: readonly string[]): Alarm {
  const { workloads, failing, seenAt } = outage;
  const facts = {
    about: workloads.slice(0, MAX_ABOUT),
    summary: `most requests of the usual callers fail (${named(workloads)}): ${SYMPTOMS[failing]}`,
    remedy: [{ page: 'docs/runbooks/workloads-refused.md#most-requests-fail', note: 'find what fails them' }],
    place: PLACE,
  } as const;
  const followsAny = suspectsOf(outage, tokens);
  return { ...alarm('workloads-refused', facts), followsAny, seenAt, settleMs: SETTLE_MS };
}

/** The likeliest comes first. */
function suspectsOf({ failing, operation }: Outage, tokens: readonly string[]): Suspect[] {
  const ofKey = operation === undefined ? [] : [SUSPECTS.keyUnserved(versionName(operation.version))];
  const ofTokens = [...ofKey, ...tokens.map(SUSPECTS.tokenSick), ...tokens.map(SUSPECTS.tokenOut)];
  switch (failing) {
    case 'overload':
      return [SUSPECTS.auditStopped, ...ofTokens, SUSPECTS.database];
    case 'tokens':
      return [...ofTokens, { ids: ['no-token-serves'] }, ...tokens.map(SUSPECTS.replicaBroken)];
    case 'audit':
      return [SUSPECTS.auditStopped, { ids: ['sink-stops-key-use'] }];
    case 'state':
      return [SUSPECTS.database, SUSPECTS.fullDisk('state'), SUSPECTS.stateUnusable];
    case 'clock':
      return [SUSPECTS.clockWrong, { ids: ['clock-uncertain'] }];
    case 'internal':
      return [{ ids: ['token-quarantined', 'tokens-disagree'] }, SUSPECTS.noDescriptors];
    case 'starved':
      // A write to a slow disk can block the process too.
      return [SUSPECTS.auditStopped];
  }
}
