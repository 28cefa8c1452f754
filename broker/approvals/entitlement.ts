/**
 * Whether a petition is what people agreed to: the act is made again from the actual request, and who agreed is counted by the
 * policy in force. Also says what the entry of the use cites. Owns nothing.
 */

import type { Quorum } from '../../policy/quorum.ts';
import type { AuditLog, EntryValue } from '../audit/entry/entry.ts';
import { useRecord } from './audit/used-approval.ts';
import type { OpenApproval, OpenApprovals } from './open-approvals.ts';
import { JUST_CLOSED, required, standing } from './refusals.ts';
import { type Act, actDocument } from './request/act.ts';
import { type UseReport, uncovered } from './request/coverage.ts';
import type { Petition } from './request/petition.ts';
import { actOf } from './request/terms.ts';
import { type CastVote, isQuorate } from './signatures/tally.ts';
import type { Validity, ValidityOptions } from './validity.ts';
import type { VoteCheck } from './vote-check.ts';

export interface Entitled {
  readonly act: Act;
  readonly quorum: Quorum;
  readonly counting: readonly CastVote[];
  /** The use as the request tells of it. */
  readonly use: Omit<UseReport, 'number'>;
}

interface EntitlementOptions extends ValidityOptions {
  readonly audit: Pick<AuditLog, 'origin'>;
  readonly approvals: OpenApprovals;
  readonly votes: VoteCheck;
  readonly validity: Validity;
}

export class Entitlement {
  readonly #options: EntitlementOptions;

  constructor(options: EntitlementOptions) {
    this.#options = options;
  }

  /**
   * Whether this very petition may use the approval now. Nothing of what was found before is believed but the pure
   * results of checking signatures. @throws Failure APPROVAL_REQUIRED
   */
  now(open: OpenApproval, petition: Petition): Entitled {
    const { validity, approvals } = this.#options;
    if (!approvals.stands(open)) throw required(open.row.id, JUST_CLOSED);
    if (validity.isOver(open)) throw required(open.row.id, 'the approval has expired');
    return this.ever(open, petition);
  }

  /** The same, whenever it is. */
  ever(open: OpenApproval, petition: Petition): Entitled {
    const { audit, validity, votes, clock, others } = this.#options;
    const { id } = open.row;
    const quorum = petition.allowance.quorum!;
    const terms = validity.terms(petition);
    // In a cluster a row is there only by the signed record of a listed broker.
    const origin = others === undefined ? audit.origin : open.act.origin;
    const act = actOf(origin, terms, open.act);
    const doubtMs = validity.doubtMs(act);
    const withinMs = Date.parse(act.notAfter) - Date.parse(act.notBefore);
    if (actDocument(act) !== open.row.act || withinMs > quorum.withinMs + 1000)
      throw required(id, 'what is asked for is not what was approved');
    const counting = votes.counting(open, quorum);
    if (!isQuorate(counting, quorum)) throw required(id, standing(open, counting));
    const { requester, operation, key, version, algorithm, content, allowance } = petition;
    const use = {
      approval: id,
      origin,
      requester,
      onBehalfOf: petition.onBehalfOf,
      operation,
      key,
      version,
      algorithm,
      rule: allowance.rule,
      authority: terms.authority,
      at: clock.now(),
      doubtMs,
      content: { shownSha256: 'sha256' in content ? content.sha256 : undefined },
    };
    // As many as it takes: an entry has no room for everybody who may have agreed.
    return { act, quorum, counting: counting.slice(0, quorum.approvals), use };
  }

  /** What the entry of the use will say. Compared as whoever reads that entry compares it. @throws Failure */
  record(
    { row }: Pick<OpenApproval, 'row'>,
    { act, quorum, counting, use }: Entitled,
    number: number,
  ): EntryValue {
    const difference = uncovered(act, { ...use, number });
    if (difference !== undefined)
      throw required(row.id, `what is asked for is not what was approved: ${difference.part}`);
    const { at, doubtMs, authority, content } = use;
    return useRecord(
      {
        id: row.id,
        use: number,
        opened: row.openedLeaf ?? 0,
        emergency: quorum.emergency,
        at: at!,
        doubt: doubtMs,
        policy: this.#options.policy().hash,
        rule: act.rule,
        authority: authority!,
        content: act.content.kind === 'any' ? undefined : content.shownSha256,
      },
      counting,
    );
  }
}
