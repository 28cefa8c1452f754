// @module-tag heavy

import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Guard } from '../../../../policy/decision.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { asPort } from '../../../state/sqlite/port.ts';
import { GuardRows, type GuardStore } from '../../../state/tables/guard-rows.ts';
import { SqliteWriter } from '../../../state/tables/writes.ts';
import { decodeGuards, decodeSnapshot, encodeGuards, hashGuardValue, snapshotsOf } from './guard-entries.ts';
import { type GuardedEntry, type GuardLog, recoverGuards } from './guard-recovery.ts';
import { type GuardReservation, Guards } from './guards.ts';

const KEY = 'validator/consensus';
const A = hashGuardValue('content a');
const B = hashGuardValue('content b');
const rising = (value: bigint): Guard => ({ id: 'r seq', kind: 'monotonic', value });
const once = (value: string): Guard => ({ id: 'r subject', kind: 'unique', value });

let directory: string;
let stores: StateStore[];
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-guards-'));
  stores = [];
});
afterEach(() => {
  for (const store of stores) store.close();
  rmSync(directory, { recursive: true });
});

function open(name = 'state', maxValues?: number): Guards {
  const store = new StateStore(join(directory, `${name}.db`));
  stores.push(store);
  return new Guards(new SqliteWriter(store), maxValues);
}

/** Simulates a crash by opening a copy of the current database files. */
function afterCrash(name = 'state'): Guards {
  for (const suffix of ['', '-wal'])
    cpSync(join(directory, `${name}.db${suffix}`), join(directory, `${name}-after.db${suffix}`));
  return open(`${name}-after`);
}

interface Hold {
  keep(): void;
  release(): Promise<void>;
}

/** Awaits a reservation in the most recently opened store. */
async function reserved(reserving: Promise<GuardReservation>): Promise<Hold> {
  const reservation = await reserving;
  if (!reservation.ok) throw new Error(reservation.message);
  return holdOf(reservation);
}
function holdOf({ keep, returns }: GuardReservation & { readonly ok: true }): Hold {
  const writer = new SqliteWriter(stores.at(-1)!);
  const left = [...returns];
  return { keep, release: () => writer.write(left.splice(0)) };
}

/** The guard history of the most recently opened store. */
const histories = (): GuardStore => asPort(new GuardRows(stores.at(-1)!));

