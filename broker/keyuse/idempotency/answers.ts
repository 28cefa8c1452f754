/** Answers of requests that carry an id, for who makes one of them again. */

import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from './call.ts';
import { Line, type Place } from './line.ts';
import {
  anotherRequest,
  MAX_REQUEST_ID_BYTES,
  MIN_REQUEST_ID_BYTES,
  type Released,
  type RequestMemory,
  RequestUse,
} from './request-use.ts';

/** How long an answer can be had again, milliseconds; longer where the caller's own deadline is later. */
const KEPT_MS = 15 * 60_000;
const SWEEP_MS = 60_000;
/** How often a call begins anew because another broker has gone on with the same request: each try there writes four times at most. */
const MAX_OVERTAKEN = 4;

export interface AnswerLimits {
  /** Answers that are kept for one workload, and for all; the oldest go first. */
  readonly perWorkload: number;
  readonly total: number;
  /** Their bytes, as far as they can be told. */
  readonly bytesPerWorkload: number;
  readonly bytes: number;
}

const ANSWER_LIMITS: AnswerLimits = {
  perWorkload: 16_384,
  total: 65_536,
  bytesPerWorkload: 8 << 20,
  bytes: 64 << 20,
};

/** What an answer takes beside its bytes: its slot, its use, its place in two maps. */
const SLOT_BYTES = 640;
/** What a decoded credential takes, which answers keep alive. Counted with the first of them. */
const CREDENTIAL_BYTES = 4096;

/** How a caller names its request: `id` empty when it does not. */
interface AskedOnce {
  readonly id: Uint8Array;
  /** Such as `KeyUse.Sign`. */
  readonly method: string;
  /** base64url. */
  readonly digest: () => string;
}

interface AnswersOptions {
  readonly requests: Omit<RequestMemory, 'secret'>;
  /** Milliseconds of the Unix epoch, as what is built has them. */
  readonly now: () => number;
  /** Puts a refusal on record, and returns what the caller is told. */
  readonly refuse: (caller: Caller, call: Call, method: string, failure: Failure) => Promise<Failure>;
  readonly limits?: Partial<AnswerLimits> | undefined;
}

/** The requests of one SPIFFE ID. */
class Workload {
  readonly subject: string;
  /** By `Slot.id`. */
  readonly slots = new Map<string, Slot>();
  readonly line = new Line<Slot>();
  bytes = 0;

  constructor(subject: string) {
    this.subject = subject;
  }
}

/**
 * One request that carries an id. Tens of thousands live for minutes, and the collector copies and marks every object that one
 * holds: so it lets go of its request once that is answered, and has bytes as strings, which are one object and not three.
 */
class Slot {
  /** Those of its `RequestUse`. */
  readonly id: string;
  readonly digest: string;
  readonly workload: Workload;
  readonly amongOwn: Place<Slot>;
  readonly amongAll: Place<Slot>;
  /** `performance.now()`. */
  readonly expiresAt: number;
  state: RequestUse | KeptAnswer;
  /** Who waits for the try that is under way; undefined: there is none. */
  waiting: (() => void)[] | undefined;
  bytes = 0;

  constructor(use: RequestUse, workload: Workload, all: Line<Slot>, expiresAt: number) {
    this.id = use.id;
    this.digest = use.digest;
    this.state = use;
    this.workload = workload;
    this.amongOwn = workload.line.join(this);
    this.amongAll = all.join(this);
    this.expiresAt = Math.ceil(expiresAt);
    workload.slots.set(use.id, this);
  }
}

/** An answer of plain fields, with bytes of its own: those of a frame, or of Buffer's pool, would keep all of that. */
class KeptAnswer {
  readonly released: Released;
  /** Of its texts and bytes. */
  readonly length: number = 0;
  readonly #fields: Record<string, unknown>;
  /** A bit for each field, in their order, that stands for bytes. */
  readonly #areBytes: number = 0;

  constructor(answer: object, released: Released) {
    this.released = released;
    this.#fields = { ...answer };
    let bit = 1;
    for (const name in this.#fields) {
      const value = this.#fields[name];
      if (value instanceof Uint8Array || typeof value === 'string') this.length += value.length;
      if (value instanceof Uint8Array) {
        this.#fields[name] = asBuffer(value).toString('latin1');
        this.#areBytes |= bit;
      }
      bit <<= 1;
    }
  }

