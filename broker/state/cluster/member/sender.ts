/**
 * This broker's steps on their way into the journal: all that wait go in one record, and one record is under way at a time.
 *
 * A commit whose answer was lost is unknown. It is sent again under the same id, which the journal takes once, and read back. When
 * that takes too long its callers are refused and it is given up: the next record has a higher number, after which it does nothing.
 */

import { Failure } from '../../../common/errors/failure.ts';
import { type Call, encodeCall } from '../call.ts';
import { recordId, type Signed } from '../journal.ts';
import type { Step } from '../ports.ts';
import type { Replica } from '../replica.ts';
import type { Statement, Statements } from './statements.ts';
import type { Applied } from './view.ts';

type Written = Exclude<Step, 'local' | 'fresh'>;

interface Waiting {
  readonly text: string;
  readonly step: Written;
  /** Undefined: it is from the disk, and the rooms hear of it as of another broker's. */
  readonly caller: PromiseWithResolvers<unknown> | undefined;
}

export interface Outgoing {
  readonly id: string;
  readonly signed: Signed;
  readonly statement: Statement<'record'>;
  readonly waiting: readonly Waiting[];
  readonly isUrgent: boolean;
  readonly waitsForStandby: boolean;
  /** Monotonic milliseconds. */
  readonly since: number;
  /** The database may have it. */
  wasSent: boolean;
}

/** Of the calls of one record; a larger one goes alone. */
const MAX_CHARACTERS = 1 << 20;

export class Sender {
  readonly #replica: Replica;
  readonly #statements: Statements;
  #waiting: Waiting[] = [];
  /** By the clock at first: above those that the broker before this one has given up, of which the state knows nothing. */
  #number = Date.now();
  /** A record of this origin may still be on its way: at first that of the broker before this one. */
  #owesRecord = true;
  #hasUnsent = true;
  outgoing: Outgoing | undefined;

  constructor(replica: Replica, statements: Statements) {
    this.#replica = replica;
    this.#statements = statements;
  }

  /** A restriction as `encodeCall` writes it, before it is tried. @throws when the state cannot be written */
  keep(text: string): void {
    this.#replica.keepUnsent(text);
    this.#hasUnsent = true;
  }

  add(text: string, step: Written): Promise<unknown> {
    const caller = Promise.withResolvers<unknown>();
    this.#waiting.push({ text, step, caller });
    return caller.promise;
  }

  /** Whether nothing that this broker has asked for earlier can still come about. */
  get isSettled(): boolean {
    return !this.#owesRecord;
  }

  get hasWork(): boolean {
    return this.outgoing !== undefined || this.#waiting.length > 0 || this.#owesRecord || this.#hasUnsent;
  }

  /** The record to send: the one under way, or a new one. */
  next(cluster: string, now: number): Outgoing {
    if (this.outgoing !== undefined) return this.outgoing;
    const kept = this.#hasUnsent ? this.#replica.unsent() : [];
    this.#hasUnsent = false;
    const queue = kept
      .filter((text) => !this.#waiting.some((waiting) => waiting.text === text))
      .map((text): Waiting => ({ text, step: 'restrict', caller: undefined }))
      .concat(this.#waiting);
    let characters = 0;
    const end = queue.findIndex(({ text }, i) => {
      characters += text.length;
      return i > 0 && characters > MAX_CHARACTERS;
    });
    this.#waiting = end < 0 ? [] : queue.splice(end);
    return this.#sign(cluster, now, queue, undefined);
  }

  /** The record that ends a doubt, while no other is under way. */
  goingOn(cluster: string, now: number, epoch: string, calls: readonly Call[]): Outgoing {
    const waiting = calls.map(
      (call): Waiting => ({ text: encodeCall(call), step: 'change', caller: undefined }),
    );
    return this.#sign(cluster, now, waiting, epoch);
  }

  #sign(cluster: string, since: number, waiting: readonly Waiting[], goesOn: string | undefined): Outgoing {
    const { origin } = this.#statements;
    this.#number = Math.max(this.#number, this.#replica.numberOf(origin)) + 1;
    const statement = {
      cluster,
      origin,
      number: this.#number,
      basis: this.#replica.position,
      time: Date.now(),
      calls: waiting.map(({ text }) => text),
      goesOn,
    };
    const signed = this.#statements.sign('record', statement);
    this.outgoing = {
      id: recordId(signed),
      signed,
      statement,
      waiting,
      isUrgent: goesOn !== undefined || waiting.some(({ step }) => step !== 'spend'),
      waitsForStandby: goesOn === undefined && waiting.some(({ step }) => step !== 'restrict'),
      since,
      wasSent: false,
    };
    return this.outgoing;
  }

  /** With another signature it would be kept here, put back from here, and count nowhere else. */
  signedHere(id: string, signature: Uint8Array): Statement<'record'> | undefined {
    const { outgoing } = this;
    const isIt = outgoing?.id === id && Buffer.compare(outgoing.signed.signature, signature) === 0;
    return isIt ? outgoing.statement : undefined;
  }

  /** Answers its callers where it is the record under way. @returns the calls that were done and that nobody here has heard of */
  applied({ id, calls, outcomes }: Applied): readonly Call[] {
    const { outgoing } = this;
    if (outgoing?.id !== id) return outcomes === undefined ? [] : calls;
    this.outgoing = undefined;
    if (outcomes === undefined) {
      // A record of the broker before this one came first, with the same number.
      this.#waiting = outgoing.waiting.concat(this.#waiting);
      return [];
    }
    this.#owesRecord = false;
    return calls.filter((_, i) => {
      const { caller } = outgoing.waiting[i]!;
      const outcome = outcomes[i]!;
      if ('error' in outcome) caller?.reject(outcome.error);
      else caller?.resolve(outcome.value);
      return caller === undefined;
    });
  }

  /** Refuses those that wait, or some of them. Restrictions stay on the disk. */
  refuseWaiting(why: string, isRefused: (step: Written) => boolean = () => true): void {
    this.#waiting = this.#waiting.filter(({ step, caller }) => {
      if (!isRefused(step)) return true;
      this.#hasUnsent ||= step === 'restrict';
      caller?.reject(unavailable(why));
      return false;
    });
  }

  giveUp(why: string): void {
    const { outgoing } = this;
    if (outgoing === undefined) return;
    this.outgoing = undefined;
    this.#owesRecord = true;
    this.#hasUnsent = true;
    // A use whose costs may have been taken has not reached a token; an operator's change may have been made.
    for (const { step, caller } of outgoing.waiting)
      caller?.reject(unavailable(why, outgoing.wasSent && step !== 'spend' ? 'unknown' : 'no'));
  }
}

/** Workloads are told this too: where the database is, and what is wrong with it, is the cause alone. */
export function unavailable(why: string, performed: 'no' | 'unknown' = 'no'): Failure {
  return new Failure('STATE_UNAVAILABLE', 'this broker cannot change what its cluster shares at the moment', {
    performed,
    cause: new Error(why),
  });
}
