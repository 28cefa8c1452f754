/** Answers of requests that carry an id, for who makes one of them again. */

import { Failure } from '../../failure/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { sameBytes } from '../../verify/same-bytes.ts';
import type { Call } from './call.ts';
import { Line, type Place } from './line.ts';
import {
  anotherRequest,
  MAX_REQUEST_ID_BYTES,
  MIN_REQUEST_ID_BYTES,
  type RequestMemory,
  RequestUse,
} from './request-use.ts';

/** How long an answer can be had again, milliseconds; longer where the caller's own deadline is later. */
const KEPT_MS = 15 * 60_000;
const SWEEP_MS = 60_000;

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
  readonly digest: () => Uint8Array;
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
  /** By `RequestUse.id`. */
  readonly slots = new Map<string, Slot>();
  readonly line = new Line<Slot>();
  bytes = 0;
}

/** One request that carries an id. */
class Slot {
  readonly use: RequestUse;
  readonly workload: Workload;
  readonly amongOwn: Place<Slot>;
  readonly amongAll: Place<Slot>;
  /** `performance.now()`. */
  readonly expiresAt: number;
  /** Settles when the try that is under way is over. */
  running: Promise<void> | undefined;
  answer: object | undefined;
  bytes = 0;

  constructor(use: RequestUse, workload: Workload, all: Line<Slot>, expiresAt: number) {
    this.use = use;
    this.workload = workload;
    this.amongOwn = workload.line.join(this);
    this.amongAll = all.join(this);
    this.expiresAt = expiresAt;
    workload.slots.set(use.id, this);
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
    const { id } = asked;
    if (id.length === 0) return run();
    if (id.length < MIN_REQUEST_ID_BYTES || id.length > MAX_REQUEST_ID_BYTES) {
      const text = `request_id must be ${MIN_REQUEST_ID_BYTES} to ${MAX_REQUEST_ID_BYTES} bytes`;
      throw await this.#options.refuse(caller, call, asked.method, new Failure('REQUEST_INVALID', text));
    }
    const subject = caller.identity.spiffeId.id;
    const name = Buffer.from(id).toString('base64url');
    const digest = asked.digest();
    for (;;) {
      const slot = this.#workloads.get(subject)?.slots.get(name);
      if (slot === undefined)
        return this.#run(
          this.#open({ subject, id: Uint8Array.from(id), digest: copyOf(digest) }, call, caller),
          call,
          run,
        );
      if (!sameBytes(slot.use.name.digest, digest))
        throw await this.#options.refuse(caller, call, asked.method, anotherRequest());
      if (slot.running !== undefined) {
        await overOrOut(slot.running, call);
        continue;
      }
      const { answer, use } = slot;
      if (answer === undefined) return this.#run(slot, call, run);
      await use.released!.handOut(caller, call);
      return answer as T;
    }
  }

  close(): void {
    clearInterval(this.#sweep);
    this.#sweep = undefined;
    // Not one by one: during an upgrade, requests wait for this.
    this.#all = new Line();
    this.#workloads.clear();
  }

  async #run<T extends object>(slot: Slot, call: Call, run: () => Promise<T>): Promise<T> {
    const { promise, resolve: over } = Promise.withResolvers<void>();
    slot.running = promise;
    call.request = slot.use;
    try {
      const answer = await run();
      if (slot.use.released === undefined) this.#drop(slot);
      else this.#keep(slot, answer);
      return answer;
    } catch (error) {
      // Nothing was done for it: whoever asks again asks anew.
      if (slot.use.earlier === undefined) this.#drop(slot);
      throw slot.use.earlier === undefined ? error : notForNothing(error);
    } finally {
      slot.running = undefined;
      over();
    }
  }

  #open(of: RequestUse['name'], call: Call, { identity }: Caller): Slot {
    let workload = this.#workloads.get(of.subject);
    if (workload === undefined) {
      workload = new Workload();
      this.#workloads.set(of.subject, workload);
    }
    const use = new RequestUse(of, this.#options.now(), this.#options.requests);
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

  /** The answer as it is, with bytes of its own: those of a frame, or of Buffer's pool, would keep all of that. */
  #keep(slot: Slot, answer: object): void {
    const own: Record<string, unknown> = {};
    let { bytes } = slot.use.released!;
    for (const [field, value] of Object.entries(answer)) {
      own[field] = value instanceof Uint8Array ? copyOf(value) : value;
      if (value instanceof Uint8Array || typeof value === 'string') bytes += value.length;
    }
    slot.answer = own;
    this.#count(slot, bytes);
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
    for (const slot of workload.line) {
      if (workload.line.size <= perWorkload && workload.bytes <= bytesPerWorkload) break;
      if (slot.running === undefined) this.#drop(slot);
    }
    for (const slot of this.#all) {
      if (this.#all.size <= total && this.#bytes <= bytes) break;
      if (slot.running === undefined) this.#drop(slot);
    }
  }

  #forgetExpired(): void {
    const now = performance.now();
    for (const slot of this.#all) if (slot.running === undefined && slot.expiresAt <= now) this.#drop(slot);
    if (this.#all.size > 0) return;
    clearInterval(this.#sweep);
    this.#sweep = undefined;
  }

  #drop(slot: Slot): void {
    const { workload, use, bytes } = slot;
    // Dropped already, or `close` has forgotten it.
    if (this.#workloads.get(use.name.subject)?.slots.get(use.id) !== slot) return;
    workload.slots.delete(use.id);
    workload.line.leave(slot.amongOwn);
    this.#all.leave(slot.amongAll);
    this.#count(slot, -bytes);
    if (workload.slots.size === 0) this.#workloads.delete(use.name.subject);
  }
}

/** Not of Buffer's pool. Up to 64 bytes stand in V8's heap, and cost no allocation of the system's. */
function copyOf(bytes: Uint8Array): Buffer {
  const copy = Buffer.alloc(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Waits for a try of another call, as long as this one is waited for. @throws Failure */
async function overOrOut(running: Promise<void>, call: Call): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = setTimeout(resolve, Math.max(0, call.deadline - performance.now()));
  call.addEventListener('abort', resolve);
  if (call.aborted) resolve();
  try {
    await Promise.race([running, promise]);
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