  get answer(): object {
    return Object.fromEntries(
      Object.entries(this.#fields).map(([name, value], index) => [
        name,
        (this.#areBytes >> index) & 1 ? Buffer.from(value as string, 'latin1') : value,
      ]),
    );
  }
}

/**
 * Requests that carry an id are answered once: whoever makes one again, because its answer was lost, gets what the first
 * got; or what it took is used to finish it.
 *
 * Owns the answers of this life of the broker, in memory alone: plaintexts and keys among them are never written.
 */
export class Answers {
  readonly #options: AnswersOptions;
  readonly #limits: AnswerLimits;
  readonly #workloads = new Map<string, Workload>();
  #all = new Line<Slot>();
  readonly #counted = new WeakSet<Caller['identity']>();
  #bytes = 0;
  #sweep: NodeJS.Timeout | undefined;

  constructor(options: AnswersOptions) {
    this.#options = options;
    this.#limits = { ...ANSWER_LIMITS, ...options.limits };
  }

  get size(): number {
    return this.#all.size;
  }

  /**
   * Runs a request, or answers it with what its first run came to. At most one run of a request is under way.
   *
   * @param run is told of the request by `call.request`; it resolves to an answer of plain fields
   * @throws what `run` throws; after an earlier try that may have used the key, `performed` is never `no`
   */
  async once<T extends object>(
    caller: Caller,
    call: Call,
    asked: AskedOnce,
    run: () => Promise<T>,
  ): Promise<T> {
    if (asked.id.length === 0) return run();
    if (asked.id.length < MIN_REQUEST_ID_BYTES || asked.id.length > MAX_REQUEST_ID_BYTES) {
      const text = `request_id must be ${MIN_REQUEST_ID_BYTES} to ${MAX_REQUEST_ID_BYTES} bytes`;
      throw await this.#options.refuse(caller, call, asked.method, new Failure('REQUEST_INVALID', text));
    }
    const subject = caller.identity.spiffeId.id;
    const id = asBuffer(asked.id).toString('base64url');
    const digest = asked.digest();
    let slot = this.#find(subject, id);
    for (; slot !== undefined; slot = this.#find(subject, id)) {
      if (!sameBytes(Buffer.from(slot.digest), Buffer.from(digest)))
        throw await this.#options.refuse(caller, call, asked.method, anotherRequest());
      if (slot.waiting === undefined) break;
      await overOrOut(slot.waiting, call);
    }
    slot ??= this.#open(
      new RequestUse({ subject, id, digest }, this.#options.now(), this.#options.requests),
      call,
      caller,
    );
    const { state } = slot;
    if (state instanceof KeptAnswer) {
      await state.released.handOut(caller, call);
      return state.answer as T;
    }
    const waiting: (() => void)[] = [];
    slot.waiting = waiting;
    call.request = state;
    try {
      const answer = await (this.#options.requests.isShared === true
        ? this.#amongOthers(slot, call, run)
        : run());
      const { released } = call.request;
      if (released === undefined) this.#drop(slot);
      else this.#keep(slot, new KeptAnswer(answer, released));
      return answer;
    } catch (error) {
      const { earlier } = call.request;
      // Nothing was done for it: whoever asks again asks anew.
      if (earlier === undefined) this.#drop(slot);
      throw earlier === undefined ? error : notForNothing(error);
    } finally {
      slot.waiting = undefined;
      for (const over of waiting) over();
    }
  }

  /** A run that fails has seen what other brokers have written: where that is about this request, it goes on from there. */
  async #amongOthers<T>(slot: Slot, call: Call, run: () => Promise<T>): Promise<T> {
    for (let overtaken = 0; ; overtaken++) {
      const use = call.request!;
      try {
        return await run();
      } catch (error) {
        if (!(await use.isOvertaken())) throw overtaken === 0 ? error : notForNothing(error);
        call.request = new RequestUse(use, this.#options.now(), this.#options.requests);
        slot.state = call.request;
        const isOver = call.aborted || performance.now() >= call.deadline;
        if (isOver || overtaken === MAX_OVERTAKEN) throw notForNothing(error);
      }
    }
  }