describe('monotonic guards', () => {
  it('requires an increasing value, separately for each key and guard', async () => {
    const guards = open();
    (await reserved(guards.reserve([rising(5n)], KEY, A))).keep();
    expect(await guards.reserve([rising(5n)], KEY, B)).toMatchObject({ ok: false, guard: rising(5n) });
    expect((await guards.reserve([rising(4n)], KEY, A)).ok).toBe(false);
    expect((await guards.reserve([rising(-1n)], KEY, A)).ok).toBe(false);
    expect((await guards.reserve([rising(4n)], 'another/key', B)).ok).toBe(true);
    expect((await guards.reserve([{ ...rising(4n), id: 'another guard' }], KEY, B)).ok).toBe(true);
    expect((await guards.reserve([rising(6n)], KEY, B)).ok).toBe(true);
  });

  it('compares guard values without losing precision up to 2^63 - 1, and rejects larger or non-numeric ones', async () => {
    const guards = open();
    (await reserved(guards.reserve([rising(2n ** 63n - 2n)], KEY, A))).keep();
    expect((await guards.reserve([rising(2n ** 63n - 2n)], KEY, B)).ok).toBe(false);
    expect((await guards.reserve([rising(2n ** 63n - 1n)], KEY, B)).ok).toBe(true);
    expect((await guards.reserve([rising(2n ** 63n)], KEY, A)).ok).toBe(false);
    expect((await guards.reserve([{ id: 'r', kind: 'monotonic', value: '7' }], KEY, A)).ok).toBe(false);
  });

  it('after a reservation of 9 is cancelled, still rejects the already used value 5 and accepts 6', async () => {
    const guards = open();
    (await reserved(guards.reserve([rising(5n)], KEY, A))).keep();
    await (await reserved(guards.reserve([rising(9n)], KEY, B))).release();
    expect((await guards.reserve([rising(5n)], KEY, B)).ok).toBe(false);
    expect((await guards.reserve([rising(6n)], KEY, B)).ok).toBe(true);
  });

  it('requires a value above the highest one used, even if a later, higher reservation was cancelled before that use finished', async () => {
    const guards = open();
    const six = await reserved(guards.reserve([rising(6n)], KEY, A));
    const eight = await reserved(guards.reserve([rising(8n)], KEY, A));
    const seven = await guards.reserve([rising(7n)], KEY, A);
    expect(seven.ok).toBe(false);
    await eight.release();
    six.keep();
    expect((await guards.reserve([rising(6n)], KEY, B)).ok).toBe(false);
    expect((await guards.reserve([rising(7n)], KEY, B)).ok).toBe(true);
  });

  it('still rejects the last signed value after requests with higher values are cancelled, but allows a cancelled value again', async () => {
    const guards = open();
    (await reserved(guards.reserve([rising(5n)], KEY, A))).keep();
    const six = await reserved(guards.reserve([rising(6n)], KEY, A));
    const seven = await reserved(guards.reserve([rising(7n)], KEY, A));
    await seven.release();
    await six.release();
    expect((await guards.reserve([rising(5n)], KEY, B)).ok).toBe(false);
    expect((await guards.reserve([rising(6n)], KEY, B)).ok).toBe(true);
  });

  it('keeps at most two database rows for a guard after 200 increasing values', async () => {
    const guards = open();
    for (let i = 1n; i <= 200n; i++) (await reserved(guards.reserve([rising(i)], KEY, A))).keep();
    const { rows } = stores[0]!.sql('SELECT count(*) AS rows FROM guard_number').get() as { rows: number };
    expect(rows).toBeLessThanOrEqual(2);
  });
});

describe('unique guards', () => {
  it('allows each value once per key', async () => {
    const guards = open();
    (await reserved(guards.reserve([once('x')], KEY, A))).keep();
    expect(await guards.reserve([once('x')], KEY, B)).toMatchObject({ ok: false, guard: once('x') });
    expect((await guards.reserve([once('y')], KEY, B)).ok).toBe(true);
    expect((await guards.reserve([once('x')], 'another/key', B)).ok).toBe(true);
  });

  it('allows a value again if the request that reserved it is known not to have signed', async () => {
    const guards = open();
    await (await reserved(guards.reserve([once('x')], KEY, A))).release();
    expect((await guards.reserve([once('x')], KEY, B)).ok).toBe(true);
  });

  it('rejects new values once its store is full, and still blocks the reuse of stored values for other content', async () => {
    const guards = open('state', 2);
    (await reserved(guards.reserve([once('x')], KEY, A))).keep();
    await (await reserved(guards.reserve([once('y')], KEY, A))).release();
    (await reserved(guards.reserve([once('y')], KEY, A))).keep();
    expect((await guards.reserve([once('z')], KEY, A)).ok).toBe(false);
    expect((await guards.reserve([once('y')], KEY, A)).ok).toBe(true);
    expect((await guards.reserve([once('y')], KEY, B)).ok).toBe(false);
  });
});

