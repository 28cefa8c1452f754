/** Finds out whether a SPIFFE ID belongs to a role's member or an approver. */

import { parseSpiffeIdPattern, patternsOverlap } from '../../../../policy/rule/pattern.ts';
import { loadedPolicy } from '../../../evidence/shared/loaded-policy.ts';
import type { Instance } from './instance.ts';

/** Returns the roles that the ID already has, and whether anything names it without a wildcard. */
export function existingAccess(
  { config, policy }: Instance,
  spiffeId: string,
): { roles: string[]; isNamed: boolean } {
  const { policy: file, administrators, trustDomain } = config;
  const { loaded } = loadedPolicy(policy, { file, administrators, trustDomain, isInForce: true });
  const id = parseSpiffeIdPattern(spiffeId);
  const roles = loaded.roles.filter(({ members }) => members.some((one) => patternsOverlap(one, id)));
  const isMember = roles.some(({ members }) => members.some(({ text }) => text === spiffeId));
  const isApprover = loaded.approvers.some((one) => one.spiffeId === spiffeId);
  return { roles: roles.map((role) => role.id), isNamed: isMember || isApprover };
}
