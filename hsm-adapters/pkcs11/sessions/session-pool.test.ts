import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  type Borrower,
  type PooledSession,
  type Refusal,
  SessionPool,
  type SessionSource,
  SHRUNK_MS,
} from './session-pool.ts';

/** Issues numeric handles, and throws if one is closed twice. */
class FakeSource implements SessionSource<number> {
  readonly open_ = new Set<number>();
  readonly everOpened: number[] = [];
  tokenLimit = Number.POSITIVE_INFINITY;
  fails = false;

  open(): number {
    if (this.fails) throw new Error('token away');
    if (this.open_.size >= this.tokenLimit) throw new Error('limit');
    const handle = this.everOpened.length + 1;
    this.everOpened.push(handle);
    this.open_.add(handle);
    return handle;
  }

  close(handle: number): void {
    if (!this.open_.delete(handle)) throw new Error(`session ${handle} closed twice`);
  }

  mayBeLimit(error: unknown): boolean {
    return (error as Error).message === 'limit';
  }
}

class FakeBorrower implements Borrower<number> {
  readonly deadline: number;
  readonly notSession: number;
  session: PooledSession<number> | undefined;
  refusal: Refusal | undefined;
  onGranted: ((session: PooledSession<number>) => void) | undefined;

  constructor(options: { deadline?: number; notSession?: number } = {}) {
    this.deadline = options.deadline ?? Number.POSITIVE_INFINITY;
    this.notSession = options.notSession ?? -1;
  }

  granted(session: PooledSession<number>): void {
    expect([this.session, this.refusal]).toEqual([undefined, undefined]);
    this.session = session;
    this.onGranted?.(session);
  }

  refused(reason: Refusal): void {
    expect([this.session, this.refusal]).toEqual([undefined, undefined]);
    this.refusal = reason;
  }
}

function makePool(sessions: number, maxQueued = 100) {
  const source = new FakeSource();
  const clock = { now: 0 };
  const closeFailed = (error: unknown) => {
    throw error;
  };
  const pool = new SessionPool<number>(source, { sessions, maxQueued, now: () => clock.now, closeFailed });
  const borrow = (options: { deadline?: number; notSession?: number } = {}) => {
    const borrower = new FakeBorrower(options);
    pool.borrow(borrower);
    return borrower;
  };
  return { pool, source, clock, borrow };
}

