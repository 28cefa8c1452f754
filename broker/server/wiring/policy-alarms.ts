/** Collects the alarms about the policy, budgets and approvals. */

import { formatSourceIssue } from '../../../policy/source/source-issue.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { lastmile } from '../../common/command-hint.ts';
import { messageOf } from '../../common/unknown.ts';
import { perTokenKeysIn } from '../../keys/public-keys.ts';
import { issuerKeyWarnings, issuerWarnings } from '../policy/issuer-validity.ts';
import { lowBudgetWarnings } from '../status/low-budgets.ts';
import { quorumWarnings } from '../status/quorums.ts';
import { wrongHolderWarnings } from '../status/wrong-holders.ts';
import type { BrokerComponents } from './parts.ts';

const SHOWN_RULES = 8;

export function policyAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const { config, catalog, policy, clusterPolicy, approvals, enforcement } = parts;
  const found: (Alarm | string)[] = [];
  if (policy.refusal !== '')
    found.push(
      `the policy file was not applied: the ${clusterPolicy === undefined ? 'previous' : "cluster's"} policy is active (see policyRefusal)`,
    );
  found.push(...wrongHolderWarnings(parts.requests));
  const { stopped } = approvals;
  if (stopped !== undefined)
    found.push(
      `approvals are stopped: ${stopped}; investigate, then run ${lastmile`approvals accept-state --reason '…'`}`,
    );
  found.push(...quorumWarnings(policy.current, (approver) => parts.freezes.isApproverFrozen(approver)));
  const several = perTokenKeysIn(catalog);
  for (const issue of policy.tolerated)
    found.push(`in the active policy, which an older version accepted: ${formatSourceIssue(issue)}`);
  for (const profile of policy.current.certificateProfiles) {
    const ofIssuer = [
      ...issuerWarnings(profile, enforcement.clock.now()),
      ...issuerKeyWarnings(profile, several),
    ];
    found.push(...ofIssuer.map((warning) => `${config.policy}: ${warning}`));
  }
  for (const { rule, until } of policy.current.observing) {
    const end = new Date(until).toISOString();
    found.push(
      enforcement.clock.now() < until
        ? `the rule ${rule} only observes, until ${end}: it refuses nothing`
        : `the rule ${rule} was to observe until ${end} and is now enforced: update the policy to match`,
    );
  }

  return found;
}

export async function ruleAlarms(parts: BrokerComponents): Promise<(Alarm | string)[]> {
  const found: (Alarm | string)[] = [];
  found.push(...(await parts.policy.recoveryWarnings()), ...(await policyWarnings(parts)));
  return found;
}

export async function budgetAlarms(parts: BrokerComponents): Promise<(Alarm | string)[]> {
  const found: (Alarm | string)[] = [];
  found.push(...(await lowBudgetWarnings(parts.budgets)));
  return found;
}

async function policyWarnings(parts: BrokerComponents): Promise<readonly string[]> {
  const { policy, config } = parts;
  let idle: readonly string[];
  try {
    idle = await policy.ruleWarnings();
  } catch (error) {
    return [`policy: cannot check whether the keys that it names exist: ${messageOf(error)}`];
  }
  if (idle.length === 0) return [];
  const rest = idle.length - SHOWN_RULES;
  const shown = `${idle.slice(0, SHOWN_RULES).join('; ')}${rest <= 0 ? '' : ` and ${rest} more`}`;
  return [`policy: ${shown}; ${lastmile`policy check --online ${config.policy}`} says where`];
}
