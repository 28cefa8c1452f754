/**
 * Reserves uses of approvals on a standalone broker. Each use is durable before the operation starts.
 *
 * A request is checked twice: before the store write, to avoid wasting a use, and again in the turn that grants the
 * use, because the approval may change during the write. The store decides atomically whether a use remains.
 */

import type { EntryValue } from '../audit/entry/entry.ts';
import type { Failure } from '../common/errors/failure.ts';
import type { Log } from '../common/telemetry/log.ts';
import { isUnacknowledged } from '../state/sqlite/port.ts';
import type { UseReservationRequest, UseReservationResult } from '../state/tables/approval-rows.ts';
import { withReleased } from '../state/tables/approval-uses.ts';
import type { StateWriter, Write } from '../state/tables/writes.ts';
import type { ApprovalRequests, ApprovalRequestsOptions } from './approval-requests.ts';
import { citedApproval } from './audit/used-approval.ts';
import { type Entitled, Entitlement } from './entitlement.ts';
import { approvalOf, type OpenApproval } from './open-approvals.ts';
import {
  alreadySignedFailure,
  approvalEndedFailure,
  approvalRequiredFailure,
  asFailure,
  awaitStore,
  JUST_CLOSED,
  REASON_EXPIRED,
  REASON_RULE_CHANGED,
  REASON_USES_ROLLED_BACK,
  RULE_CHANGED_MESSAGE,
} from './refusals.ts';
import type { ApprovalRequest } from './request/approval-request.ts';
import type {
  ApprovalRequirement,
  Approvals,
  ApprovalUse,
  PriorApprovalUse,
} from './request/approval-requirement.ts';
import { GroupCommitQueue, isRowRolledBack, UseAllocation } from './use-batches.ts';

export interface ApprovalUsesOptions extends ApprovalRequestsOptions {
  readonly requests: ApprovalRequests;
  readonly writer: StateWriter;
  readonly log: Log;
}

export interface ApprovalUses extends Pick<Approvals, 'take' | 'revalidateUse'> {
  /** Emergency uses since the broker started, whether or not the operation succeeded. */
  readonly emergencyUses: number;
  /** Releases the unassigned pre-reserved uses, at a clean shutdown or once these approvals are closed. */
  releasePreReserved(all: Iterable<OpenApproval>): Promise<void>;
}

interface PendingUse {
  readonly id: string;
  readonly approvalRequirement: ApprovalRequirement;
  readonly resolve: (use: ApprovalUse) => void;
  readonly reject: (error: unknown) => void;
  /** Attempts that failed because the use number was not free. */
  tries: number;
}

/** The reservations that one store write makes on one approval. */
interface ApprovalBatch {
  readonly open: OpenApproval;
  readonly draw: UseAllocation;
  readonly handed: {
    readonly pendingUse: PendingUse;
    readonly entitled: Entitled;
    readonly number: number;
    readonly record: EntryValue;
    readonly writes: readonly Write[];
  }[];
  /** Requests for which no use appears to be left. */
  readonly late: PendingUse[];
}

const MAX_TRIES = 20;
const EXHAUSTED = 'the approval has no uses left';

export class LocalUses implements ApprovalUses {
  readonly #options: ApprovalUsesOptions;
  readonly #entitlement: Entitlement;
  readonly #waiting = new GroupCommitQueue<PendingUse>((all) => this.#serve(all));
  emergencyUses = 0;

  constructor(options: ApprovalUsesOptions) {
    this.#options = options;
    this.#entitlement = new Entitlement(options);
  }

  async take(approvalRequirement: ApprovalRequirement): Promise<ApprovalUse> {
    const { requests, approvals, votes } = this.#options;
    const id = await requests.find(approvalRequirement);
    await requests.keepList(approvalRequirement);
    const open = approvals.get(id);
    if (open !== undefined) await votes.verify(open);
    // A pre-reserved use is already durable. It needs no write unless the caller has records to commit with it.
    if (open !== undefined && open.drawn.length > 0 && approvalRequirement.alongside === undefined)
      return this.#usePreReserved(open, approvalRequirement);
    return new Promise<ApprovalUse>((resolve, reject) => {
      this.#waiting.add({ id, approvalRequirement, resolve, reject, tries: 0 });
    });
  }

