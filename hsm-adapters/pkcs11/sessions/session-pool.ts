/** Pools a bounded number of sessions on one token and lends each to one operation at a time. */

import type { AdapterReason } from '../../adapter.ts';

/**
 * The pool never calls C_Login or C_Logout: its source opens sessions that are logged in. The anchor session, which
 * keeps a process-wide login alive, is outside the pool.
 *
 * Invariants:
 * - A session is opened only while idle + lent + being opened or closed < limit.
 * - While the pool has a session, the token's refusal of another fails no borrower. It lowers the limit for a while.
 *   If the token is lost, those sessions fail and are discarded, and the next refusal reaches a borrower.
 * - One borrower holds a session from before C_*Init until the operation's last call has settled.
 * - A discarded session is closed and never reused.
 * - Each borrower gets exactly one callback: `granted` or `refused`.
 *
 * The pool uses no promises or timers, because it runs tens of thousands of times per second under load.
 */
export interface Borrower<H> {
  /** In milliseconds, on the clock of `PoolOptions.now`. */
  readonly deadline: number;
  /** The ordinal of a session to avoid, or -1 for none. Ignored if the pool has only one session. */
  readonly notSession: number;
  granted(session: PooledSession<H>): void;
  /** Called if the operation never started. */
  refused(reason: Refusal, cause: unknown): void;
}

export type Refusal =
  | Extract<AdapterReason, 'QUEUE_FULL' | 'DEADLINE_EXCEEDED' | 'CANCELLED' | 'TOKEN_UNREACHABLE'>
  | 'NO_SESSION';

export interface PooledSession<H> {
  readonly handle: H;
  /** A small number that a replacement session reuses. */
  readonly ordinal: number;
}

export interface SessionSource<H> {
  open(): H;
  close(handle: H): void;
  /** True if a failure of `open` may mean that the token is full. The pool then shrinks to the sessions that it has. */
  mayBeLimit(error: unknown): boolean;
  /** If set, the pool uses these instead of `open` and `close`. They must not call back before they return. */
  readonly offThread?: OffThreadSource<H> | undefined;
}

interface OffThreadSource<H> {
  open(opened: (handle: H) => void, failed: (error: unknown) => void): void;
  close(handle: H, done: (error: unknown) => void): void;
}

export interface PoolOptions {
  readonly sessions: number;
  readonly maxQueued: number;
  readonly now: () => number;
  /** Reports that a session could not be closed. The pool continues regardless. */
  readonly closeFailed: (error: unknown) => void;
  /** Reports the error that lowered the limit. */
  readonly shrunk?: (error: unknown) => void;
}

/** How long a lowered limit lasts. Other clients of the token may have closed sessions by then. */
export const SHRUNK_MS = 5000;

export class SessionPool<H> {
  readonly #source: SessionSource<H>;
  readonly #options: PoolOptions;
  readonly #idle: PooledSession<H>[] = [];
  readonly #lent = new Set<PooledSession<H>>();
  readonly #freeOrdinals: number[];
  /** A FIFO queue that starts at `#head`, so that dequeuing does not shift the array. */
  #queue: (Borrower<H> | undefined)[] = [];
  #head = 0;
  readonly #awaitingSettled: (() => void)[] = [];
  readonly #awaitingClose: (() => void)[] = [];
  #limit: number;
  #shrunkUntil = 0;
  #opening = 0;
  #closing = 0;
  #pumping = false;
  #closed = false;

  constructor(source: SessionSource<H>, options: PoolOptions) {
    if (!Number.isSafeInteger(options.sessions) || options.sessions < 1)
      throw new RangeError('a pool needs at least one session');
    this.#source = source;
    this.#options = options;
    this.#limit = options.sessions;
    this.#freeOrdinals = Array.from({ length: options.sessions }, (_, index) => options.sessions - 1 - index);
  }

  get lent(): number {
    return this.#lent.size;
  }

  get open(): number {
    return this.#idle.length + this.#lent.size;
  }

  /** Includes the sessions that are being opened or closed, which the token may count. */
  get held(): number {
    return this.open + this.#opening + this.#closing;
  }

  get queued(): number {
    return this.#queue.length - this.#head;
  }

  get limit(): number {
    return this.#limit;
  }

