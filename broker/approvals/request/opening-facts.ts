/**
 * Stores the unsigned facts about the request that opened an approval. They share the row's `quorum` JSON, which
 * 0.2.0 brokers replicate unchanged. A new column would make the replicas of a mixed cluster diverge.
 */

import { hash } from 'node:crypto';
import type { Quorum } from '../../../policy/quorum.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { ApprovalContent } from './approval-request.ts';
import type { ApprovalRequirement } from './approval-requirement.ts';
import type { ClaimSet } from './verified-claims.ts';

export type OpeningFacts = { readonly claimSets: readonly ClaimSet[]; readonly digest?: string };

export function openingFactsOf(
  { claimSets = [], digest }: ApprovalRequirement,
  approved: ApprovalContent,
): OpeningFacts | undefined {
  if (approved.kind === 'not-shown' && digest !== undefined) return { claimSets, digest };
  return claimSets.length === 0 ? undefined : { claimSets };
}

export function encodeQuorumColumn(quorum: Quorum, facts: OpeningFacts | undefined): string {
  return JSON.stringify({ ...quorum, facts });
}

export function decodeQuorumColumn(column: string): { quorum: Quorum; facts: OpeningFacts | undefined } {
  const { facts, ...quorum } = JSON.parse(column) as Quorum & { facts?: OpeningFacts };
  return { quorum, facts };
}

/** Returns the hex SHA-256 of facts. An audit entry without space for the facts holds this digest already. */
export function factsDigest(facts: OpeningFacts | string | undefined): string | undefined {
  return typeof facts === 'object' ? hash('sha256', canonicalize(facts)) : facts;
}