  /** Serves all waiting requests with one store write and one fsync. Never rejects. */
  async #serve(all: readonly PendingUse[]): Promise<void> {
    const { approvals, store, notifier, clock } = this.#options;
    const byApproval = new Map<OpenApproval, ApprovalBatch>();
    for (const pendingUse of all) {
      try {
        this.#plan(pendingUse, byApproval);
      } catch (error) {
        pendingUse.reject(error);
      }
    }
    const steps = [...byApproval.values()].filter(({ draw, handed, late }) => {
      const isWanted = handed.length + late.length > 0;
      if (!isWanted) draw.abandonReservation();
      return isWanted;
    });
    if (steps.length === 0) return;
    const openBefore = approvals.size;
    let answers: readonly UseReservationResult[];
    try {
      answers = await store.takeUses(steps.map((step) => this.#toReservation(step, clock.now())));
    } catch (cause) {
      // The write may have committed. If so, the uses stay spent and the next write finds their numbers taken.
      for (const step of steps) {
        step.draw.lost();
        if (isUnacknowledged(cause)) noteUnacknowledged(step);
        clearInFlight(step, ({ writes }) => writes.length === 0);
        refuse(step, asFailure(cause));
      }
      return;
    }
    await Promise.all(steps.map((step, i) => this.#applyResult(step, answers[i]!)));
    // Wake waiting callers only if an approval closed. An ordinary use changes nothing for them.
    if (approvals.size < openBefore) notifier.changed();
    else if (steps.some(({ open }) => open.quorum.emergency)) void notifier.deliver();
  }

  /** @throws Failure APPROVAL_REQUIRED */
  #plan(pendingUse: PendingUse, steps: Map<OpenApproval, ApprovalBatch>): void {
    const { id, approvalRequirement } = pendingUse;
    this.#options.requireState();
    const open = this.#options.approvals.get(id);
    if (open === undefined) throw approvalRequiredFailure(id, JUST_CLOSED);
    const entitled = this.#entitlement.now(open, approvalRequirement);
    const step = steps.get(open) ?? { open, draw: new UseAllocation(open), handed: [], late: [] };
    steps.set(open, step);
    const { lines } = entitled.use.content;
    const number = lines ? step.draw.firstFree(lines) : step.draw.next();
    if (number === undefined) {
      if (lines && open.count.used < open.act.uses) throw alreadySignedFailure(id);
      step.late.push(pendingUse);
      return;
    }
    const record = this.#entitlement.record(open, entitled, number);
    const writes = approvalRequirement.alongside?.(id, number, record) ?? [];
    if (lines) step.draw.handLine(number);
    else step.draw.hand();
    open.out.add(number);
    step.handed.push({ pendingUse, entitled, number, record, writes });
  }

  #toReservation({ open, draw, handed }: ApprovalBatch, at: number): UseReservationRequest {
    const { row, act, quorum } = open;
    const shouldNotify = quorum.emergency && handed.length > 0;
    return {
      approval: row.id,
      numbers: draw.numbers,
      uses: act.uses,
      canSkip: act.content.kind === 'manifest',
      isLast: draw.isLast,
      at,
      writes: handed.flatMap(({ writes }) => writes),
      notice: shouldNotify ? this.#options.notifier.row(row.id, 'emergency-used', at) : undefined,
    };
  }

  /** Never rejects. */
  async #applyResult(step: ApprovalBatch, { outcome, count }: UseReservationResult): Promise<void> {
    const { open, draw, handed, late } = step;
    const { approvals, closer } = this.#options;
    const { id } = open.row;
    if (outcome !== 'taken') {
      draw.abandonReservation();
      clearInFlight(step, () => true);
    }
    if (count !== undefined && isRowRolledBack(open, count)) {
      const ended = closer.end(open, { state: 'expired', reason: REASON_USES_ROLLED_BACK });
      refuse(step, await ended.then(() => approvalRequiredFailure(id, REASON_USES_ROLLED_BACK), asFailure));
    } else if (outcome === 'closed') {
      refuse(
        step,
        await closer.rereadRow(open).then(() => approvalRequiredFailure(id, JUST_CLOSED), asFailure),
      );
    } else if (outcome === 'used-up') {
      approvals.exhaust(open);
      refuse(step, approvalRequiredFailure(id, EXHAUSTED));
    } else if (outcome === 'not-free') {
      // An earlier response was lost, or another write came first. Retry with the store's counts.
      open.count = count!;
      this.#retry([...handed.map((one) => one.pendingUse), ...late]);
    } else {
      draw.taken(count!);
      if (open.isFullyReserved)
        for (const pendingUse of late) pendingUse.reject(approvalRequiredFailure(id, EXHAUSTED));
      else this.#retry(late);
      await this.#grant(step);
    }
  }

