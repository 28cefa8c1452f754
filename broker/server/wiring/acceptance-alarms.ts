/** Finds out which standing risks this broker does not have, and reports the acceptances that name them. */

import { reportedCustody } from '../../../hsm-adapters/profiles/software-modules.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { type AbsentRisks, unusedAcceptanceAlarms } from '../status/unused-acceptances.ts';
import type { BrokerComponents } from './parts.ts';

export function acceptanceAlarms(parts: BrokerComponents): Alarm[] {
  const { configuration, users, tokens, reconciling, pinDates } = parts;
  const config = configuration.current;
  const hardware = tokens.all.filter((token) => reportedCustody(token) === 'hardware');
  const withoutOldPin = tokens.all.filter((token) =>
    ['young', 'exempt'].includes(pinDates.ageOf(token).state),
  );
  const absent: AbsentRisks = {
    'log-not-witnessed': config.witnesses !== undefined,
    'shared-user': users.isIsolated(tokens.users),
    'token-without-usage-log': reconciling.countedTokens(),
    'token-not-hardware': hardware.map(({ name }) => name),
    'pin-old': withoutOldPin.map(({ name }) => name),
  };
  const names = config.tokens.map(({ name }) => name);
  return unusedAcceptanceAlarms(config.acceptedRisks, absent, names);
}