describe('session pool', () => {
  it('opens sessions only when needed, and lends the same one again', () => {
    const { pool, source, borrow } = makePool(4);
    expect(source.everOpened).toEqual([]);
    for (let round = 0; round < 5; round += 1) pool.release(borrow().session!);
    expect(source.everOpened).toEqual([1]);
  });

  it('gives released sessions to waiting requests in arrival order', () => {
    const { pool, borrow } = makePool(1);
    const [first, second, third] = [borrow(), borrow(), borrow()];
    expect(second.session).toBeUndefined();
    pool.release(first.session!);
    expect([second.session !== undefined, third.session]).toEqual([true, undefined]);
    pool.release(second.session!);
    expect(third.session).toBeDefined();
  });

  it('never reuses a discarded session', () => {
    const { pool, source, borrow } = makePool(1);
    const first = borrow();
    pool.discard(first.session!);
    const second = borrow();
    expect(second.session?.handle).not.toBe(first.session?.handle);
    expect(source.open_.size).toBe(1);
  });

  it("gives a discarded session's replacement to the retrying request, ahead of queued borrowers", () => {
    const { pool, source, borrow } = makePool(1);
    const first = borrow();
    const waiting = borrow();
    const again = new FakeBorrower();
    pool.replace(first.session!, again);
    const fresh = again.session!;
    expect([source.open_.has(first.session!.handle), waiting.session]).toEqual([false, undefined]);
    pool.release(fresh);
    expect(waiting.session).toBe(fresh);
  });

  it('throws if a session is returned twice', () => {
    const { pool, borrow } = makePool(2);
    const { session } = borrow();
    pool.release(session!);
    expect(() => pool.release(session!)).toThrow('not lent');
  });

  it('rejects a request for a session with QUEUE_FULL if too many are already waiting', () => {
    const { borrow } = makePool(1, 2);
    expect([borrow(), borrow(), borrow(), borrow()].map(({ refusal }) => refusal)).toEqual([
      undefined,
      undefined,
      undefined,
      'QUEUE_FULL',
    ]);
  });

  it('rejects a queued request whose deadline has passed, either when the queue is checked or when a session becomes free', () => {
    const { pool, clock, borrow } = makePool(1);
    const first = borrow();
    const inTurn = borrow({ deadline: 10 });
    const patient = borrow();
    clock.now = 10;
    pool.release(first.session!);
    expect([inTurn.refusal, patient.session !== undefined]).toEqual(['DEADLINE_EXCEEDED', true]);
    const swept = borrow({ deadline: 20 });
    const behind = borrow();
    clock.now = 20;
    pool.refuseExpired();
    expect([swept.refusal, behind.refusal]).toEqual(['DEADLINE_EXCEEDED', undefined]);
    pool.release(patient.session!);
    expect(behind.session).toBeDefined();
  });

  it('cancels a request that is waiting for a session, but not one that already has a session', () => {
    const { pool, borrow } = makePool(1);
    const [first, second] = [borrow(), borrow()];
    expect([pool.cancel(second), second.refusal, pool.cancel(second)]).toEqual([true, 'CANCELLED', false]);
    expect([pool.cancel(first), first.refusal]).toEqual([false, undefined]);
  });

  it('does not give a request the session that it excludes, unless the pool has only one session', () => {
    const two = makePool(2);
    const first = two.borrow();
    const avoided = first.session!.ordinal;
    two.pool.release(first.session!);
    const other = two.borrow({ notSession: avoided });
    expect(other.session?.ordinal).not.toBe(avoided);
    const waits = two.borrow({ notSession: other.session!.ordinal });
    expect(waits.session?.ordinal).toBe(avoided);
    const one = makePool(1);
    expect(one.borrow({ notSession: 0 }).session?.ordinal).toBe(0);
  });

  it('gives a free session to the second queued request if the first one asked to avoid that session', () => {
    const { pool, borrow } = makePool(2);
    const [first, second] = [borrow(), borrow()];
    const picky = borrow({ notSession: first.session!.ordinal });
    const easy = borrow();
    pool.release(first.session!);
    expect([picky.session, easy.session?.ordinal]).toEqual([undefined, first.session!.ordinal]);
    pool.release(second.session!);
    expect(picky.session?.ordinal).toBe(second.session!.ordinal);
  });

  it('shrinks to the token’s session limit', () => {
    const { pool, source, borrow } = makePool(8);
    source.tokenLimit = 2;
    const [first, , third] = [borrow(), borrow(), borrow()];
    expect([third.session, third.refusal, pool.limit]).toEqual([undefined, undefined, 2]);
    pool.release(first.session!);
    expect(third.session).toBeDefined();
  });

  it('grows again after a while, and shrinks again if the token is still full', () => {
    const { pool, source, clock, borrow } = makePool(4);
    source.tokenLimit = 1;
    borrow();
    borrow();
    source.tokenLimit = 3;
    clock.now = SHRUNK_MS - 1;
    borrow();
    expect([pool.lent, pool.queued]).toEqual([1, 2]);
    clock.now = SHRUNK_MS;
    borrow();
    expect([pool.lent, pool.queued, pool.limit]).toEqual([3, 1, 3]);
  });

  it('lends the excluded session if the token refuses a second one', () => {
    const { pool, source, borrow } = makePool(4);
    source.tokenLimit = 1;
    pool.release(borrow().session!);
    expect(borrow({ notSession: 0 }).session?.ordinal).toBe(0);
  });

  it("reports the token's refusal once its last session has failed", () => {
    const { pool, source, borrow } = makePool(4);
    const first = borrow();
    source.tokenLimit = 0;
    const second = borrow();
    expect(second.refusal).toBeUndefined();
    pool.discard(first.session!);
    expect(second.refusal).toBe('NO_SESSION');
  });

  it('`shrinkByOne` closes an idle session at once and a lent one when it returns, but never its last', () => {
    const { pool, source, borrow } = makePool(4);
    const [first, second, third] = [borrow(), borrow(), borrow()];
    const left: number[] = [];
    const shrink = () => pool.shrinkByOne(new Error('limit'), () => left.push(source.open_.size));
    pool.release(first.session!);
    shrink();
    shrink();
    expect(left).toEqual([2]);
    const waiting = borrow();
    pool.release(second.session!);
    expect([left, waiting.session]).toEqual([[2, 1], undefined]);
    shrink();
    expect(left).toEqual([2, 1, 1]);
    pool.release(third.session!);
    expect(waiting.session).toBe(third.session);
  });

  it('`shrinkByOne` closes one lent session for each caller', () => {
    const { pool, source, borrow } = makePool(3);
    const borrowers = [borrow(), borrow(), borrow()];
    const left: number[] = [];
    for (const _ of [1, 2]) pool.shrinkByOne(new Error('limit'), () => left.push(source.open_.size));
    for (const { session } of borrowers) pool.release(session!);
    expect(left).toEqual([2, 1]);
  });

  it('reports NO_SESSION if no session can be opened', () => {
    const { source, borrow } = makePool(2);
    source.fails = true;
    expect(borrow().refusal).toBe('NO_SESSION');
    source.fails = false;
    expect(borrow().session).toBeDefined();
  });

  it('a closed pool rejects waiting and new requests for a session, and closes sessions as they are returned', () => {
    const { pool, source, borrow } = makePool(1);
    const [first, second] = [borrow(), borrow()];
    pool.close();
    expect([second.refusal, borrow().refusal]).toEqual(['TOKEN_UNREACHABLE', 'TOKEN_UNREACHABLE']);
    pool.release(first.session!);
    expect(source.open_.size).toBe(0);
  });

  it('goes through a long queue of failures without deep recursion', () => {
    const { pool, borrow } = makePool(1, 100_000);
    const first = borrow();
    const failing = Array.from({ length: 50_000 }, () => {
      const borrower = new FakeBorrower();
      borrower.onGranted = (session) => pool.discard(session);
      pool.borrow(borrower);
      return borrower;
    });
    pool.release(first.session!);
    expect(failing.every(({ session }) => session !== undefined)).toBe(true);
    expect(pool.lent).toBe(0);
  });

  it('never lends a session twice, reuses a discarded one or exceeds its size under random operations', async () => {
    const step = fc.oneof(
      fc.record({
        kind: fc.constant('borrow' as const),
        notSession: fc.integer({ min: -1, max: 4 }),
        wait: fc.nat(5),
      }),
      fc.record({
        kind: fc.constantFrom('release' as const, 'discard' as const, 'replace' as const, 'cancel' as const),
        pick: fc.nat(),
      }),
      fc.record({ kind: fc.constant('pass' as const), time: fc.nat(3) }),
      fc.record({
        kind: fc.constant('token' as const),
        limit: fc.integer({ min: 1, max: 5 }),
        fails: fc.boolean(),
      }),
    );
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 4 }), fc.array(step, { maxLength: 80 }), (sessions, steps) => {
        const { pool, source, clock, borrow } = makePool(sessions, 6);
        const borrowers: FakeBorrower[] = [];
        const returned = new Set<FakeBorrower>();
        const dead = new Set<number>();
        const holders = () => borrowers.filter((each) => each.session !== undefined && !returned.has(each));
        for (const each of steps) {
          if (each.kind === 'borrow') {
            borrowers.push(borrow({ notSession: each.notSession, deadline: clock.now + each.wait }));
          } else if (each.kind === 'pass') {
            clock.now += each.time;
            pool.refuseExpired();
          } else if (each.kind === 'token') {
            source.tokenLimit = each.limit;
            source.fails = each.fails;
          } else if (each.kind === 'cancel') {
            const waiting = borrowers.filter(
              ({ session, refusal }) => session === undefined && refusal === undefined,
            );
            if (waiting.length > 0) expect(pool.cancel(waiting[each.pick % waiting.length]!)).toBe(true);
          } else {
            const held = holders();
            const holder = held[each.pick % held.length];
            if (holder === undefined) continue;
            const session = holder.session!;
            returned.add(holder);
            if (each.kind !== 'release') dead.add(session.handle);
            if (each.kind !== 'replace') pool[each.kind](session);
            else {
              borrowers.push(new FakeBorrower());
              pool.replace(session, borrowers.at(-1)!);
            }
          }
          const lent = holders().map(({ session }) => session!);
          expect(new Set(lent.map(({ handle }) => handle)).size).toBe(lent.length);
          expect(new Set(lent.map(({ ordinal }) => ordinal)).size).toBe(lent.length);
          expect(lent.every(({ handle }) => !dead.has(handle) && source.open_.has(handle))).toBe(true);
          expect(lent.every(({ ordinal }) => ordinal >= 0 && ordinal < sessions)).toBe(true);
          expect(pool.lent).toBe(lent.length);
          expect(source.open_.size).toBe(pool.open);
          expect(pool.open).toBeLessThanOrEqual(sessions);
          expect(pool.queued).toBe(
            borrowers.filter(({ session, refusal }) => session === undefined && refusal === undefined).length,
          );
        }
      }),
      { numRuns: 300 },
    );
  });
});