  #retry(all: readonly PendingUse[]): void {
    for (const pendingUse of all) {
      if (++pendingUse.tries < MAX_TRIES) this.#waiting.add(pendingUse);
      else pendingUse.reject(asFailure(new Error('concurrent requests reserved the use on every attempt')));
    }
  }

  /** Runs in the turn of the store's response. A use that is now denied is released. */
  async #grant({ open, draw, handed }: ApprovalBatch): Promise<void> {
    const refused: { readonly use: ApprovalBatch['handed'][number]; readonly error: unknown }[] = [];
    for (const use of handed) {
      const { pendingUse, entitled, number, record } = use;
      try {
        this.#entitlement.now(open, pendingUse.approvalRequirement);
        pendingUse.resolve(this.#use(open, pendingUse.approvalRequirement, entitled, number, record));
      } catch (error) {
        refused.push({ use, error });
      }
    }
    if (draw.isLast) this.#options.approvals.exhaust(open);
    for (const { use, error } of refused) {
      const { holder } = use.pendingUse.approvalRequirement;
      if (holder !== undefined) await this.#release(open, use.number, (uses) => holder.releaseWith(uses));
      else if (use.writes.length === 0) await this.#release(open, use.number);
      use.pendingUse.reject(error);
    }
  }

  /** @throws Failure APPROVAL_REQUIRED */
  async #usePreReserved(open: OpenApproval, approvalRequirement: ApprovalRequirement): Promise<ApprovalUse> {
    const { store, approvals, notifier, clock, log, requireState } = this.#options;
    requireState();
    const { id } = open.row;
    const entitled = this.#entitlement.now(open, approvalRequirement);
    const record = this.#entitlement.record(open, entitled, open.drawn[0]!);
    const use = this.#use(open, approvalRequirement, entitled, open.drawn.shift()!, record);
    if (!open.isFullyReserved || open.drawn.length > 0) return use;
    // No uses remain. The store closes the row only if its count agrees, because a release may be in progress.
    approvals.exhaust(open);
    const { uses } = open.act;
    const last = {
      approval: id,
      numbers: [],
      uses,
      isLast: true,
      at: clock.now(),
      writes: [],
      notice: undefined,
    };
    try {
      await store.takeUses([last]);
    } catch (error) {
      log('warn', 'could not mark an approval as exhausted', { approval: id, error: String(error) });
    }
    notifier.changed();
    return use;
  }

  async revalidateUse(
    approvalRequirement: ApprovalRequirement,
    taken: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<PriorApprovalUse> {
    const { approvals, store, votes, closer, requireState } = this.#options;
    requireState();
    await closer.followPolicy();
    const { id, use: number } = taken;
    // Get the live object before reading the row: a concurrent closing updates only the object.
    const unsettled = approvals.unsettled(id);
    const row = await awaitStore(store.find(id));
    if (row === undefined) throw approvalRequiredFailure(id, 'the approval no longer exists');
    // An approval that is not in memory can no longer be rejected, so its row is final.
    const open = unsettled ?? approvalOf(row, await awaitStore(store.votes([id])));
    await votes.verify(open);
    // The approval may have expired since, so check the time of reservation.
    const { at, doubt } = citedApproval({ inputs: { approval: taken.record } }) ?? {};
    const entitled = this.#entitlement.ever(open, approvalRequirement, at);
    if (number > row.taken) throw approvalRequiredFailure(id, 'the approval has no record of this use');
    const rejectionReason = checkReservedUse(open);
    if (rejectionReason !== undefined) throw rejectionReason;
    const use = { ...entitled.use, at, uncertaintyMs: doubt ?? 0 };
    return {
      record: this.#entitlement.record(open, { ...entitled, use }, number),
      rejectionReason: () => checkReservedUse(open) ?? this.#entitlement.lapse(open, approvalRequirement, at),
      keep: () => this.#settle(open, number),
    };
  }

  #use(
    open: OpenApproval,
    approvalRequirement: ApprovalRequirement,
    { act, quorum, counting, use }: Entitled,
    number: number,
    record: EntryValue,
  ): ApprovalUse {
    const { id } = open.row;
    open.out.add(number);
    if (quorum.emergency) {
      this.emergencyUses++;
      warnOfEmergency(this.#options.log, id, act);
    }
    return {
      id,
      use: number,
      votes: counting.map(({ leafIndex }) => leafIndex),
      isEmergency: quorum.emergency,
      record,
      rejectionReason: () =>
        checkReservedUse(open) ?? this.#entitlement.lapse(open, approvalRequirement, use.at),
      release: (write) => this.#release(open, number, write),
      keep: () => this.#settle(open, number),
    };
  }

  #settle(open: OpenApproval, number: number): void {
    open.out.delete(number);
    if (open.out.size === 0) this.#options.approvals.settled(open);
  }

  async #release(
    open: OpenApproval,
    number: number,
    write = (writes: readonly Write[]) => this.#options.writer.write(writes),
  ): Promise<void> {
    const { approvals, clock, log } = this.#options;
    const { id } = open.row;
    const isDrawn = open.drawn.length > 0 && approvals.get(id) === open;
    const ending = open.ending && { ...open.ending, by: 'lastmile', at: clock.now() };
    // From here on the row may list the number as free.
    if (!isDrawn) open.returned.add(number);
    try {
      await write(isDrawn ? [] : [{ kind: 'give-uses', approval: id, numbers: [number], ending }]);
    } catch (error) {
      this.#settle(open, number);
      log('error', 'could not release a use of an approval; it stays spent', {
        approval: id,
        error: String(error),
      });
      return;
    }
    // Another request has already reserved this number again.
    if (!isDrawn && !open.returned.has(number)) return;
    // Settle only after the write: the approval must stay rejectable while the use is in flight.
    this.#settle(open, number);
    if (isDrawn) {
      open.drawn.push(number);
      return;
    }
    open.isFullyReserved = false;
    open.count = withReleased(open.count, [number]);
    // If a policy change voided the approval during the write, re-add it so that the next sweep closes its row.
    if (ending === undefined && (open.ending?.state ?? 'expired') === 'expired')
      approvals.reopenApproval(open);
  }

  async releasePreReserved(all: Iterable<OpenApproval>): Promise<void> {
    const { writer, log } = this.#options;
    for (const open of all) {
      const numbers = open.drawn.splice(0);
      if (numbers.length === 0) continue;
      try {
        await writer.write([{ kind: 'give-uses', approval: open.row.id, numbers }]);
      } catch (error) {
        // The uses stay spent, as after a crash. Do not hold up the rest of the shutdown.
        log('warn', 'could not release the pre-reserved uses of an approval; they stay spent', {
          approval: open.row.id,
          uses: numbers.length,
          error: String(error),
        });
      }
    }
  }
}