describe('guard reservations', () => {
  it("reserves none of a request's guard values if one of them is already used", async () => {
    const guards = open();
    (await reserved(guards.reserve([once('x')], KEY, A))).keep();
    expect(await guards.reserve([rising(5n), once('x')], KEY, B)).toMatchObject({
      ok: false,
      guard: once('x'),
    });
    expect((await guards.reserve([rising(5n), once('y')], KEY, B)).ok).toBe(true);
  });

  it('a guard value that was reserved before a crash can afterwards be used only to sign the same content', async () => {
    const guards = open();
    await guards.reserve([rising(5n), once('x')], KEY, A);
    const after = afterCrash();
    expect((await after.reserve([rising(5n)], KEY, B)).ok).toBe(false);
    expect((await after.reserve([once('x')], KEY, B)).ok).toBe(false);
    const again = await reserved(after.reserve([rising(5n), once('x')], KEY, A));
    // The second try did not run; the first may have.
    await again.release();
    expect((await after.reserve([rising(5n)], KEY, B)).ok).toBe(false);
    expect((await after.reserve([once('x')], KEY, B)).ok).toBe(false);
    expect((await after.reserve([rising(5n), once('x')], KEY, A)).ok).toBe(true);
  });

  it('treats a guard value as used if one of two concurrent identical requests may have signed, even if the other did not', async () => {
    const both = [rising(5n), once('x')];
    for (const order of ['kept first', 'released first'] as const) {
      const guards = open(order);
      const first = await reserved(guards.reserve(both, KEY, A));
      const second = await reserved(guards.reserve(both, KEY, A));
      if (order === 'kept first') first.keep();
      await second.release();
      if (order === 'released first') first.keep();
      expect((await guards.reserve([rising(5n)], KEY, B)).ok).toBe(false);
      expect((await guards.reserve([once('x')], KEY, B)).ok).toBe(false);
    }
  });

  it('a uniqueness guard allows a value again only after every concurrent request that reserved it has released it', async () => {
    const guards = open();
    const first = await reserved(guards.reserve([once('x')], KEY, A));
    const second = await reserved(guards.reserve([once('x')], KEY, A));
    await first.release();
    await first.release();
    expect((await guards.reserve([once('x')], KEY, B)).ok).toBe(false);
    await second.release();
    second.keep();
    expect((await guards.reserve([once('x')], KEY, B)).ok).toBe(true);
  });

  it('a replay guard accepts no new value and frees no reserved value while its database is unwritable', async () => {
    const guards = open();
    const reservation = await reserved(guards.reserve([once('x')], KEY, A));
    stores[0]!.close();
    stores = [];
    await expect(reservation.release()).rejects.toThrow();
    await expect(guards.reserve([once('y')], KEY, A)).rejects.toMatchObject({ reason: 'BUSY' });
    const next = open();
    expect((await next.reserve([once('x')], KEY, B)).ok).toBe(false);
    await expect(next.reserve([once('z')], KEY, new Uint8Array(3))).rejects.toThrow(TypeError);
  });

  it('never allows two different messages with the same guard value, under random interleavings and crashes', async () => {
    const step = fc.oneof(
      fc.record({
        kind: fc.constant('reserve' as const),
        value: fc.integer({ min: 1, max: 4 }),
        content: fc.constantFrom(A, B),
      }),
      fc.record({
        kind: fc.constantFrom('runs' as const, 'unknown' as const, 'fails' as const),
        which: fc.nat(5),
      }),
      fc.constant({ kind: 'crash' as const }),
    );
    let run = 0;
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 25 }), async (steps) => {
        let name = `run${run++}`;
        let guards = open(name);
        let underWay: { value: number; content: Uint8Array; hold: Hold }[] = [];
        const signed = new Map<number, Uint8Array>();
        let highest = 0;
        for (const now of steps) {
          if (now.kind === 'reserve') {
            const reservation = await guards.reserve(
              [rising(BigInt(now.value)), once(String(now.value))],
              KEY,
              now.content,
            );
            if (!reservation.ok) continue;
            // The admitted content may now be signed at any time.
            const other = signed.get(now.value);
            if (other !== undefined) expect(other).toBe(now.content);
            expect(now.value).toBeGreaterThanOrEqual(highest);
            underWay.push({ ...now, hold: holdOf(reservation) });
          } else if (now.kind === 'crash') {
            // Any request in flight may have been signed.
            for (const { value, content } of underWay) {
              signed.set(value, content);
              highest = Math.max(highest, value);
            }
            underWay = [];
            guards = afterCrash(name);
            name = `${name}-after`;
          } else {
            const [use] = underWay.splice(now.which % Math.max(1, underWay.length), 1);
            if (use === undefined) continue;
            if (now.kind === 'fails') await use.hold.release();
            else {
              use.hold.keep();
              if (signed.has(use.value)) expect(signed.get(use.value)).toBe(use.content);
              signed.set(use.value, use.content);
              highest = Math.max(highest, use.value);
            }
          }
        }
      }),
      { numRuns: 40 },
    );
  });
});

