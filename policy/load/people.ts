/** Limits what a policy may give to the identities that `people_ca` in lastmile.yaml can name. */

import { parseSpiffeIdPattern, patternsOverlap } from '../rule/pattern.ts';
import { NONE } from '../schema/quorum-schema.ts';
import type { PolicyDocument } from '../schema/schema.ts';
import { POLICY_CHOOSING_METHOD, roleMethodMatches } from '../schema/vocabulary.ts';
import type { Report } from '../source/report.ts';

/** The document's patterns must be valid. */
export function checkPeople({ roles, approvers }: PolicyDocument, prefix: string, report: Report): void {
  const people = parseSpiffeIdPattern(`${prefix}/**`);
  const isPerson = (text: string) => patternsOverlap(parseSpiffeIdPattern(text), people);
  for (const [i, { id, members, allow }] of roles.entries()) {
    if (!allow.methods.some((one) => roleMethodMatches(one, POLICY_CHOOSING_METHOD))) continue;
    for (const member of members.filter(isPerson)) {
      report.refuseIfNew(
        ['person-chooses-policy', id, member],
        ['roles', i, 'members', members.indexOf(member)],
        `a role with ${POLICY_CHOOSING_METHOD} is as powerful as an administrator, so it cannot have members under ${prefix} (\`people_ca\`): list only the methods that they need`,
      );
    }
  }
  for (const [i, { id, spiffeId, alsoRequestsAs = [] }] of approvers.entries()) {
    if (spiffeId === undefined || spiffeId === NONE || !isPerson(spiffeId)) continue;
    if (alsoRequestsAs.some((other) => !other.startsWith(`${prefix}/`))) continue;
    report.refuseIfNew(
      ['approver-without-login', spiffeId, id],
      ['approvers', i, 'spiffeId'],
      'add this approver’s login ID to `alsoRequestsAs`, or they could approve their own requests',
    );
  }
}