describe('a pool that opens and closes sessions off the main thread', () => {
  function remotePool(sessions: number) {
    const source = new FakeSource();
    const calls: (() => void)[] = [];
    const offThread: SessionSource<number>['offThread'] = {
      open: (opened, failed) =>
        void calls.push(() => {
          let handle: number;
          try {
            handle = source.open();
          } catch (error) {
            return failed(error);
          }
          opened(handle);
        }),
      close: (handle, done) => void calls.push(() => done(source.close(handle))),
    };
    const blocks = () => expect.unreachable('a call on the main thread');
    const pool = new SessionPool<number>(
      { open: blocks, close: blocks, mayBeLimit: source.mayBeLimit, offThread },
      { sessions, maxQueued: 100, now: () => 0, closeFailed: blocks },
    );
    const borrow = (options = {}) => {
      const borrower = new FakeBorrower(options);
      pool.borrow(borrower);
      return borrower;
    };
    const settle = () => {
      while (calls.length > 0) calls.shift()!();
    };
    return { pool, source, calls, borrow, settle };
  }

  it('opens sessions concurrently, one per borrower up to the limit', () => {
    const { calls, borrow, settle } = remotePool(3);
    const borrowers = [borrow(), borrow(), borrow(), borrow()];
    expect(calls).toHaveLength(3);
    settle();
    expect(borrowers.map(({ session }) => session?.ordinal)).toEqual([0, 1, 2, undefined]);
  });

  it('waits for a discarded session to close before opening its replacement', () => {
    const { pool, calls, borrow, settle } = remotePool(1);
    const [first, second] = [borrow(), borrow()];
    settle();
    pool.discard(first.session!);
    expect(calls).toHaveLength(1);
    settle();
    expect(second.session?.handle).toBe(2);
  });

  it.each([0, 1, 2])(
    "shrinks to a token's limit of %i sessions, and reports NO_SESSION if that limit is zero",
    (limit) => {
      const { pool, source, borrow, settle } = remotePool(4);
      source.tokenLimit = limit;
      const borrowers = [borrow(), borrow(), borrow(), borrow()];
      settle();
      expect([pool.lent, pool.limit]).toEqual([limit, limit || 4]);
      expect(borrowers.filter(({ refusal }) => refusal === 'NO_SESSION')).toHaveLength(limit === 0 ? 4 : 0);
    },
  );

  it('reports a token that refuses every session, although new borrowers keep arriving', () => {
    const { source, calls, borrow } = remotePool(4);
    source.tokenLimit = 0;
    const first = [borrow(), borrow(), borrow(), borrow()];
    for (const _ of first) {
      calls.shift()!();
      borrow();
    }
    expect(first.map(({ refusal }) => refusal)).toEqual(Array(4).fill('NO_SESSION'));
  });

  it('opens a second session for a request that excludes the only idle one', () => {
    const { borrow, settle } = remotePool(2);
    const picky = borrow({ notSession: 0 });
    settle();
    expect(picky.session?.ordinal).toBe(1);
  });

  it('closes a session that opens after the pool has closed', () => {
    const { pool, source, borrow, settle } = remotePool(2);
    borrow();
    pool.close();
    settle();
    expect([source.everOpened.length, source.open_.size]).toEqual([1, 0]);
  });
});
