/** The response cache that makes requests with a `request_id` idempotent. */

import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { shareLimit, shareName } from '../../../policy/names/share.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from './call.ts';
import {
  type IdempotencyStores,
  MAX_REQUEST_ID_BYTES,
  MIN_REQUEST_ID_BYTES,
  type RepeatableResult,
  type RequestDigests,
  RetryState,
  requestIdReused,
} from './retry-state.ts';

/** How long a response stays cached, unless the caller's deadline is later. */
const CACHE_TTL_MS = 15 * 60_000;
const SWEEP_MS = 60_000;
/** How often a call restarts because another broker advanced the request. One try writes at most four times. */
const MAX_OVERTAKEN = 4;
/** After this many different requests under the id of a secret one, none matches. That bounds a stolen client key's guesses. */
const MAX_MISMATCHES = 3;

export interface ResponseCacheLimits {
  /** The number of cached responses per workload and in total. The oldest are evicted first. */
  readonly perWorkload: number;
  readonly total: number;
  /** The estimated size of cached responses per workload and in total. */
  readonly bytesPerWorkload: number;
  readonly bytes: number;
}

const ANSWER_LIMITS: ResponseCacheLimits = {
  perWorkload: 16_384,
  total: 65_536,
  bytesPerWorkload: 8 << 20,
  bytes: 64 << 20,
};

/** The overhead per cached response: its slot, its use and two map entries. */
const SLOT_BYTES = 640;
/** The size of a decoded credential, which cached responses keep alive. It is charged to the first of them. */
const CREDENTIAL_BYTES = 4096;

/** Identifies a request. `id` is empty if the caller sent no `request_id`. */
interface IdempotentRequest {
  readonly id: Uint8Array;
  /** For example `KeyUse.Sign`. */
  readonly method: string;
  /** True if it has a plaintext, a MAC input or associated data. Only the same client key can then retry it. */
  readonly isSecret: boolean;
  readonly digests: () => RequestDigests;
}

interface AnswersOptions {
  readonly requests: IdempotencyStores;
  /** Returns Unix milliseconds, the time that typed content is built for. */
  readonly now: () => number;
  /** Audits a refusal and returns the error for the caller. */
  readonly refuse: (caller: Caller, call: Call, method: string, failure: Failure) => Promise<Failure>;
  readonly limits?: Partial<ResponseCacheLimits> | undefined;
}

/** The cached requests of one SPIFFE ID, from either inside or outside its networks. */
class Workload {
  readonly subject: string;
  readonly isOutside: boolean;
  /** Keyed by `Slot.id`, the oldest first. */
  readonly slots = new BoundedMap<string, Slot>(Infinity);
  bytes = 0;

  constructor(subject: string, isOutside: boolean) {
    this.subject = subject;
    this.isOutside = isOutside;
  }
}

/**
 * One cached request. Tens of thousands live for minutes, and the garbage collector visits every object that they hold.
 * So a slot drops its request once it has the response, and stores bytes as strings, which take one heap object instead
 * of three.
 */
class Slot {
  /** See `slotName`. */
  readonly id: string;
  readonly digest: string;
  readonly workload: Workload;
  /** A `performance.now()` time. */
  readonly expiresAt: number;
  state: RetryState | CachedResponse;
  /** Callbacks of the calls that wait for the running try. Undefined if no try is running. */
  waiting: (() => void)[] | undefined;
  bytes = 0;
  #mismatches = 0;

  constructor(id: string, use: RetryState, workload: Workload, expiresAt: number) {
    this.id = id;
    this.digest = use.digest;
    this.state = use;
    this.workload = workload;
    this.expiresAt = Math.ceil(expiresAt);
    workload.slots.set(id, this);
  }

  /** True if a request with this digest is a retry. Counts the other requests. */
  matches(digest: string, isSecret: boolean): boolean {
    if (isSecret && this.#mismatches >= MAX_MISMATCHES) return false;
    if (sameBytes(Buffer.from(this.digest), Buffer.from(digest))) return true;
    this.#mismatches++;
    return false;
  }
}

/** Copies its bytes, because a view would keep a whole frame or Buffer pool slab alive. */
class CachedResponse {
  readonly released: RepeatableResult;
  /** The total length of its string and byte fields. */
  readonly length: number = 0;
  readonly #fields: Record<string, unknown>;
  /** A bitmask, in field order, of the fields that hold bytes. */
  readonly #areBytes: number = 0;

