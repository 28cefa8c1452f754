/**
 * Uses of approvals: each is taken durably before anything is done.
 *
 * Whether somebody may have one is looked at twice: before the store is asked, so that nothing is taken in vain, and in the
 * turn of the event loop in which the use is handed out, since much can happen while the store answers. How many are left, the
 * store decides in the step that takes them.
 */

import type { EntryValue } from '../audit/entry/entry.ts';
import type { Failure } from '../common/errors/failure.ts';
import type { Log } from '../common/telemetry/log.ts';
import type { UseAnswer, UseTaking } from '../state/tables/approval-rows.ts';
import { withReturned } from '../state/tables/approval-uses.ts';
import type { StateWriter, Write } from '../state/tables/writes.ts';
import type { Asking, AskingOptions } from './asking.ts';
import { citedApproval } from './audit/used-approval.ts';
import { type Entitled, Entitlement } from './entitlement.ts';
import { approvalOf, type OpenApproval } from './open-approvals.ts';
import {
  answered,
  asFailure,
  CHANGED,
  HAS_CHANGED,
  IS_OVER,
  JUST_CLOSED,
  required,
  requiredOfEnded,
  SET_BACK,
} from './refusals.ts';
import type { Act } from './request/act.ts';
import type { ApprovalBefore, Approvals, ApprovalUse, Petition } from './request/petition.ts';
import { Draw, Gathering, isSetBack } from './use-batches.ts';

export interface UsingOptions extends AskingOptions {
  readonly asking: Asking;
  readonly writer: StateWriter;
  readonly log: Log;
}

export interface Uses extends Pick<Approvals, 'take' | 'takenBefore'> {
  /** Uses of emergency access since the broker started, whatever came of them. */
  readonly emergencyUses: number;
  returnDrawn(): Promise<void>;
}

/** Who waits for a use. */
interface Taking {
  readonly id: string;
  readonly petition: Petition;
  readonly resolve: (use: ApprovalUse) => void;
  readonly reject: (error: unknown) => void;
  /** Steps in which the number was not free. */
  tries: number;
}

/** What one step takes of one approval, and for whom. */
interface Step {
  readonly open: OpenApproval;
  readonly draw: Draw;
  readonly handed: {
    readonly taking: Taking;
    readonly entitled: Entitled;
    readonly number: number;
    readonly record: EntryValue;
    readonly writes: readonly Write[];
  }[];
  /** For whom none seems left. */
  readonly late: Taking[];
}

const MAX_TRIES = 20;
const USED_UP = 'the approval is used up';

export class Using implements Uses {
  readonly #options: UsingOptions;
  readonly #entitlement: Entitlement;
  readonly #waiting = new Gathering<Taking>((all) => this.#serve(all));
  emergencyUses = 0;

  constructor(options: UsingOptions) {
    this.#options = options;
    this.#entitlement = new Entitlement(options);
  }

  async take(petition: Petition): Promise<ApprovalUse> {
    const { asking, approvals, votes } = this.#options;
    const id = await asking.find(petition);
    const open = approvals.get(id);
    if (open !== undefined) await votes.verify(open);
    // Drawn before, and durable: nothing has to be written for it, but where it is told which request used it.
    if (open !== undefined && open.drawn.length > 0 && petition.alongside === undefined)
      return this.#useDrawn(open, petition);
    return new Promise<ApprovalUse>((resolve, reject) => {
      this.#waiting.add({ id, petition, resolve, reject, tries: 0 });
    });
  }

