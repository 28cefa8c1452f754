/** Limits what a policy may give to the identities that `people_ca` in lastmile.yaml can name. */

import { parseSpiffeIdPattern, patternsOverlap } from '../rule/pattern.ts';
import type { PolicyDocument } from '../schema/schema.ts';
import { POLICY_CHOOSING_METHOD, roleMethodMatches } from '../schema/vocabulary.ts';
import type { Report } from '../source/report.ts';

/** The document's patterns must be valid. */
export function checkPeople({ roles, approvers }: PolicyDocument, prefix: string, report: Report): void {
  const people = parseSpiffeIdPattern(`${prefix}/**`);
  const isPerson = (text: string) => patternsOverlap(parseSpiffeIdPattern(text), people);
  for (const [i, { members, allow }] of roles.entries())
    if (members.some(isPerson) && allow.methods.some((one) => roleMethodMatches(one, POLICY_CHOOSING_METHOD)))
      report.refuseUnlessActive(
        ['roles', i, 'members', members.findIndex(isPerson)],
        0,
        `a role with ${POLICY_CHOOSING_METHOD} is as powerful as an administrator, so it cannot have members under ${prefix} (\`people_ca\`): list only the methods that they need`,
      );
  for (const [i, { spiffeId, alsoRequestsAs = [] }] of approvers.entries())
    if (
      spiffeId !== undefined &&
      isPerson(spiffeId) &&
      alsoRequestsAs.every((id) => id.startsWith(`${prefix}/`))
    )
      report.refuseUnlessActive(
        ['approvers', i, 'spiffeId'],
        0,
        'add this approver’s login ID to `alsoRequestsAs`, or they could approve their own requests',
      );
}