  constructor(answer: object, released: RepeatableResult) {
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
 * A retry gets the first response, or completes the request with the first try's reservations. Responses are cached
 * only in this process's memory, because they can contain plaintexts.
 */
export class ResponseCache {
  readonly #options: AnswersOptions;
  readonly #limits: ResponseCacheLimits;
  readonly #workloads = new Map<string, Workload>();
  /** Requests from outside are found like the others, but evict only each other. */
  readonly #outside = new Map<string, Workload>();
  #all = new BoundedMap<Slot, Slot>(Infinity);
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
   * Returns the cached response, or calls `run`, one try at a time. `run` finds its state in `call.request` and must
   * resolve to a flat object. Its errors never say `performed: no` if an earlier try may have used the key.
   */
  async once<T extends object>(
    caller: Caller,
    call: Call,
    asked: IdempotentRequest,
    run: () => Promise<T>,
  ): Promise<T> {
    if (asked.id.length === 0) return run();
    if (asked.id.length < MIN_REQUEST_ID_BYTES || asked.id.length > MAX_REQUEST_ID_BYTES) {
      const text = `request_id must be ${MIN_REQUEST_ID_BYTES} to ${MAX_REQUEST_ID_BYTES} bytes`;
      throw await this.#options.refuse(caller, call, asked.method, new Failure('REQUEST_INVALID', text));
    }
    const subject = caller.identity.spiffeId.id;
    const id = asBuffer(asked.id).toString('base64url');
    const { isSecret } = asked;
    const name = slotName(id, isSecret, caller, call);
    const { digest, keyedDigest } = asked.digests();
    let slot = this.#find(subject, name);
    for (; slot !== undefined; slot = this.#find(subject, name)) {
      // A copy's running try will probably be denied, so it does not take the id from the original.
      const mayBeDenied = slot.waiting !== undefined && slot.workload.isOutside && !call.isOutside;
      if (!mayBeDenied && !slot.matches(digest, isSecret)) {
        throw await this.#options.refuse(caller, call, asked.method, requestIdReused());
      }
      if (slot.waiting === undefined) break;
      await waitForRunningTry(slot.waiting, call);
    }
    slot ??= this.#open(
      name,
      new RetryState(
        { subject, id, digest, keyedDigest, isSecret },
        this.#options.now(),
        this.#options.requests,
      ),
      call,
      caller,
    );
    const { state } = slot;
    if (state instanceof RetryState) return this.#runTry(slot, state, call, run);
    await state.released.handOut(caller, call);
    return state.answer as T;
  }

  /** Runs one try while later ones wait, and caches its response or its reservations. */
  async #runTry<T extends object>(
    slot: Slot,
    state: RetryState,
    call: Call,
    run: () => Promise<T>,
  ): Promise<T> {
    const waiting: (() => void)[] = [];
    slot.waiting = waiting;
    // Only now, or a new slot could be evicted at once, and a concurrent retry would run beside this try.
    this.#evict(slot.workload);
    call.request = state;
    try {
      const answer = await (this.#options.requests.isShared === true
        ? this.#runInCluster(slot, call, run)
        : run());
      const { released } = call.request;
      if (released === undefined) this.#drop(slot);
      else this.#keep(slot, new CachedResponse(answer, released));
      return answer;
    } catch (error) {
      const { earlier } = call.request;
      // The request had no effect, so a retry starts afresh.
      if (earlier === undefined) this.#drop(slot);
      throw earlier === undefined ? error : asMaybePerformed(error);
    } finally {
      slot.waiting = undefined;
      for (const over of waiting) over();
    }
  }

  /** A failed run has caught up with other brokers' writes, and restarts if they advanced this request. */
  async #runInCluster<T>(slot: Slot, call: Call, run: () => Promise<T>): Promise<T> {
    for (let overtaken = 0; ; overtaken++) {
      const use = call.request!;
      try {
        return await run();
      } catch (error) {
        if (!(await use.isOvertaken())) throw overtaken === 0 ? error : asMaybePerformed(error);
        call.request = new RetryState(use, this.#options.now(), this.#options.requests);
        slot.state = call.request;
        const isOver = call.aborted || performance.now() >= call.deadline;
        if (isOver || overtaken === MAX_OVERTAKEN) throw asMaybePerformed(error);
      }
    }
  }

