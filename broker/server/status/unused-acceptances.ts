/** Reports the entries of `accepted_risks` that cover nothing, and would therefore hide the return of their risk. */

import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { ACCEPTED_RISKS, type AcceptedRisks, BROKER_RISKS, TOKEN_RISKS } from '../config/accepted-risks.ts';

/** A recent backup does not end the risk of `backup-old`: it may be the only one, taken before an upgrade. */
const ENDING_RISKS = BROKER_RISKS.filter((risk) => risk !== 'backup-old');

type BrokerRisk = (typeof ENDING_RISKS)[number];
type TokenRisk = (typeof TOKEN_RISKS)[number];

/**
 * The risks that this broker is known not to have: a flag, or the names of the tokens without the risk.
 * The lack of an alarm does not show that, because a token that is down, or a check that fails, raises none.
 */
export type AbsentRisks = Readonly<Record<BrokerRisk, boolean> & Record<TokenRisk, readonly string[]>>;

interface UnusedAcceptance {
  readonly risk: BrokerRisk | TokenRisk;
  readonly token?: string;
  readonly why: string;
}

const WHY_ABSENT: Readonly<Record<BrokerRisk | TokenRisk, string>> = {
  'log-not-witnessed': 'the log has witnesses',
  'shared-user': 'the processes are isolated',
  'token-without-usage-log': "the broker reads that token's usage log or counter",
  'token-not-hardware': 'that token is hardware',
  'pin-old': 'that token has a recent PIN, or needs none',
};

/** @param tokens the names of the configured tokens */
export function unusedAcceptanceAlarms(
  risks: AcceptedRisks,
  absent: AbsentRisks,
  tokens: readonly string[],
): Alarm[] {
  const unused: UnusedAcceptance[] = [];
  for (const risk of ENDING_RISKS) {
    if (risks[risk] !== undefined && absent[risk]) unused.push({ risk, why: WHY_ABSENT[risk] });
  }
  for (const risk of TOKEN_RISKS) {
    for (const token of Object.keys(risks[risk] ?? {})) {
      if (!tokens.includes(token)) unused.push({ risk, token, why: 'no token has that name' });
      else if (absent[risk].includes(token)) unused.push({ risk, token, why: WHY_ABSENT[risk] });
    }
  }
  return unused.map(unusedAlarm);
}

function unusedAlarm({ risk, token, why }: UnusedAcceptance): Alarm {
  const setting = `${ACCEPTED_RISKS}.${risk}`;
  const key = token === undefined ? setting : `${setting}.${token}`;
  return alarm('acceptance-unused', {
    about: [key],
    summary: `${key} covers nothing, because ${why}, and it would hide that risk if it arose`,
    remedy: [
      {
        page: 'docs/guides/accept-a-risk.md#clusters',
        note: 'give this broker a file of its own',
        when: 'a cluster member that has the risk shares this file',
      },
      { setting, note: token === undefined ? 'delete it' : `delete the entry \`${token}\`` },
      { command: lastmileLine`config reload` },
    ],
  });
}
