/**
 * Finds or opens the approval for a request, and waits for its quorum.
 *
 * An approval becomes open only after its row and then its audit entry are written. Concurrent identical requests share
 * one pending open.
 */

import { randomBytes } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { auditFailure } from '../audit/entry/audit-failure.ts';
import type { AuditLog } from '../audit/entry/entry.ts';
import type { EvidenceStore } from '../audit/write/evidence-store.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalCloser, ApprovalCloserOptions } from './approval-closer.ts';
import { openDraft } from './audit/approval-entries.ts';
import type { OpenApproval } from './open-approvals.ts';
import { approvalOf } from './open-approvals.ts';
import {
  appendApprovalEntry,
  approvalEndedFailure,
  approvalRequiredFailure,
  awaitStore,
  notYetApprovedFailure,
  quorumNotMetFailure,
  RULE_CHANGED_MESSAGE,
  tooFewApproversFailure,
} from './refusals.ts';
import { substanceOf } from './rejection-history.ts';
import {
  type ApprovalRequest,
  approvalDocument,
  approvalId,
  approvalTimestamp,
  hasAttachment,
} from './request/approval-request.ts';
import type { ApprovalRequirement } from './request/approval-requirement.ts';
import { inlineContent } from './request/inline-content.ts';
import { openingFactsOf } from './request/opening-facts.ts';
import { type ApprovalTerms, buildApprovalRequest, listingOf, requestKeyOf } from './request/terms.ts';
import { type ClaimSet, checkOwnRun } from './request/verified-claims.ts';
import { type RunActors, runNamesOf } from './run-actors.ts';
import type { VoteCheck } from './vote-check.ts';

export interface ApprovalRequestsOptions extends ApprovalCloserOptions {
  readonly audit: Pick<AuditLog, 'append' | 'appendRefusal' | 'origin'>;
  readonly evidence: Pick<EvidenceStore, 'keep'>;
  readonly closer: ApprovalCloser;
  readonly votes: VoteCheck;
  readonly actors: RunActors;
  /** @throws Failure BUSY while approvals are stopped or not yet started */
  readonly requireState: () => void;
}

export class ApprovalRequests {
  readonly #options: ApprovalRequestsOptions;
  readonly #opening = new Map<string, Promise<string>>();

  constructor(options: ApprovalRequestsOptions) {
    this.#options = options;
  }

  /** Returns the id of the approval for exactly this request, and opens one if none exists. @throws Failure */
  async find(approvalRequirement: ApprovalRequirement): Promise<string> {
    const { approvals, closer, validity, others, requireState } = this.#options;
    requireState();
    const { claimSets } = approvalRequirement;
    if (claimSets?.length) await this.#options.actors.record(claimSets);
    if (others !== undefined) await others.catchUp();
    await closer.followPolicy();
    const terms = validity.terms(approvalRequirement);
    validity.now();
    const requestKey = this.#requestKey(terms, approvalRequirement);
    // An identical request may open an approval while the old one closes, so check again in the turn that opens.
    for (let open = approvals.findByRequest(requestKey); open !== undefined;) {
      const ending = validity.due(open);
      if (ending === undefined) return this.#withContent(open, approvalRequirement);
      await closer.end(open, ending);
      open = approvals.findByRequest(requestKey);
    }
    return this.#opening.get(requestKey) ?? this.#open(requestKey, terms, approvalRequirement);
  }