  close(): void {
    clearInterval(this.#sweep);
    this.#sweep = undefined;
    // Drop everything at once, because requests wait for this during an upgrade.
    this.#all = new BoundedMap(Infinity);
    this.#workloads.clear();
    this.#outside.clear();
  }

  #find(subject: string, id: string): Slot | undefined {
    return this.#workloads.get(subject)?.slots.get(id) ?? this.#outside.get(subject)?.slots.get(id);
  }

  #workloadsOf({ isOutside }: Call | Workload): Map<string, Workload> {
    return isOutside ? this.#outside : this.#workloads;
  }

  #open(name: string, use: RetryState, call: Call, { identity }: Caller): Slot {
    const workload = this.#workloadsOf(call).getOrInsertComputed(
      use.subject,
      (subject) => new Workload(subject, call.isOutside),
    );
    const slot = new Slot(name, use, workload, Math.max(performance.now() + CACHE_TTL_MS, call.deadline));
    this.#all.set(slot, slot);
    this.#count(slot, SLOT_BYTES);
    if (identity.credential.type === 'issued' && !this.#counted.has(identity)) {
      this.#counted.add(identity);
      this.#count(slot, CREDENTIAL_BYTES);
    }
    this.#sweep ??= setInterval(() => this.#forgetExpired(), SWEEP_MS).unref();
    return slot;
  }

  #keep(slot: Slot, kept: CachedResponse): void {
    slot.state = kept;
    this.#count(slot, kept.released.bytes + kept.length);
    this.#evict(slot.workload);
  }

  #count(slot: Slot, bytes: number): void {
    slot.bytes += bytes;
    this.#bytes += bytes;
    slot.workload.bytes += bytes;
  }

  /** Evicts the oldest slots, except running ones. Admission control bounds the number of those. */
  #evict(workload: Workload): void {
    const { total, bytes } = this.#limits;
    const perWorkload = shareLimit(this.#limits.perWorkload, workload.isOutside);
    const bytesPerWorkload = shareLimit(this.#limits.bytesPerWorkload, workload.isOutside);
    this.#dropOldest(
      workload.slots,
      () => workload.slots.size > perWorkload || workload.bytes > bytesPerWorkload,
    );
    this.#dropOldest(this.#all, () => this.#all.size > total || this.#bytes > bytes);
  }

  #dropOldest<Key>(slots: BoundedMap<Key, Slot>, isTooMuch: () => boolean): void {
    while (isTooMuch()) {
      const slot = oldestIdle(slots);
      if (slot === undefined) return;
      this.#drop(slot);
    }
  }

  #forgetExpired(): void {
    const now = performance.now();
    for (const slot of this.#all.values()) {
      if (slot.waiting === undefined && slot.expiresAt <= now) this.#drop(slot);
    }
    if (this.#all.size > 0) return;
    clearInterval(this.#sweep);
    this.#sweep = undefined;
  }

  #drop(slot: Slot): void {
    const { workload, id, bytes } = slot;
    // Already dropped, or cleared by `close`.
    if (this.#find(workload.subject, id) !== slot) return;
    workload.slots.delete(id);
    this.#all.delete(slot);
    this.#count(slot, -bytes);
    if (workload.slots.size === 0) this.#workloadsOf(workload).delete(workload.subject);
  }
}

/**
 * The audit log shows request ids, so another holder of the workload's identity must not find a secret request by one.
 * Nor may a copy of its key outside the networks, whose guesses would use up `MAX_MISMATCHES`.
 */
function slotName(id: string, isSecret: boolean, { identity: { credential } }: Caller, call: Call): string {
  if (!isSecret) return id;
  return shareName(
    `${id} ${credential.keySha256 ?? credential.sha256}`,
    call.isOutside ? 'outside' : 'inside',
  );
}

function oldestIdle<Key>(slots: BoundedMap<Key, Slot>): Slot | undefined {
  const [, oldest] = slots.oldest() ?? [];
  return oldest?.waiting === undefined ? oldest : slots.values().find(({ waiting }) => waiting === undefined);
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes);
}

/** Waits for another call's try to finish. @throws Failure if this call is cancelled or reaches its deadline first */
async function waitForRunningTry(waiting: (() => void)[], call: Call): Promise<void> {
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
      'the deadline passed while the same request was still running',
      options,
    );
}

/** Changes `performed: no` to `unknown`, because an earlier try may have used the key. */
function asMaybePerformed(error: unknown): unknown {
  if (!(error instanceof Failure) || error.performed !== 'no') return error;
  return new Failure(error.reason, error.message, {
    performed: 'unknown',
    metadata: { ...error.metadata },
    cause: error,
  });
}
