/** Collects the alarms about the policy, budgets and approvals. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { perTokenKeysIn } from '../../keys/public-keys.ts';
import { issuerAlarms, issuerKeyAlarms, mlDsaIssuerAlarms } from '../policy/issuer-validity.ts';
import { approvalAlarms } from '../status/approvals.ts';
import { lowBudgetAlarms } from '../status/low-budgets.ts';
import {
  idleRuleAlarms,
  observingAlarms,
  outdatedPolicyAlarms,
  overlapAlarms,
} from '../status/policy-rules.ts';
import { quorumAlarms } from '../status/quorums.ts';
import { wrongHolderAlarms } from '../status/wrong-holders.ts';
import type { BrokerComponents } from './parts.ts';

export function policyAlarms(parts: BrokerComponents): Alarm[] {
  const { policy, freezes } = parts;
  const now = parts.enforcement.clock.now();
  return [
    ...policy.refusalAlarms(),
    ...wrongHolderAlarms(parts.requests),
    ...approvalAlarms(parts.approvals, now),
    ...quorumAlarms(policy.current, (approver) => freezes.isApproverFrozen(approver)),
    ...outdatedPolicyAlarms(policy.tolerated),
    ...overlapAlarms(policy.overlaps.first),
    ...profileAlarms(parts, now),
    ...observingAlarms(policy.current, now),
  ];
}

export async function ruleAlarms({ policy, config }: BrokerComponents): Promise<Alarm[]> {
  return [...(await policy.recoveryAlarms()), ...(await idleRuleAlarms(policy, config.policy))];
}

export function budgetAlarms(parts: BrokerComponents): Promise<Alarm[]> {
  return lowBudgetAlarms(parts.budgets);
}

function profileAlarms({ config, catalog, policy }: BrokerComponents, now: number): Alarm[] {
  const several = perTokenKeysIn(catalog);
  return policy.current.certificateProfiles
    .flatMap((profile) => [
      ...issuerAlarms(profile, now),
      ...issuerKeyAlarms(profile, several),
      ...mlDsaIssuerAlarms(profile, catalog),
    ])
    .map((one) => ({ ...one, summary: `${config.policy}: ${one.summary}` }));
}