  close(): void {
    clearInterval(this.#sweep);
    this.#sweep = undefined;
    // Not one by one: during an upgrade, requests wait for this.
    this.#all = new Line();
    this.#workloads.clear();
  }

  #find(subject: string, id: string): Slot | undefined {
    return this.#workloads.get(subject)?.slots.get(id);
  }

  #open(use: RequestUse, call: Call, { identity }: Caller): Slot {
    const workload = this.#workloads.getOrInsertComputed(use.subject, (subject) => new Workload(subject));
    const slot = new Slot(use, workload, this.#all, Math.max(performance.now() + KEPT_MS, call.deadline));
    this.#count(slot, SLOT_BYTES);
    if (identity.credential.type === 'issued' && !this.#counted.has(identity)) {
      this.#counted.add(identity);
      this.#count(slot, CREDENTIAL_BYTES);
    }
    this.#makeRoom(workload);
    this.#sweep ??= setInterval(() => this.#forgetExpired(), SWEEP_MS).unref();
    return slot;
  }

  #keep(slot: Slot, kept: KeptAnswer): void {
    slot.state = kept;
    this.#count(slot, kept.released.bytes + kept.length);
    this.#makeRoom(slot.workload);
  }

  #count(slot: Slot, bytes: number): void {
    slot.bytes += bytes;
    this.#bytes += bytes;
    slot.workload.bytes += bytes;
  }

  /** The oldest go, but none whose run is under way: how many those are is bounded where requests come in. */
  #makeRoom(workload: Workload): void {
    const { perWorkload, bytesPerWorkload, total, bytes } = this.#limits;
    this.#dropOldest(
      workload.line,
      () => workload.line.size > perWorkload || workload.bytes > bytesPerWorkload,
    );
    this.#dropOldest(this.#all, () => this.#all.size > total || this.#bytes > bytes);
  }

  #dropOldest(line: Line<Slot>, isTooMuch: () => boolean): void {
    for (let place = line.first; place !== undefined && isTooMuch(); ) {
      const slot = place.value;
      place = place.behind;
      if (slot.waiting === undefined) this.#drop(slot);
    }
  }

  #forgetExpired(): void {
    const now = performance.now();
    for (const slot of this.#all) if (slot.waiting === undefined && slot.expiresAt <= now) this.#drop(slot);
    if (this.#all.size > 0) return;
    clearInterval(this.#sweep);
    this.#sweep = undefined;
  }

  #drop(slot: Slot): void {
    const { workload, id, bytes } = slot;
    // Dropped already, or `close` has forgotten it.
    if (this.#find(workload.subject, id) !== slot) return;
    workload.slots.delete(id);
    workload.line.leave(slot.amongOwn);
    this.#all.leave(slot.amongAll);
    this.#count(slot, -bytes);
    if (workload.slots.size === 0) this.#workloads.delete(workload.subject);
  }
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes);
}

/** Waits for a try of another call, as long as this one is waited for. @throws Failure */
async function overOrOut(waiting: (() => void)[], call: Call): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = setTimeout(resolve, Math.max(0, call.deadline - performance.now()));
  call.addEventListener('abort', resolve);
  if (call.aborted) resolve();
  waiting.push(resolve);
  try {
    await promise;
  } finally {
    clearTimeout(timer);
    call.removeEventListener('abort', resolve);
  }
  const options = { performed: 'unknown' } as const;
  if (call.aborted) throw new Failure('CANCELLED', 'the caller went away', options);
  if (performance.now() >= call.deadline)
    throw new Failure(
      'DEADLINE_EXCEEDED',
      'the deadline passed while the same request was under way',
      options,
    );
}

/** This try did nothing, but an earlier one may have. */
function notForNothing(error: unknown): unknown {
  if (!(error instanceof Failure) || error.performed !== 'no') return error;
  return new Failure(error.reason, error.message, {
    performed: 'unknown',
    metadata: { ...error.metadata },
    cause: error,
  });
}
