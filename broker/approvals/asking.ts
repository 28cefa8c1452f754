/**
 * Asking people to agree: finds the approval for exactly what is asked for, or opens one, and waits until they have.
 *
 * A row is written, then its entry, and only then the approval is open. Owns what is on that way.
 */

import { randomBytes } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { AuditLog } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import { openDraft } from './audit/approval-entries.ts';
import type { EndingOptions, Endings } from './ending.ts';
import { approvalOf } from './open-approvals.ts';
import { answered, appended, HAS_CHANGED, required, requiredOfEnded } from './refusals.ts';
import { actDocument, actTime, approvalId } from './request/act.ts';
import type { Petition } from './request/petition.ts';
import { type ActTerms, actOf, requestKeyOf } from './request/terms.ts';
import { isQuorate } from './signatures/tally.ts';
import { VOID } from './validity.ts';
import type { VoteCheck } from './vote-check.ts';

export interface AskingOptions extends EndingOptions {
  readonly audit: Pick<AuditLog, 'append' | 'appendRefusal' | 'origin'>;
  readonly endings: Endings;
  readonly votes: VoteCheck;
  /** @throws Failure BUSY while nothing can be approved */
  readonly requireState: () => void;
}

export class Asking {
  readonly #options: AskingOptions;
  readonly #opening = new Map<string, Promise<string>>();

  constructor(options: AskingOptions) {
    this.#options = options;
  }

  /** The id of the approval for exactly this, which is opened where there is none. @throws Failure */
  async find(petition: Petition): Promise<string> {
    const { approvals, endings, validity, others, requireState } = this.#options;
    requireState();
    if (others !== undefined) await others.catchUp();
    await endings.followPolicy();
    const terms = validity.terms(petition);
    validity.now();
    const requestKey = requestKeyOf(terms);
    // Closing takes time, and somebody else may have asked for the same meanwhile: looked at again, in the turn that opens.
    for (let open = approvals.ofRequest(requestKey); open !== undefined; ) {
      const ending = validity.due(open);
      if (ending === undefined) return open.row.id;
      await endings.end(open, ending);
      open = approvals.ofRequest(requestKey);
    }
    return this.#opening.get(requestKey) ?? this.#open(requestKey, terms, petition);
  }

  #open(requestKey: string, terms: ActTerms, petition: Petition): Promise<string> {
    const { quota, validity } = this.#options;
    const now = validity.now();
    quota.demand(terms, now, this.#options.policy().ownership.tenants);
    // Its place while its entry is on the way; then what is open has one of its own.
    quota.enter(terms);
    quota.countAsking(terms, now);
    const opened = this.#record(requestKey, terms, petition, now).finally(() => {
      this.#opening.delete(requestKey);
      quota.leave(terms);
    });
    this.#opening.set(requestKey, opened);
    return opened;
  }

  async #record(requestKey: string, terms: ActTerms, petition: Petition, now: number): Promise<string> {
    const { audit, store, quota, notices, approvals, endings, others } = this.#options;
    const quorum = petition.allowance.quorum!;
    const act = actOf(audit.origin, terms, {
      notBefore: actTime(now),
      notAfter: actTime(now + quorum.withinMs),
      nonce: randomBytes(16).toString('base64url'),
    });
    const document = actDocument(act);
    const id = approvalId(document);
    const row = {
      id,
      requestKey,
      act: document,
      catalogEntry: petition.catalogEntry,
      quorum: JSON.stringify(quorum),
      why: petition.why ?? '',
      openedAt: now,
      notAfter: Date.parse(act.notAfter),
    };
    const attachment = terms.content.kind === 'attached' ? petition.attachment : undefined;
    if (others !== undefined) {
      // The entry first: no other broker could tell a row that is half done from one whose broker has died.
      const leaf = await appended(audit, openDraft(id, act, quorum));
      const first = await others.publish(row, attachment, leaf, notices.row(id, 'opened', now));
      if (first !== id) quota.uncountAsking(terms, now);
      return first;
    }
    // A crash from here on, or an answer that gets lost, leaves a row without an entry: nobody ever sees it.
    try {
      await answered(store.insert(row, attachment));
    } catch (failure) {
      quota.uncountAsking(terms, now);
      throw failure;
    }
    const openedLeaf = await appended(audit, openDraft(id, act, quorum));
    // The log has it: it is open, whatever the store answers now. The store is asked until its row says so, and only then the
    // entry counts as read: the next start would take it for one that was never finished.
    try {
      const notice = notices.row(id, 'opened', now);
      await endings.insist(`open ${id}`, () => answered(store.open(id, openedLeaf, notice)));
    } finally {
      const unused = { used: 0, taken: 0, returned: '[]' };
      approvals.add(approvalOf({ ...row, ...unused, openedLeaf, state: 'open', reason: '' }, []));
      notices.changed();
    }
    return id;
  }

  async ask(petition: Petition): Promise<{ readonly id: string; readonly isApproved: boolean }> {
    const { approvals, votes } = this.#options;
    const id = await this.find(petition);
    const open = approvals.get(id);
    if (open === undefined) return { id, isApproved: false };
    await votes.verify(open);
    const quorum = petition.allowance.quorum!;
    return { id, isApproved: isQuorate(votes.counting(open, quorum), quorum) };
  }

  async isApproved(petition: Petition): Promise<boolean> {
    const { approvals, endings, validity, votes } = this.#options;
    const { quorum } = petition.allowance;
    if (quorum === undefined) return false;
    await endings.followPolicy();
    let terms: ActTerms;
    try {
      terms = validity.terms(petition);
    } catch (error) {
      // What nobody can be asked about, nobody has agreed to: it hides no other rule of the request.
      if (error instanceof Failure) return false;
      throw error;
    }
    const open = approvals.ofRequest(requestKeyOf(terms));
    return (
      open !== undefined &&
      approvals.stands(open) &&
      validity.due(open) === undefined &&
      isQuorate(votes.counting(open, quorum), quorum)
    );
  }

  async approved(id: string, signal: AbortSignal): Promise<void> {
    const { approvals, store, endings, notices, validity, votes, requireState } = this.#options;
    for (;;) {
      const seen = notices.changes;
      // First: an approval that is there says nothing to somebody whose time is over.
      if (signal.aborted) throw required(id, 'not yet approved');
      requireState();
      const open = approvals.get(id);
      if (open === undefined) throw requiredOfEnded(id, await answered(store.find(id)));
      await votes.verify(open);
      if (validity.isOver(open)) throw required(id, 'the approval has expired');
      if (validity.isVoid(open)) {
        await endings.end(open, VOID);
        throw required(id, HAS_CHANGED);
      }
      if (approvals.stands(open) && isQuorate(votes.counting(open, open.quorum), open.quorum)) {
        // Whoever is refused once more comes back at once: what would change that has to run in between.
        await nextTurn();
        return;
      }
      await notices.nextChange(seen, signal);
    }
  }
}