  /** Everything that waits, in one step of the store and one sync. Never rejects. */
  async #serve(all: readonly Taking[]): Promise<void> {
    const { approvals, store, notices, clock } = this.#options;
    const byApproval = new Map<OpenApproval, Step>();
    for (const taking of all) {
      try {
        this.#plan(taking, byApproval);
      } catch (error) {
        taking.reject(error);
      }
    }
    const steps = [...byApproval.values()].filter(({ draw, handed, late }) => {
      const isWanted = handed.length + late.length > 0;
      if (!isWanted) draw.notTaken();
      return isWanted;
    });
    if (steps.length === 0) return;
    const openBefore = approvals.size;
    let answers: readonly UseAnswer[];
    try {
      answers = await store.takeUses(steps.map((step) => this.#asTaking(step, clock.now())));
    } catch (cause) {
      // Perhaps they are taken. Then they stay used, and the next step finds that their numbers are not free.
      for (const step of steps) {
        step.draw.lost();
        notOut(step, ({ writes }) => writes.length === 0);
        refuse(step, asFailure(cause));
      }
      return;
    }
    await Promise.all(steps.map((step, i) => this.#answer(step, answers[i]!)));
    // A use wakes nobody: all who wait would look again at what has not changed for them.
    if (approvals.size < openBefore) notices.changed();
    else if (steps.some(({ open }) => open.quorum.emergency)) void notices.deliver();
  }

  /** @throws Failure APPROVAL_REQUIRED */
  #plan(taking: Taking, steps: Map<OpenApproval, Step>): void {
    const { id, petition } = taking;
    this.#options.requireState();
    const open = this.#options.approvals.get(id);
    if (open === undefined) throw required(id, JUST_CLOSED);
    const entitled = this.#entitlement.now(open, petition);
    const step = steps.get(open) ?? { open, draw: new Draw(open), handed: [], late: [] };
    steps.set(open, step);
    const number = step.draw.next();
    if (number === undefined) {
      step.late.push(taking);
      return;
    }
    const record = this.#entitlement.record(open, entitled, number);
    const writes = petition.alongside?.(id, number, record) ?? [];
    step.draw.hand();
    open.out.add(number);
    step.handed.push({ taking, entitled, number, record, writes });
  }

  #asTaking({ open, draw, handed }: Step, at: number): UseTaking {
    const { row, act, quorum } = open;
    const isTold = quorum.emergency && handed.length > 0;
    return {
      approval: row.id,
      numbers: draw.numbers,
      uses: act.uses,
      isLast: draw.isLast,
      at,
      writes: handed.flatMap(({ writes }) => writes),
      notice: isTold ? this.#options.notices.row(row.id, 'emergency-used', at) : undefined,
    };
  }

  /** Never rejects. */
  async #answer(step: Step, { outcome, count }: UseAnswer): Promise<void> {
    const { open, draw, handed, late } = step;
    const { approvals, endings } = this.#options;
    const { id } = open.row;
    if (outcome !== 'taken') {
      draw.notTaken();
      notOut(step, () => true);
    }
    if (count !== undefined && isSetBack(open, count)) {
      const ended = endings.end(open, { state: 'expired', reason: SET_BACK });
      refuse(step, await ended.then(() => required(id, SET_BACK), asFailure));
    } else if (outcome === 'closed') {
      refuse(step, await endings.readAgain(open).then(() => required(id, JUST_CLOSED), asFailure));
    } else if (outcome === 'used-up') {
      approvals.exhaust(open);
      refuse(step, required(id, USED_UP));
    } else if (outcome === 'not-free') {
      // An answer had got lost, or somebody else was faster. Now it is known which numbers are free.
      open.count = count!;
      this.#tryAgain([...handed.map((one) => one.taking), ...late]);
    } else {
      draw.taken(count!);
      if (open.isDrawnOut) for (const taking of late) taking.reject(required(id, USED_UP));
      else this.#tryAgain(late);
      await this.#handOut(step);
    }
  }

