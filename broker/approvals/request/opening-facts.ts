/** Collects the unsigned facts about the request that opens an approval, and computes their digest. */

import { hash } from 'node:crypto';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { OpeningFacts } from '../../state/tables/approval-rows.ts';
import { POLICY_ACTIVATE } from '../governed-change.ts';
import type { ApprovalContent } from './approval-request.ts';
import type { ApprovalRequirement } from './approval-requirement.ts';
import { factsInText } from './facts-for-approvers.ts';

export function openingFactsOf(
  { claimSets = [], digest, operation, attachment }: ApprovalRequirement,
  approved: ApprovalContent,
): OpeningFacts | undefined {
  if (approved.kind === 'not-shown' && digest !== undefined) return { claimSets, digest };
  if (operation === POLICY_ACTIVATE && attachment !== undefined) {
    const proposed = proposedIn(Buffer.from(attachment).toString());
    if (proposed !== undefined) return { claimSets, proposed };
  }
  return claimSets.length === 0 ? undefined : { claimSets };
}

/** Returns the hash of the policy that the text of a request proposes. */
export function proposedIn(text: string): string | undefined {
  const proposed = factsInText('policy', text)?.['after'];
  return typeof proposed === 'string' ? proposed : undefined;
}

/** Returns the hex SHA-256 of facts. An audit entry without space for the facts holds this digest already. */
export function factsDigest(facts: OpeningFacts | string | undefined): string | undefined {
  return typeof facts === 'object' ? hash('sha256', canonicalize(facts)) : facts;
}