  /**
   * Returns the request's id. If it needs votes and has lost its content, stores that again: reserving the last use
   * deletes the content, and releasing that use reopens the request.
   */
  async #withContent(open: OpenApproval, approvalRequirement: ApprovalRequirement): Promise<string> {
    const { store, votes } = this.#options;
    const { row, act, quorum } = open;
    if (!hasAttachment(act.content)) return row.id;
    if (votes.isMet(open, quorum)) return row.id;
    if ((await awaitStore(store.attachment(row.id))) !== undefined) return row.id;
    await awaitStore(store.insert(row, attachmentOf(act, approvalRequirement)));
    return row.id;
  }

  /**
   * A stored request may hold the text in its document, and so have another key. It is preferred unless a request by
   * digest is approved, because a member that opens such requests can use no other.
   */
  #requestKey(terms: ApprovalTerms, { claimSets, attachment }: ApprovalRequirement): string {
    const { approvals, votes, validity } = this.#options;
    const key = this.#keyForRun(terms, claimSets);
    const content =
      terms.content.kind === 'attached' ? inlineContent(terms.operation, attachment) : undefined;
    if (content === undefined) return key;
    const inlineKey = this.#keyForRun({ ...terms, content }, claimSets);
    const inline = approvals.findByRequest(inlineKey);
    if (inline === undefined || validity.due(inline) !== undefined) return key;
    const byDigest = approvals.findByRequest(key);
    return byDigest !== undefined && votes.isMet(byDigest, byDigest.quorum, claimSets) ? key : inlineKey;
  }

  /**
   * Runs can share an approval. A run that the shared one cannot serve gets one for runs with the same actors, and
   * failing that its own.
   */
  #keyForRun(terms: ApprovalTerms, claimSets: ApprovalRequirement['claimSets']): string {
    const { approvals, actors, policy } = this.#options;
    const sharedKey = requestKeyOf(terms);
    if (!claimSets?.length) return sharedKey;
    const acted = [...claimSets, ...actors.of(claimSets)];
    const barred = [...policy().approvers.values()]
      .filter((one) => checkOwnRun(one, acted))
      .map(({ id, alsoActsAs }) => [id, alsoActsAs]);
    const runs = claimSets.flatMap((token) => runNamesOf(token).map((run) => `${token.issuer} ${run}`));
    let key = sharedKey;
    for (const scope of [barred, runs]) {
      if (scope.length === 0) continue;
      const narrower = requestKeyOf(terms, scope);
      if (approvals.findByRequest(narrower) !== undefined || !this.#canServe(key, claimSets)) key = narrower;
    }
    return key;
  }

  #canServe(requestKey: string, claimSets: readonly ClaimSet[]): boolean {
    const { approvals, votes } = this.#options;
    const open = approvals.findByRequest(requestKey);
    if (open === undefined) return true;
    const { quorum } = open;
    // Nobody would be asked to replace the vote of this run's actor on a request that is already approved.
    if (votes.isMet(open, quorum)) return votes.isMet(open, quorum, claimSets);
    if (votes.progress(open, quorum).hasVotes) return votes.progress(open, quorum, claimSets).hasVotes;
    if (votes.shortage(open, claimSets) === undefined) return true;
    // A separate request helps only if the shortage comes from the run that opened this one.
    return votes.shortage({ ...open, facts: undefined }, claimSets) !== undefined;
  }

  #open(requestKey: string, terms: ApprovalTerms, approvalRequirement: ApprovalRequirement): Promise<string> {
    const { quota, validity } = this.#options;
    const now = validity.now();
    quota.demand(terms, now, this.#options.policy().ownership.tenants);
    // Hold a quota slot while the audit entry is being written. The open approval then takes a slot of its own.
    quota.enter(terms);
    quota.countRequest(terms, now);
    const opened = this.#record(requestKey, terms, approvalRequirement, now).finally(() => {
      this.#opening.delete(requestKey);
      quota.leave(terms);
    });
    this.#opening.set(requestKey, opened);
    return opened;
  }

  async #record(
    requestKey: string,
    terms: ApprovalTerms,
    approvalRequirement: ApprovalRequirement,
    now: number,
  ): Promise<string> {
    const { audit, store, quota, notifier, approvals, closer, others } = this.#options;
    const quorum = approvalRequirement.allowance.quorum!;
    const act = buildApprovalRequest(audit.origin, terms, {
      notBefore: approvalTimestamp(now),
      notAfter: approvalTimestamp(now + quorum.withinMs),
      nonce: randomBytes(16).toString('base64url'),
    });
    const document = approvalDocument(act);
    const id = approvalId(document);
    // If another broker opens the approval first, the request gets that id instead of this one.
    if (act.bound !== undefined) approvalRequirement.onOpened?.(id);
    const attachment = attachmentOf(act, approvalRequirement);
    const facts = openingFactsOf(approvalRequirement, act.content, substanceOf({ ...act, attachment }));
    const row = {
      id,
      requestKey,
      act: document,
      catalogEntry: approvalRequirement.catalogEntry,
      quorum: JSON.stringify(quorum),
      facts,
      why: approvalRequirement.why ?? '',
      openedAt: now,
      notAfter: Date.parse(act.notAfter),
    };
    await this.keepList(approvalRequirement);
    if (others !== undefined) {
      // In a cluster the audit entry comes first: peers could not tell a write in progress from a crashed one.
      const leaf = await appendApprovalEntry(audit, openDraft(id, act, quorum, facts));
      const first = await others.publish(row, attachment, leaf, notifier.row(id, 'opened', now));
      if (first !== id) quota.uncountRequest(terms, now);
      return first;
    }
    // A crash or a lost response from here on leaves a row without an audit entry. Such a row is never shown.
    try {
      await awaitStore(store.insert(row, attachment));
    } catch (failure) {
      quota.uncountRequest(terms, now);
      throw failure;
    }
    const openedLeaf = await appendApprovalEntry(audit, openDraft(id, act, quorum, facts));
    // The audit entry is durable, so the approval is open even if this write fails. The write is retried until it
    // succeeds, and the saved log position waits for it: otherwise the next startup would discard the row as
    // unfinished.
    try {
      const notice = notifier.row(id, 'opened', now);
      await closer.runOrQueueRetry(`open ${id}`, () => awaitStore(store.open(id, openedLeaf, notice)));
    } finally {
      const unused = { used: 0, taken: 0, returned: '[]' };
      approvals.add(approvalOf({ ...row, ...unused, openedLeaf, state: 'open', reason: '' }, []));
      notifier.changed();
    }
    return id;
  }

  /**
   * Stores the request's checksum list with the audit evidence, unless it is there. Each use calls it too, because its
   * entry may be in another broker's log or on a later day. @throws Failure AUDIT_UNAVAILABLE
   */
  async keepList(approvalRequirement: ApprovalRequirement): Promise<void> {
    const listing = listingOf(approvalRequirement);
    if (listing === undefined) return;
    const digest = Buffer.from(listing.content.sha256, 'base64url').toString('hex');
    await this.#options.evidence
      .keep(approvalRequirement.requester, 'manifest', listing.list, approvalRequirement.key, digest)
      .catch((error: unknown) => {
        throw auditFailure(error, 'no');
      });
  }

  async requestApproval(
    approvalRequirement: ApprovalRequirement,
  ): Promise<{ readonly id: string; readonly isApproved: boolean }> {
    const { approvals, votes } = this.#options;
    const id = await this.find(approvalRequirement);
    const open = approvals.get(id);
    if (open === undefined) return { id, isApproved: false };
    await votes.verify(open);
    const quorum = approvalRequirement.allowance.quorum!;
    return {
      id,
      isApproved: votes.isMet(open, quorum, approvalRequirement.claimSets),
    };
  }

  async isApproved(approvalRequirement: ApprovalRequirement): Promise<boolean> {
    const { quorum } = approvalRequirement.allowance;
    if (quorum === undefined) return false;
    return this.#isOpen(approvalRequirement, (open) =>
      this.#options.votes.isMet(open, quorum, approvalRequirement.claimSets),
    );
  }

  /** Returns the pending or approved requests that differ from this one at most in their content. @throws Failure */
  async openWithAnyContent(approvalRequirement: ApprovalRequirement): Promise<ApprovalRequirement[]> {
    const { approvals, store, votes, others, requireState } = this.#options;
    requireState();
    await others?.catchUp();
    const found: ApprovalRequirement[] = [];
    for (const open of [...approvals.values()]) {
      const { requester, operation, content } = open.act;
      if (requester !== approvalRequirement.requester || operation !== approvalRequirement.operation)
        continue;
      const attachment =
        content.kind === 'attached' ? await awaitStore(store.attachment(open.row.id)) : undefined;
      const stored = { ...approvalRequirement, content, attachment };
      await votes.verify(open);
      if (await this.#isOpen(stored)) found.push(stored);
    }
    return found;
  }

  /** True if a pending or approved request exists and `matches`. Opens none. */
  async #isOpen(
    approvalRequirement: ApprovalRequirement,
    matches: (open: OpenApproval) => boolean = () => true,
  ): Promise<boolean> {
    const { approvals, closer, validity } = this.#options;
    await closer.followPolicy();
    let terms: ApprovalTerms;
    try {
      terms = validity.terms(approvalRequirement);
    } catch (error) {
      // Do not throw: another rule may still allow a request that cannot be put to approvers.
      if (error instanceof Failure) return false;
      throw error;
    }
    const open = approvals.findByRequest(this.#requestKey(terms, approvalRequirement));
    if (open === undefined) return false;
    if (!approvals.stands(open)) return false;
    if (validity.due(open) !== undefined) return false;
    return matches(open);
  }

  #notYetApproved(id: string): Failure {
    const { approvals, votes } = this.#options;
    const open = approvals.get(id);
    return notYetApprovedFailure(id, open && votes.progress(open, open.quorum));
  }

  /** @throws Failure APPROVAL_REQUIRED if waiting for votes cannot help */
  #requireAttainable(open: OpenApproval): void {
    const { votes } = this.#options;
    const shortage = votes.shortage(open);
    if (shortage !== undefined) throw tooFewApproversFailure(open.row.id, shortage);
    const progress = votes.progress(open, open.quorum);
    if (progress.isTooLate) throw quorumNotMetFailure(open, progress);
  }

  async approved(id: string, signal: AbortSignal): Promise<void> {
    const { approvals, store, closer, notifier, validity, votes, requireState } = this.#options;
    for (;;) {
      const seen = notifier.changes;
      // Check the deadline first: an approval is of no use to a caller that has timed out.
      if (signal.aborted) throw this.#notYetApproved(id);
      requireState();
      const open = approvals.get(id);
      if (open === undefined) throw approvalEndedFailure(id, await awaitStore(store.find(id)));
      await votes.verify(open);
      if (validity.isOver(open)) throw approvalRequiredFailure(id, 'the approval has expired');
      if (validity.isVoid(open)) {
        await closer.end(open, validity.voided(open));
        throw approvalRequiredFailure(id, RULE_CHANGED_MESSAGE);
      }
      if (approvals.stands(open) && votes.isMet(open, open.quorum)) {
        // A caller that is denied again calls back immediately. Yield, so that the work that would unblock it can run.
        await nextTurn();
        return;
      }
      this.#requireAttainable(open);
      await notifier.nextChange(seen, signal);
    }
  }
}

function attachmentOf(
  { content }: ApprovalRequest,
  requirement: ApprovalRequirement,
): Uint8Array | undefined {
  return content.kind === 'attached' ? requirement.attachment : listingOf(requirement)?.list;
}
