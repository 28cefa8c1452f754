/** Applies `accepted_risks` to the alarms. Nothing else marks an alarm as accepted. */

import type { Step } from '../../base/remedy.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { ACCEPTED_RISKS, type AcceptedRisks, BROKER_RISKS, TOKEN_RISKS } from '../config/accepted-risks.ts';

interface Acceptance {
  /** Undefined if the risk is not accepted. */
  readonly reason: string | undefined;
  readonly instruction: string;
}

/** Marks each accepted risk with its reason, and ends the remedy of every other risk with the step that accepts it. */
export function withAcceptedRisks(alarms: readonly Alarm[], risks: AcceptedRisks = {}): Alarm[] {
  return alarms.map((one) => {
    const acceptance = acceptanceOf(one, risks);
    if (acceptance === undefined) return one;
    if (acceptance.reason !== undefined) return { ...one, accepted: acceptance.reason };
    const step: Step = {
      setting: `${ACCEPTED_RISKS}.${one.id}`,
      note: `${acceptance.instruction} (docs/guides/accept-a-risk.md)`,
      when: 'you accept this risk',
    };
    return { ...one, remedy: [...one.remedy, step] };
  });
}

/** Returns undefined if the alarm cannot be accepted. */
function acceptanceOf({ id, about }: Alarm, risks: AcceptedRisks): Acceptance | undefined {
  const ofBroker = BROKER_RISKS.find((risk) => risk === id);
  if (ofBroker !== undefined) return { reason: risks[ofBroker], instruction: 'set it to your reason' };
  const ofToken = TOKEN_RISKS.find((risk) => risk === id);
  if (ofToken === undefined) return undefined;
  const [token, ...others] = about;
  if (token === undefined || others.length > 0) return undefined;
  // A token may be named `constructor`.
  const reasons = new Map(Object.entries(risks[ofToken] ?? {}));
  return { reason: reasons.get(token), instruction: `add \`${token}: REASON\`` };
}
