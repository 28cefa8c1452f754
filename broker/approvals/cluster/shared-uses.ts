/**
 * Uses of approvals in a cluster. Each is one step of the journal, and none is taken in advance: what one broker held would be
 * missing at the others. Nothing is kept of a use that is out; whether it may still run, its row says.
 */

import type { EntryValue } from '../../audit/entry/entry.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { Port } from '../../state/sqlite/port.ts';
import type { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { freeNumbers, isReturned } from '../../state/tables/approval-uses.ts';
import type { SharedApprovalRows } from '../../state/tables/shared-approval-rows.ts';
import type { Write } from '../../state/tables/writes.ts';
import { citedApproval } from '../audit/used-approval.ts';
import { type Entitled, Entitlement } from '../entitlement.ts';
import { approvalOf, type OpenApproval } from '../open-approvals.ts';
import { answered, HAS_CHANGED, IS_OVER, JUST_CLOSED, required, requiredOfEnded } from '../refusals.ts';
import type { ApprovalBefore, ApprovalUse, Petition } from '../request/petition.ts';
import { objectionTo, type Uses, type UsingOptions, warnOfEmergency } from '../using.ts';
import { VOID } from '../validity.ts';
import type { Cited, Copies } from './copies.ts';
import type { Mirror } from './mirror.ts';

interface Options extends UsingOptions {
  readonly copy: ApprovalRows;
  readonly shared: Port<SharedApprovalRows>;
  readonly mirror: Mirror;
  readonly copies: Copies;
}

export class SharedUses implements Uses {
  readonly #options: Options;
  readonly #entitlement: Entitlement;
  /** How many uses of each are on their way into the journal. */
  readonly #underway = new WeakMap<OpenApproval, number>();
  emergencyUses = 0;

  constructor(options: Options) {
    this.#options = options;
    this.#entitlement = new Entitlement(options);
  }

  async take(petition: Petition): Promise<ApprovalUse> {
    const { asking, approvals, votes, copies, validity, log } = this.#options;
    const id = await asking.find(petition);
    const open = approvals.get(id);
    if (open === undefined) throw required(id, JUST_CLOSED);
    await votes.verify(open);
    const entitled = this.#entitlement.now(open, petition);
    const cited = await copies.cite(open, entitled.counting);
    const { number, record, isWritten } = await this.#takeOne(open, petition, entitled, cited);
    try {
      // Much can happen while log and database answer.
      const objection = this.#objection(open);
      if (objection !== undefined) throw objection;
      if (validity.isOver(open)) throw required(id, 'the approval has expired');
      this.#entitlement.ever(open, petition);
    } catch (error) {
      // Where something says who has it, it stays used.
      if (!isWritten) await this.#giveBack(open, number);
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
      objection: () => this.#objection(open),
      giveBack: (write) => this.#giveBack(open, number, write),
      keep: () => undefined,
    };
  }

  /** Where an answer gets lost the use may be taken, and stays so. @throws Failure */
  async #takeOne(open: OpenApproval, petition: Petition, entitled: Entitled, cited: Cited) {
    const { copy, shared, writer, notices, mirror, clock } = this.#options;
    const { row, act, quorum } = open;
    const { id } = row;
    const told = (number: number) => {
      const record = this.#record(open, entitled, cited, number);
      return { number, record, writes: petition.alongside?.(id, number, record) ?? [] };
    };
    const before = this.#underway.get(open) ?? 0;
    const count = copy.find(id) ?? open.count;
    const likely = told(freeNumbers(count, act.uses, before + 1).at(-1) ?? act.uses);
    const at = clock.now();
    const notice = quorum.emergency ? notices.row(id, 'emergency-used', at) : undefined;
    const taking = { approval: id, number: likely.number, uses: act.uses, at, writes: likely.writes, notice };
    this.#underway.set(open, before + 1);
    const number = await answered(shared.takeUse(taking)).finally(() =>
      this.#underway.set(open, this.#underway.get(open)! - 1),
    );
    await mirror.refresh();
    if (number === undefined) throw requiredOfEnded(id, copy.find(id));
    if (notice !== undefined) void notices.deliver();
    const { record, writes } = number === likely.number ? likely : told(number);
    if (number !== likely.number)
      await answered(writer.write(writes)).catch(async (failure: Failure) => {
        // Refused, as when another broker has gone on with the same request: nothing says who has it.
        if (failure.reason !== 'STATE_UNAVAILABLE') await this.#giveBack(open, number);
        throw failure;
      });
    return { number, record, isWritten: writes.length > 0 };
  }

  #record(open: OpenApproval, entitled: Entitled, { opened, votes }: Cited, number: number): EntryValue {
    const row = { ...open.row, openedLeaf: opened };
    return this.#entitlement.record({ row }, { ...entitled, counting: votes }, number);
  }

  /** Taken at whichever broker: its entry here cites this log. */
  async takenBefore(
    petition: Petition,
    { id, use: number, record }: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<ApprovalBefore> {
    const { others, copy, votes, copies, clock, requireState } = this.#options;
    requireState();
    await others!.catchUp();
    const row = copy.find(id);
    if (row === undefined) throw required(id, 'the approval is not known any more');
    const open = approvalOf(row, copy.votes([id]));
    await votes.verify(open);
    const entitled = this.#entitlement.ever(open, petition);
    if (number > row.taken || isReturned(row, number))
      throw required(id, 'the approval was not used so often');
    const objection = this.#objection(open);
    if (objection !== undefined) throw objection;
    const cited = await copies.cite(open, entitled.counting);
    // Its time may be over: it was not when the use was taken, by a clock that may be ahead of this one.
    const { at, doubt = 0 } = citedApproval({ inputs: { approval: record } }) ?? {};
    const doubtMs = Math.max(doubt, Date.parse(open.act.notBefore) - clock.now());
    return {
      record: this.#record(open, { ...entitled, use: { ...entitled.use, at, doubtMs } }, cited, number),
      objection: () => this.#objection(open),
      keep: () => undefined,
    };
  }

  /** By the row: an approval whose last use is out is in no broker's memory. */
  #objection(open: OpenApproval): Failure | undefined {
    const { copy, validity } = this.#options;
    const { id } = open.row;
    const row = copy.find(id);
    // Open, used up and over have no other reason.
    if (row === undefined || (row.reason !== '' && row.reason !== IS_OVER)) return requiredOfEnded(id, row);
    return validity.fits(open) ? objectionTo(open) : required(id, HAS_CHANGED);
  }

  async #giveBack(
    open: OpenApproval,
    number: number,
    write = (writes: readonly Write[]) => this.#options.writer.write(writes),
  ): Promise<void> {
    const { validity, mirror, clock, log } = this.#options;
    const { id } = open.row;
    const ending = validity.fits(open) ? undefined : { ...VOID, by: 'lastmile', at: clock.now() };
    try {
      await write([{ kind: 'give-uses', approval: id, numbers: [number], ending }]);
      await mirror.refresh();
    } catch (error) {
      log('error', 'a use of an approval could not be given back, and stays used', {
        approval: id,
        error: String(error),
      });
    }
  }

  returnDrawn(): Promise<void> {
    return Promise.resolve();
  }
}