describe('guard recovery from the audit log', () => {
  class FakeLog implements GuardLog {
    readonly entries: GuardedEntry[] = [];
    get size(): number {
      return this.entries.length;
    }
    append(guards: GuardedEntry['guards'], content?: Uint8Array): void {
      this.entries.push({
        leafIndex: this.size,
        time: '2026-11-21T00:00:00.000Z',
        key: KEY,
        guards,
        content,
      });
    }
    async *read(fromLeaf: number): AsyncGenerator<GuardedEntry> {
      yield* this.entries.slice(fromLeaf);
    }
  }

  it('restores used guard values that are in the audit log but missing from the state database', async () => {
    const log = new FakeLog();
    const first = open('first');
    for (let i = 1n; i <= 5n; i++) {
      (await reserved(first.reserve([rising(i), once(`v${i}`)], KEY, A))).keep();
      log.append(
        [
          { guard: 'r seq', kind: 'monotonic', value: i },
          { guard: 'r subject', kind: 'unique', hash: hashGuardValue(`v${i}`) },
        ],
        A,
      );
      if (i === 3n) await histories().absorb([], log.size);
    }
    expect(await recoverGuards(histories(), log)).toEqual({
      fromLeaf: 3,
      missing: 0,
      firstMissing: undefined,
      isAheadOfLog: false,
    });
    const long: Guard = { id: `r/unique/${'x'.repeat(500)}`, kind: 'unique', value: 'z' };
    (await reserved(first.reserve([long], KEY, A))).keep();
    log.append(decodeGuards(encodeGuards([long])), A);
    expect(await recoverGuards(histories(), log)).toMatchObject({ missing: 0 });
    log.entries.pop();
    const lost = open('lost');
    expect(await recoverGuards(histories(), log)).toMatchObject({
      fromLeaf: 0,
      missing: 10,
      firstMissing: { leafIndex: 0 },
    });
    expect((await lost.reserve([rising(5n)], KEY, B)).ok).toBe(false);
    expect((await lost.reserve([once('v2')], KEY, B)).ok).toBe(false);
    expect((await lost.reserve([rising(5n), once('v5')], KEY, A)).ok).toBe(true);
    expect(await recoverGuards(histories(), log)).toMatchObject({ fromLeaf: 5, missing: 0 });
  });

  it("a `unique` guard rejects a used value even for a retry if the value's audit entry lacks the hash of the signed content", async () => {
    const log = new FakeLog();
    log.append([{ guard: 'r subject', kind: 'unique', hash: hashGuardValue('x') }]);
    const guards = open();
    await recoverGuards(histories(), log);
    expect((await guards.reserve([once('x')], KEY, A)).ok).toBe(false);
    expect((await guards.reserve([once('y')], KEY, A)).ok).toBe(true);
  });

  it('rescans the entire audit log if the state database claims to have seen more entries than the log has', async () => {
    const log = new FakeLog();
    log.append([{ guard: 'r seq', kind: 'monotonic', value: 9n }]);
    open();
    await histories().absorb([], 100);
    expect(await recoverGuards(histories(), log)).toMatchObject({
      isAheadOfLog: true,
      fromLeaf: 0,
      missing: 1,
    });
  });

  it('restores monotonic values from a snapshot', async () => {
    const guards = open();
    (await reserved(guards.reserve([rising(77n), once('x')], KEY, A))).keep();
    const [list] = [...snapshotsOf(await histories().heads())];
    const log = new FakeLog();
    for (const { key, ...logged } of decodeSnapshot(list)) {
      expect(key).toBe(KEY);
      log.append([logged]);
    }
    const lost = open('lost');
    expect(await recoverGuards(histories(), log)).toMatchObject({ missing: 1 });
    expect((await lost.reserve([rising(77n)], KEY, A)).ok).toBe(false);
    expect((await lost.reserve([rising(78n)], KEY, A)).ok).toBe(true);
  });
});