export function warnOfEmergency(log: Log, approval: string, { rule, requester }: ApprovalRequest): void {
  log('warn', 'emergency access was used', { approval, rule, requester });
}

function refuse({ handed, late }: ApprovalBatch, failure: Failure): void {
  for (const { pendingUse } of handed) pendingUse.reject(failure);
  for (const pendingUse of late) pendingUse.reject(failure);
}

function noteUnacknowledged({ handed }: ApprovalBatch): void {
  for (const { pendingUse } of handed) pendingUse.approvalRequirement.holder?.noteUnacknowledged();
}

function clearInFlight(
  { open, handed }: ApprovalBatch,
  isGone: (one: ApprovalBatch['handed'][number]) => boolean,
): void {
  for (const one of handed) if (isGone(one)) open.out.delete(one.number);
}

/** Expiry does not stop a reserved use, because it was reserved in time. */
export function checkReservedUse({ row, ending, closings }: OpenApproval): Failure | undefined {
  if (ending === undefined)
    return closings.size > 0 ? approvalRequiredFailure(row.id, JUST_CLOSED) : undefined;
  if (ending.reason === REASON_EXPIRED) return undefined;
  return ending.reason === REASON_RULE_CHANGED
    ? approvalRequiredFailure(row.id, RULE_CHANGED_MESSAGE)
    : approvalEndedFailure(row.id, ending);
}
