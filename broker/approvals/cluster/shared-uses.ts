/**
 * Reserves uses of approvals in a cluster. Each use is one journal write. None are reserved in advance, because other
 * brokers could not use them. The row, not memory, determines whether an in-flight use may still run.
 */

import type { EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isUnacknowledged, type Port } from '../../state/sqlite/port.ts';
import type { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { freeNumbers, isReturned } from '../../state/tables/approval-uses.ts';
import type { SharedApprovalRows } from '../../state/tables/shared-approval-rows.ts';
import type { Write } from '../../state/tables/writes.ts';
import { citedApproval } from '../audit/used-approval.ts';
import { type Entitled, Entitlement } from '../entitlement.ts';
import {
  type ApprovalUses,
  type ApprovalUsesOptions,
  checkReservedUse,
  warnOfEmergency,
} from '../local-uses.ts';
import { approvalOf, type OpenApproval } from '../open-approvals.ts';
import {
  alreadySignedFailure,
  approvalEndedFailure,
  approvalRequiredFailure,
  asFailure,
  JUST_CLOSED,
  REASON_EXPIRED,
  RULE_CHANGED_MESSAGE,
} from '../refusals.ts';
import type { ApprovalRequirement, ApprovalUse, PriorApprovalUse } from '../request/approval-requirement.ts';
import { VOIDED_OUTCOME } from '../validity.ts';
import type { CitedEntries, EntryCopies } from './entry-copies.ts';
import type { ApprovalMirror } from './mirror.ts';

interface Options extends ApprovalUsesOptions {
  readonly copy: ApprovalRows;
  readonly shared: Port<SharedApprovalRows>;
  readonly mirror: ApprovalMirror;
  readonly copies: EntryCopies;
}

export class SharedUses implements ApprovalUses {
  readonly #options: Options;
  readonly #entitlement: Entitlement;
  /** Number of reservations per approval that are being written to the journal. */
  readonly #pending = new WeakMap<OpenApproval, number>();
  emergencyUses = 0;

  constructor(options: Options) {
    this.#options = options;
    this.#entitlement = new Entitlement(options);
  }

  async take(approvalRequirement: ApprovalRequirement): Promise<ApprovalUse> {
    const { requests, approvals, votes, copies, mirror, validity, log } = this.#options;
    const id = await requests.find(approvalRequirement);
    await requests.keepList(approvalRequirement);
    const open = approvals.get(id);
    if (open === undefined) throw approvalRequiredFailure(id, JUST_CLOSED);
    await votes.verify(open);
    const entitled = this.#entitlement.now(open, approvalRequirement);
    const cited = await copies.cite(open, entitled.counting);
    const { number, record, isWritten } = await this.#reserveOne(open, approvalRequirement, entitled, cited);
    if (isWritten) approvalRequirement.holder?.noteWritten();
    try {
      await mirror.refresh();
      // Check again: the approval may have changed during the audit and journal writes.
      const rejectionReason = this.#rejectionOf(open);
      if (rejectionReason !== undefined) throw rejectionReason;
      if (validity.isOver(open)) throw approvalRequiredFailure(id, 'the approval has expired');
      this.#entitlement.ever(open, approvalRequirement);
    } catch (error) {
      await this.#releaseRefused(open, number, approvalRequirement, isWritten);
      throw error;
    }
    if (entitled.quorum.emergency) {
      this.emergencyUses++;
      warnOfEmergency(log, id, entitled.act);
    }
    return {
      id,
      use: number,
      votes: cited.votes.map(({ leafIndex }) => leafIndex),
      isEmergency: entitled.quorum.emergency,
      record,
      rejectionReason: () =>
        this.#rejectionOf(open) ?? this.#entitlement.lapse(open, approvalRequirement, entitled.use.at),
      release: (write) => this.#release(open, number, write),
      keep: () => undefined,
    };
  }

  /** If the journal's response is lost, the use may be reserved and stays spent. @throws Failure */
  async #reserveOne(
    open: OpenApproval,
    approvalRequirement: ApprovalRequirement,
    entitled: Entitled,
    cited: CitedEntries,
  ) {
    const { copy, shared, notifier, mirror, clock } = this.#options;
    const { row, act, quorum } = open;
    const { id } = row;
    const told = (number: number) => {
      const record = this.#record(open, entitled, cited, number);
      return { number, record, writes: approvalRequirement.alongside?.(id, number, record) ?? [] };
    };
    const before = this.#pending.get(open) ?? 0;
    const count = copy.find(id) ?? open.count;
    const { lines } = entitled.use.content;
    const likely = told(lines?.[0] ?? freeNumbers(count, act.uses, before + 1).at(-1) ?? act.uses);
    const at = clock.now();
    const notice = quorum.emergency ? notifier.row(id, 'emergency-used', at) : undefined;
    const pendingUse = {
      approval: id,
      number: likely.number,
      uses: act.uses,
      at,
      writes: likely.writes,
      notice,
    };
    this.#pending.set(open, before + 1);
    const taking = shared.takeUse({ ...pendingUse, ...(lines && { lines }) });
    const number = await awaitReservation(taking, approvalRequirement).finally(() =>
      this.#pending.set(open, (this.#pending.get(open) ?? 1) - 1),
    );
    if (number === undefined) {
      await mirror.refresh();
      const now = copy.find(id);
      const isOpen = now?.state === 'open' || now?.state === 'approved';
      throw lines && isOpen ? alreadySignedFailure(id) : approvalEndedFailure(id, now);
    }
    if (notice !== undefined) void notifier.deliver();
    const { record, writes } = number === likely.number ? likely : told(number);
    if (number !== likely.number) {
      await this.#assign(open, number, approvalRequirement, writes);
    }
    return { number, record, isWritten: writes.length > 0 };
  }

  /** Writes the record of a use that has another number than was expected. @throws Failure */
  async #assign(
    open: OpenApproval,
    number: number,
    approvalRequirement: ApprovalRequirement,
    writes: readonly Write[],
  ): Promise<void> {
    try {
      await this.#options.writer.write(writes);
    } catch (error) {
      if (isUnacknowledged(error)) approvalRequirement.holder?.noteUnacknowledged();
      else if (isOutage(error)) await this.#releaseRefused(open, number, approvalRequirement, false);
      // Another member owns the request, so the holder's release would be refused.
      else await this.#release(open, number);
      throw asFailure(error);
    }
  }

  /** `isWritten` is true if a stored record assigns the use to the request. Only the holder can undo that. */
  async #releaseRefused(
    open: OpenApproval,
    number: number,
    { holder }: ApprovalRequirement,
    isWritten: boolean,
  ): Promise<void> {
    if (holder !== undefined) await this.#release(open, number, (uses) => holder.releaseWith(uses));
    else if (!isWritten) await this.#release(open, number);
  }

  #record(
    open: OpenApproval,
    entitled: Entitled,
    { opened, votes }: CitedEntries,
    number: number,
  ): EntryValue {
    const row = { ...open.row, openedLeaf: opened };
    return this.#entitlement.record({ row }, { ...entitled, counting: votes }, number);
  }

  /** Accepts a use reserved at any broker. The returned record cites the local audit log. */
  async revalidateUse(
    approvalRequirement: ApprovalRequirement,
    { id, use: number, record }: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<PriorApprovalUse> {
    const { others, copy, votes, copies, clock, requireState } = this.#options;
    requireState();
    await others!.catchUp();
    const row = copy.find(id);
    if (row === undefined) throw approvalRequiredFailure(id, 'the approval no longer exists');
    const open = approvalOf(row, copy.votes([id]));
    await votes.verify(open);
    const { at, doubt = 0 } = citedApproval({ inputs: { approval: record } }) ?? {};
    const entitled = this.#entitlement.ever(open, approvalRequirement, at);
    if (number > row.taken || isReturned(row, number))
      throw approvalRequiredFailure(id, 'the approval has no record of this use');
    const rejectionReason = this.#rejectionOf(open);
    if (rejectionReason !== undefined) throw rejectionReason;
    const cited = await copies.cite(open, entitled.counting);
    // The approval may have expired since. Check the reservation time, whose clock may be ahead of this one.
    const uncertaintyMs = Math.max(doubt, Date.parse(open.act.notBefore) - clock.now());
    return {
      record: this.#record(open, { ...entitled, use: { ...entitled.use, at, uncertaintyMs } }, cited, number),
      rejectionReason: () =>
        this.#rejectionOf(open) ?? this.#entitlement.lapse(open, approvalRequirement, at),
      keep: () => undefined,
    };
  }

  /** Reads the row, because no broker keeps an approval in memory once its last use is in flight. */
  #rejectionOf(open: OpenApproval): Failure | undefined {
    const { copy, validity } = this.#options;
    const { id } = open.row;
    const row = copy.find(id);
    // Open and exhausted rows have no reason, and expiry does not stop a reserved use. Any other reason does.
    if (row === undefined || (row.reason !== '' && row.reason !== REASON_EXPIRED))
      return approvalEndedFailure(id, row);
    return validity.fits(open) ? checkReservedUse(open) : approvalRequiredFailure(id, RULE_CHANGED_MESSAGE);
  }

  async #release(
    open: OpenApproval,
    number: number,
    write = (writes: readonly Write[]) => this.#options.writer.write(writes),
  ): Promise<void> {
    const { validity, mirror, clock, log } = this.#options;
    const { id } = open.row;
    const ending = validity.fits(open) ? undefined : { ...VOIDED_OUTCOME, by: 'lastmile', at: clock.now() };
    try {
      await write([{ kind: 'give-uses', approval: id, numbers: [number], ending }]);
      await mirror.refresh();
    } catch (error) {
      log('error', 'could not release a use of an approval; it stays spent', {
        approval: id,
        error: String(error),
      });
    }
  }

  releasePreReserved(): Promise<void> {
    return Promise.resolve();
  }
}

/** @throws Failure */
async function awaitReservation<T>(writing: Promise<T>, { holder }: ApprovalRequirement): Promise<T> {
  try {
    return await writing;
  } catch (error) {
    if (isUnacknowledged(error)) holder?.noteUnacknowledged();
    throw asFailure(error);
  }
}

function isOutage(error: unknown): boolean {
  return error instanceof Failure && error.reason === 'STATE_UNAVAILABLE';
}
