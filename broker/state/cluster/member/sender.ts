/**
 * Batches this broker's calls into journal records, with one record in flight at a time.
 *
 * If a commit's response is lost, its outcome is unknown. The record is resent under the same id, which the journal
 * deduplicates, and then read back. If that takes too long, its callers fail and the record is abandoned. The next
 * record has a higher sequence number, so the abandoned one has no effect if it arrives later.
 */

import { type Call, encodeCall } from '../call.ts';
import { recordId, type Signed } from '../journal.ts';
import { type Interruption, unavailable } from '../obstacle-failures.ts';
import type { Step } from '../ports.ts';
import type { Replica } from '../replica.ts';
import type { Applied } from './record-applier.ts';
import type { Statement, Statements } from './statements.ts';

type WriteStep = Exclude<Step, 'local' | 'fresh'>;

interface QueuedCall {
  readonly text: string;
  readonly step: WriteStep;
  /** Undefined for a call loaded from the outbox. Listeners then receive it like another broker's call. */
  readonly caller: PromiseWithResolvers<unknown> | undefined;
}

export interface Outgoing {
  readonly id: string;
  readonly signed: Signed;
  readonly statement: Statement<'record'>;
  readonly waiting: readonly QueuedCall[];
  readonly isUrgent: boolean;
  readonly waitsForStandby: boolean;
  /** On the monotonic clock, in milliseconds. */
  readonly since: number;
  /** True if the record may have reached the database. */
  wasSent: boolean;
}

/** Size limit for the calls in one record. A larger call gets its own record. */
const MAX_CHARACTERS = 1 << 20;

export class Sender {
  readonly #replica: Replica;
  readonly #statements: Statements;
  #waiting: QueuedCall[] = [];
  /** Starts from the clock, so that it exceeds the numbers that the previous process abandoned and never stored. */
  #number = Date.now();
  /** True while an abandoned record, or one from the previous process, could still take effect. */
  #needsFence = true;
  #hasUnsent = true;
  outgoing: Outgoing | undefined;

  constructor(replica: Replica, statements: Statements) {
    this.#replica = replica;
    this.#statements = statements;
  }

  /** Stores an encoded restriction in the outbox before it is sent. @throws if the state cannot be written */
  keep(text: string): void {
    this.#replica.keepUnsent(text);
    this.noteUnsent();
  }

  /** Call it after adding to the outbox directly. */
  noteUnsent(): void {
    this.#hasUnsent = true;
  }

  add(text: string, step: WriteStep): Promise<unknown> {
    const caller = Promise.withResolvers<unknown>();
    this.#waiting.push({ text, step, caller });
    return caller.promise;
  }

  /** True if no abandoned record from this broker can still take effect. */
  get isSettled(): boolean {
    return !this.#needsFence;
  }

  get hasWork(): boolean {
    return this.outgoing !== undefined || this.#waiting.length > 0 || this.#needsFence || this.#hasUnsent;
  }

  /** Returns the record in flight, or builds a new one. */
  next(cluster: string, now: number): Outgoing {
    if (this.outgoing !== undefined) return this.outgoing;
    const kept = this.#hasUnsent ? this.#replica.unsent() : [];
    this.#hasUnsent = false;
    const queue = kept
      .filter((text) => !this.#waiting.some((waiting) => waiting.text === text))
      .map((text): QueuedCall => ({ text, step: 'restrict', caller: undefined }))
      .concat(this.#waiting);
    let characters = 0;
    const end = queue.findIndex(({ text }, i) => {
      characters += text.length;
      return i > 0 && characters > MAX_CHARACTERS;
    });
    this.#waiting = end < 0 ? [] : queue.splice(end);
    return this.#sign(cluster, now, queue, undefined);
  }

  /** Builds the record that ends rollback recovery. No other record may be in flight. */
  recoveryEndRecord(cluster: string, now: number, epoch: string, calls: readonly Call[]): Outgoing {
    const waiting = calls.map(
      (call): QueuedCall => ({ text: encodeCall(call), step: 'change', caller: undefined }),
    );
    return this.#sign(cluster, now, waiting, epoch);
  }

  #sign(
    cluster: string,
    since: number,
    waiting: readonly QueuedCall[],
    goesOn: string | undefined,
  ): Outgoing {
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

  /** Requires the signature to match too: a copy with another one would be stored, but no peer would accept it. */
  signedHere(id: string, signature: Uint8Array): Statement<'record'> | undefined {
    const { outgoing } = this;
    const isIt = outgoing?.id === id && Buffer.compare(outgoing.signed.signature, signature) === 0;
    return isIt ? outgoing.statement : undefined;
  }

  /** Settles the callers if this is the record in flight. Returns the applied calls that have no local caller. */
  applied({ id, calls, outcomes }: Applied): readonly Call[] {
    const { outgoing } = this;
    if (outgoing?.id !== id) return outcomes === undefined ? [] : calls;
    this.outgoing = undefined;
    if (outcomes === undefined) {
      // A record from the previous process used this number first, so send the calls again.
      this.#waiting = outgoing.waiting.concat(this.#waiting);
      return [];
    }
    this.#needsFence = false;
    return calls.filter((_, i) => {
      const { caller } = outgoing.waiting[i]!;
      const outcome = outcomes[i]!;
      if ('error' in outcome) caller?.reject(outcome.error);
      else caller?.resolve(outcome.value);
      return caller === undefined;
    });
  }

  /** Rejects the queued calls that match `isRefused`. Restrictions stay in the outbox. */
  refuseWaiting(why: Interruption, isRefused: (step: WriteStep) => boolean = () => true): void {
    this.#waiting = this.#waiting.filter(({ step, caller }) => {
      if (!isRefused(step)) return true;
      this.#hasUnsent ||= step === 'restrict';
      caller?.reject(unavailable(why));
      return false;
    });
  }

  giveUp(why: Interruption): void {
    const { outgoing } = this;
    if (outgoing === undefined) return;
    this.outgoing = undefined;
    this.#needsFence = true;
    this.#hasUnsent = true;
    // A key use never reached a token, even if it was charged. An operator's change may have been applied.
    const { wasSent } = outgoing;
    for (const { step, caller } of outgoing.waiting) {
      caller?.reject(unavailable(why, wasSent && step !== 'spend' ? 'unknown' : 'no', wasSent));
    }
  }
}