  borrow(borrower: Borrower<H>): void {
    if (this.#closed) borrower.refused('TOKEN_UNREACHABLE', undefined);
    else if (this.queued >= this.#options.maxQueued) borrower.refused('QUEUE_FULL', undefined);
    else {
      this.#queue.push(borrower);
      this.#pump();
    }
  }

  /** Refuses a borrower that is still queued. Returns false if it has already left the queue. */
  cancel(borrower: Borrower<H>): boolean {
    const at = this.#queue.indexOf(borrower, this.#head);
    if (at < 0) return false;
    this.#queue.splice(at, 1);
    borrower.refused('CANCELLED', undefined);
    return true;
  }

  release(session: PooledSession<H>): void {
    this.#take(session);
    if (this.#closed || this.open >= this.#limit) this.#close(session);
    else this.#idle.push(session);
    this.#pump();
  }

  /** Closes a session after a failed operation, because its state is unknown. */
  discard(session: PooledSession<H>): void {
    this.#take(session);
    this.#close(session);
    this.#pump();
  }

  /** Closes the idle sessions after a reconnect, so that they do not fail one request each. */
  discardIdle(): void {
    for (const session of this.#idle.splice(0)) this.#close(session);
    this.#pump();
  }

  /**
   * Shrinks by one session, after the token refused one outside the pool with `error`. The pool keeps its last session.
   * Calls `ready` when the token has the room. The pool first waits for the sessions that it is opening or closing,
   * because it cannot know yet how many it holds, and an open in flight could take the room.
   */
  shrinkByOne(error: unknown, ready: () => void): void {
    this.#awaitingSettled.push(() => this.#giveUpOne(error, ready));
    this.#pump();
  }

  /** Closes a failed session, and puts `borrower` at the front of the queue for another. */
  replace(session: PooledSession<H>, borrower: Borrower<H>): void {
    this.#take(session);
    this.#close(session);
    if (this.#closed) borrower.refused('TOKEN_UNREACHABLE', undefined);
    else this.#queue.splice(this.#head, 0, borrower);
    this.#pump();
  }

  /** Refuses queued borrowers whose deadline has passed. The pool's owner calls this from a coarse timer. */
  refuseExpired(): void {
    const now = this.#options.now();
    const expired: Borrower<H>[] = [];
    const waiting: Borrower<H>[] = [];
    for (let at = this.#head; at < this.#queue.length; at += 1) {
      const borrower = this.#queue[at];
      if (borrower === undefined) continue;
      (borrower.deadline <= now ? expired : waiting).push(borrower);
    }
    if (expired.length === 0) return;
    this.#queue = waiting;
    this.#head = 0;
    for (const borrower of expired) borrower.refused('DEADLINE_EXCEEDED', undefined);
  }

  /** Refuses all queued borrowers and closes the idle sessions. Lent sessions are closed when they are returned. */
  close(): void {
    this.#closed = true;
    const waiting = this.#queue.slice(this.#head);
    this.#queue = [];
    this.#head = 0;
    for (const borrower of waiting) borrower?.refused('TOKEN_UNREACHABLE', undefined);
    for (const session of this.#idle.splice(0)) this.#close(session);
  }

  #take(session: PooledSession<H>): void {
    // A double return would let two borrowers share a session.
    if (!this.#lent.delete(session)) throw new Error(`session ${session.ordinal} is not lent`);
  }

  #close(session: PooledSession<H>): void {
    this.#freeOrdinals.push(session.ordinal);
    if (this.#source.offThread !== undefined) {
      this.#closing += 1;
      this.#source.offThread.close(session.handle, (error) => {
        this.#closing -= 1;
        if (error !== undefined) this.#options.closeFailed(error);
        this.#awaitingClose.shift()?.();
        this.#pump();
      });
      return;
    }
    try {
      this.#source.close(session.handle);
    } catch (error) {
      this.#options.closeFailed(error);
    }
    this.#awaitingClose.shift()?.();
  }

  #shrink(limit: number, error: unknown): void {
    this.#limit = Math.min(this.#limit, limit);
    this.#shrunkUntil = this.#options.now() + SHRUNK_MS;
    this.#options.shrunk?.(error);
  }

  #shrinkIfSettled(): void {
    while (this.#awaitingSettled.length > 0 && this.held === this.open) this.#awaitingSettled.shift()?.();
  }

  #giveUpOne(error: unknown, ready: () => void): void {
    const kept = this.open - this.#awaitingClose.length;
    this.#shrink(Math.max(kept - 1, 1), error);
    if (kept < 2) {
      ready();
      return;
    }
    this.#awaitingClose.push(ready);
    const idle = this.#idle.pop();
    if (idle !== undefined) this.#close(idle);
  }

  #growIfDue(): void {
    if (this.#limit === this.#options.sessions) return;
    if (this.#options.now() >= this.#shrunkUntil) this.#limit = this.#options.sessions;
  }

  /** If `granted` returns its session synchronously, this loop continues instead of recursing. */
  #pump(): void {
    if (this.#pumping) return;
    this.#pumping = true;
    try {
      this.#shrinkIfSettled();
      let at = this.#head;
      while (at < this.#queue.length) {
        const borrower = this.#queue[at]!;
        if (borrower.deadline <= this.#options.now()) {
          this.#unqueue(at);
          borrower.refused('DEADLINE_EXCEEDED', undefined);
          at = this.#head;
          continue;
        }
        const session = this.#find(borrower);
        if (session instanceof NoSession) {
          if (session.wait) {
            // This borrower must avoid the idle session, but a later borrower may be able to use it.
            if (this.#idle.length === 0) return;
            at += 1;
            continue;
          }
          this.#unqueue(at);
          borrower.refused('NO_SESSION', session.cause);
          at = this.#head;
          continue;
        }
        this.#unqueue(at);
        this.#lent.add(session);
        borrower.granted(session);
        at = this.#head;
      }
    } finally {
      this.#pumping = false;
    }
  }

  #unqueue(at: number): void {
    if (at === this.#head) {
      this.#queue[at] = undefined;
      this.#head += 1;
      if (this.#head === this.#queue.length) {
        this.#queue.length = 0;
        this.#head = 0;
      } else if (this.#head >= 1024) {
        this.#queue.splice(0, this.#head);
        this.#head = 0;
      }
    } else this.#queue.splice(at, 1);
  }

  #find(borrower: Borrower<H>): PooledSession<H> | NoSession {
    this.#growIfDue();
    const avoid = this.#limit > 1 ? borrower.notSession : -1;
    for (let at = this.#idle.length - 1; at >= 0; at -= 1) {
      if (this.#idle[at]!.ordinal === avoid) continue;
      if (at === this.#idle.length - 1) return this.#idle.pop()!;
      return this.#idle.splice(at, 1)[0]!;
    }
    if (this.#source.offThread !== undefined) {
      this.#openOffThread(this.#source.offThread);
      return WAIT;
    }
    if (this.open >= this.#limit) return WAIT;
    let handle: H;
    try {
      handle = this.#source.open();
    } catch (error) {
      if (this.open === 0 || !this.#source.mayBeLimit(error)) return new NoSession(false, error);
      this.#shrink(this.open, error);
      // With a limit of one, the borrower takes the session that it wanted to avoid.
      return this.#find(borrower);
    }
    return { handle, ordinal: this.#nextOrdinal(avoid) };
  }

  /** Starts to open one session for each waiting borrower, up to the limit. */
  #openOffThread(source: OffThreadSource<H>): void {
    while (this.#opening < this.queued && this.held < this.#limit) {
      this.#opening += 1;
      source.open(
        (handle) => {
          this.#opening -= 1;
          const session = { handle, ordinal: this.#nextOrdinal(-1) };
          if (this.#closed) this.#close(session);
          else this.#idle.push(session);
          this.#pump();
        },
        (error) => {
          this.#opening -= 1;
          this.#openFailed(error);
        },
      );
    }
  }

  #openFailed(error: unknown): void {
    const others = this.held;
    if (!this.#source.mayBeLimit(error)) this.#refuseFirst(1, error);
    else if (others > 0) this.#shrink(others, error);
    else {
      // Every concurrent call failed, so the lowered limit was no measure of the token. Each call stood for a borrower.
      this.#limit = this.#options.sessions;
      this.#refuseFirst(this.#limit, error);
    }
    this.#pump();
  }

  #refuseFirst(count: number, error: unknown): void {
    for (const borrower of this.#queue.splice(this.#head, count)) borrower?.refused('NO_SESSION', error);
  }

  #nextOrdinal(avoid: number): number {
    const last = this.#freeOrdinals.length - 1;
    // A new session must not reuse the ordinal that the borrower avoids.
    const at = this.#freeOrdinals[last] === avoid && last > 0 ? last - 1 : last;
    return this.#freeOrdinals.splice(at, 1)[0]!;
  }
}

class NoSession {
  readonly wait: boolean;
  readonly cause: unknown;
  constructor(wait: boolean, cause: unknown) {
    this.wait = wait;
    this.cause = cause;
  }
}

const WAIT = new NoSession(true, undefined);
