/**
 * Checks that a request is exactly the one that was approved. It rebuilds the approval request from the actual request,
 * counts the votes under the active policy, and builds the record for the use's audit entry.
 */

import type { Quorum } from '../../policy/quorum.ts';
import type { AuditLog, EntryValue } from '../audit/entry/entry.ts';
import type { Failure } from '../common/errors/failure.ts';
import { useRecord } from './audit/used-approval.ts';
import type { OpenApproval, OpenApprovals } from './open-approvals.ts';
import {
  approvalRequiredFailure,
  JUST_CLOSED,
  quorumNotMetFailure,
  RULE_CHANGED_MESSAGE,
  tooFewApproversFailure,
} from './refusals.ts';
import { type ApprovalRequest, approvalDocument } from './request/approval-request.ts';
import type { ApprovalRequirement } from './request/approval-requirement.ts';
import { findCoverageGap, type UseReport } from './request/coverage.ts';
import { buildApprovalRequest, listingOf } from './request/terms.ts';
import type { ApprovalQuota } from './request-quota.ts';
import { type CastVote, votesToCite } from './signatures/tally.ts';
import type { Validity, ValidityOptions } from './validity.ts';
import type { VoteCheck } from './vote-check.ts';

export interface Entitled {
  readonly act: ApprovalRequest;
  readonly quorum: Quorum;
  readonly counting: readonly CastVote[];
  /** See `votesToCite`. */
  readonly seats?: readonly number[];
  readonly branch?: number;
  readonly use: Omit<UseReport, 'number'>;
}

interface EntitlementOptions extends ValidityOptions {
  readonly audit: Pick<AuditLog, 'origin'>;
  readonly approvals: OpenApprovals;
  readonly quota: ApprovalQuota;
  readonly votes: VoteCheck;
  readonly validity: Validity;
}

export class Entitlement {
  readonly #options: EntitlementOptions;

  constructor(options: EntitlementOptions) {
    this.#options = options;
  }

  /** Checks that the request may use the approval now. Caches only signatures. @throws Failure APPROVAL_REQUIRED */
  now(open: OpenApproval, approvalRequirement: ApprovalRequirement): Entitled {
    const { validity, approvals } = this.#options;
    if (!approvals.stands(open)) throw approvalRequiredFailure(open.row.id, JUST_CLOSED);
    if (validity.isOver(open)) throw approvalRequiredFailure(open.row.id, 'the approval has expired');
    return this.ever(open, approvalRequirement);
  }

  /** Like `now`, but does not check that the approval is still open and unexpired. For `reservedAt`, see `progress`. */
  ever(open: OpenApproval, approvalRequirement: ApprovalRequirement, reservedAt?: number): Entitled {
    const { audit, validity, votes, clock, others } = this.#options;
    const { id } = open.row;
    const quorum = approvalRequirement.allowance.quorum!;
    const terms = validity.terms(approvalRequirement);
    // In a cluster the row's origin is trusted, because only a listed broker's signed record can create a row.
    const origin = others === undefined ? audit.origin : open.act.origin;
    const act = buildApprovalRequest(origin, terms, open.act);
    const uncertaintyMs = validity.uncertaintyMs(act);
    const withinMs = Date.parse(act.notAfter) - Date.parse(act.notBefore);
    if (approvalDocument(act) !== open.row.act || withinMs > quorum.withinMs + 1000)
      throw approvalRequiredFailure(id, 'the request differs from the approved one');
    const progress = votes.progress(open, quorum, approvalRequirement.claimSets, reservedAt);
    if (!progress.isMet) {
      const shortage = votes.shortage(open, approvalRequirement.claimSets);
      if (shortage !== undefined) throw tooFewApproversFailure(id, shortage);
      const rejection = open.votes.length === 0 ? this.#options.quota.lastRejection(act) : undefined;
      throw quorumNotMetFailure(open, progress, rejection);
    }
    const { requester, operation, key, version, algorithm, allowance } = approvalRequirement;
    const listing = listingOf(approvalRequirement);
    const { content } = listing ?? approvalRequirement;
    const use = {
      approval: id,
      origin,
      requester,
      onBehalfOf: approvalRequirement.onBehalfOf,
      context: approvalRequirement.context,
      bound: terms.bound,
      operation,
      key,
      version,
      algorithm,
      rule: allowance.rule,
      authority: terms.authority,
      at: clock.now(),
      uncertaintyMs,
      content: { shownSha256: 'sha256' in content ? content.sha256 : undefined, lines: listing?.lines },
    };
    return { act, quorum, ...votesToCite(progress.usable, quorum, this.#options.policy()), use };
  }

  /** Returns a failure if a policy change or a freeze has invalidated the rule or the votes of a reserved use. */
  lapse(
    open: OpenApproval,
    { claimSets }: ApprovalRequirement,
    reservedAt: number | undefined,
  ): Failure | undefined {
    const { validity, votes } = this.#options;
    if (!validity.fits(open)) return approvalRequiredFailure(open.row.id, RULE_CHANGED_MESSAGE);
    const progress = votes.progress(open, open.quorum, claimSets, reservedAt);
    return progress.isMet ? undefined : quorumNotMetFailure(open, progress);
  }

  /** Builds the use's audit record after the same comparison that an offline verifier makes. @throws Failure */
  record(
    { row }: Pick<OpenApproval, 'row'>,
    { act, quorum, counting, seats, branch, use }: Entitled,
    number: number,
  ): EntryValue {
    const difference = findCoverageGap(act, { ...use, number });
    if (difference !== undefined)
      throw approvalRequiredFailure(row.id, `the request differs from the approved one: ${difference.part}`);
    const { at, uncertaintyMs, authority, content } = use;
    return useRecord(
      {
        id: row.id,
        use: number,
        opened: row.openedLeaf ?? 0,
        ...(seats && { seats }),
        ...(branch !== undefined && { branch }),
        emergency: quorum.emergency,
        at: at!,
        doubt: uncertaintyMs,
        policy: this.#options.policy().hash,
        rule: act.rule,
        authority: authority!,
        content: act.content.kind === 'any' ? undefined : content.shownSha256,
        ...(act.content.kind === 'manifest' && {
          manifest: Buffer.from(act.content.sha256, 'base64url').toString('hex'),
        }),
      },
      counting,
    );
  }
}
