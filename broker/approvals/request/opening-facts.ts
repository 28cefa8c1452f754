/** Collects the unsigned facts about the request that opens an approval, and computes their digest. */

import { hash } from 'node:crypto';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { OpeningFacts } from '../../state/tables/approval-rows.ts';
import { type ApprovalContent, hasAttachment } from './approval-request.ts';
import type { ApprovalRequirement } from './approval-requirement.ts';

/** @param substance from `substanceOf` */
export function openingFactsOf(
  { claimSets = [], digest }: ApprovalRequirement,
  approved: ApprovalContent,
  substance: readonly string[],
): OpeningFacts | undefined {
  if (approved.kind === 'not-shown' && digest !== undefined) return { claimSets, digest };
  if (hasAttachment(approved) && substance.length > 0) return { claimSets, substance };
  return claimSets.length === 0 ? undefined : { claimSets };
}

/** Returns the hex SHA-256 of facts. An audit entry without space for the facts holds this digest already. */
export function factsDigest(facts: OpeningFacts | string | undefined): string | undefined {
  return typeof facts === 'object' ? hash('sha256', canonicalize(facts)) : facts;
}