  #tryAgain(all: readonly Taking[]): void {
    for (const taking of all) {
      if (++taking.tries < MAX_TRIES) this.#waiting.add(taking);
      else taking.reject(asFailure(new Error('others were faster each time')));
    }
  }

  /**
   * In the turn in which the store has answered. Who is not entitled any more gets nothing, and the use goes back; but where
   * something was written that says who has it, it stays used.
   */
  async #handOut({ open, draw, handed }: Step): Promise<void> {
    const refused: { readonly taking: Taking; readonly error: unknown; readonly back: readonly number[] }[] =
      [];
    for (const { taking, entitled, number, record, writes } of handed) {
      try {
        this.#entitlement.now(open, taking.petition);
        taking.resolve(this.#use(open, entitled, number, record));
      } catch (error) {
        refused.push({ taking, error, back: writes.length === 0 ? [number] : [] });
      }
    }
    if (draw.isLast) this.#options.approvals.exhaust(open);
    for (const { taking, error, back } of refused) {
      for (const number of back) await this.#giveBack(open, number);
      taking.reject(error);
    }
  }

  /** @throws Failure APPROVAL_REQUIRED */
  async #useDrawn(open: OpenApproval, petition: Petition): Promise<ApprovalUse> {
    const { store, approvals, notices, clock, log, requireState } = this.#options;
    requireState();
    const { id } = open.row;
    const entitled = this.#entitlement.now(open, petition);
    const record = this.#entitlement.record(open, entitled, open.drawn[0]!);
    const use = this.#use(open, entitled, open.drawn.shift()!, record);
    if (!open.isDrawnOut || open.drawn.length > 0) return use;
    // Nothing is left of it, whatever its row says. The store closes that where it says so too: a use may be on its way back.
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
      log('warn', 'that an approval is used up is not written', { approval: id, error: String(error) });
    }
    notices.changed();
    return use;
  }

  async takenBefore(
    petition: Petition,
    taken: { readonly id: string; readonly use: number; readonly record: EntryValue },
  ): Promise<ApprovalBefore> {
    const { approvals, store, votes, endings, requireState } = this.#options;
    requireState();
    await endings.followPolicy();
    const { id, use: number } = taken;
    // Before its row is read: what ends it meanwhile is told here, and not in the row that was read.
    const unsettled = approvals.unsettled(id);
    const row = await answered(store.find(id));
    if (row === undefined) throw required(id, 'the approval is not known any more');
    // Where nobody has a use of it, nobody can end it any more: what its row says now is the last word.
    const open = unsettled ?? approvalOf(row, await answered(store.votes([id])));
    await votes.verify(open);
    const entitled = this.#entitlement.ever(open, petition);
    if (number > row.taken) throw required(id, 'the approval was not used so often');
    const objection = objectionTo(open);
    if (objection !== undefined) throw objection;
    // Its time may be over: it was not when the use was taken.
    const { at, doubt } = citedApproval({ inputs: { approval: taken.record } }) ?? {};
    const use = { ...entitled.use, at, doubtMs: doubt ?? 0 };
    return {
      record: this.#entitlement.record(open, { ...entitled, use }, number),
      objection: () => objectionTo(open),
      keep: () => this.#settled(open, number),
    };
  }

  #use(
    open: OpenApproval,
    { act, quorum, counting }: Entitled,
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
      objection: () => objectionTo(open),
      giveBack: (write) => this.#giveBack(open, number, write),
      keep: () => this.#settled(open, number),
    };
  }

  #settled(open: OpenApproval, number: number): void {
    open.out.delete(number);
    if (open.out.size === 0) this.#options.approvals.settled(open);
  }

  async #giveBack(
    open: OpenApproval,
    number: number,
    write = (writes: readonly Write[]) => this.#options.writer.write(writes),
  ): Promise<void> {
    const { approvals, clock, log } = this.#options;
    const { id } = open.row;
    const isDrawn = open.drawn.length > 0 && approvals.get(id) === open;
    const ending = open.ending && { ...open.ending, by: 'lastmile', at: clock.now() };
    // From now on the row may say that it is free.
    if (!isDrawn) open.returned.add(number);
    try {
      await write(isDrawn ? [] : [{ kind: 'give-uses', approval: id, numbers: [number], ending }]);
    } catch (error) {
      this.#settled(open, number);
      log('error', 'a use of an approval could not be given back, and stays used', {
        approval: id,
        error: String(error),
      });
      return;
    }
    // Somebody has it again already: it is out with them.
    if (!isDrawn && !open.returned.has(number)) return;
    // Not before: while it is out, its approval can be rejected.
    this.#settled(open, number);
    if (isDrawn) {
      open.drawn.push(number);
      return;
    }
    open.isDrawnOut = false;
    open.count = withReturned(open.count, [number]);
    // What another policy has voided since the store was asked has an open row: it is closed with the next that end.
    if (ending === undefined && (open.ending?.state ?? 'expired') === 'expired') approvals.addAgain(open);
  }

  /** At an orderly end: what was taken in advance and that nobody has is there again. */
  async returnDrawn(): Promise<void> {
    const { approvals, writer, log } = this.#options;
    for (const open of approvals.values()) {
      const numbers = open.drawn.splice(0);
      if (numbers.length === 0) continue;
      try {
        await writer.write([{ kind: 'give-uses', approval: open.row.id, numbers }]);
      } catch (error) {
        // As after a kill: they stay used. What else ends with the broker does not wait for it.
        log('warn', 'unused uses of an approval could not be given back, and stay used', {
          approval: open.row.id,
          uses: numbers.length,
          error: String(error),
        });
      }
    }
  }
}

export function warnOfEmergency(log: Log, approval: string, { rule, requester }: Act): void {
  log('warn', 'emergency access was used', { approval, rule, requester });
}

function refuse({ handed, late }: Step, failure: Failure): void {
  for (const { taking } of handed) taking.reject(failure);
  for (const taking of late) taking.reject(failure);
}

function notOut({ open, handed }: Step, isGone: (one: Step['handed'][number]) => boolean): void {
  for (const one of handed) if (isGone(one)) open.out.delete(one.number);
}

/** Why nothing more may be done under it; the end of its time is no reason, as the use was taken before. */
export function objectionTo({ row, ending, closings }: OpenApproval): Failure | undefined {
  if (ending === undefined) return closings.size > 0 ? required(row.id, JUST_CLOSED) : undefined;
  if (ending.reason === IS_OVER) return undefined;
  return ending.reason === CHANGED ? required(row.id, HAS_CHANGED) : requiredOfEnded(row.id, ending);
}
