/** The conformance suite for cluster journals. */

import { randomBytes } from 'node:crypto';
import { describe, expect, onTestFinished, test } from 'vitest';
import {
  type Journal,
  nextRoot,
  PIECE_BYTES,
  type Position,
  recordId,
  type Signed,
  type SnapshotUpload,
} from '../../../broker/state/cluster/journal.ts';

export const BASE: Position = { version: 0, root: 'ab'.repeat(32) };

export function signed(text: string, origin = 'a'): Signed {
  return { origin, body: Buffer.from(text), signature: Buffer.alloc(64, text) };
}

export function upload(version: number, content: Uint8Array): SnapshotUpload {
  async function* pieces(): AsyncIterable<Uint8Array> {
    for (let at = 0; at < content.length; at += PIECE_BYTES) yield content.subarray(at, at + PIECE_BYTES);
  }
  return { version, statement: signed(`snapshot ${version}`), content: pieces() };
}

export async function download(journal: Journal, statement: Signed): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(journal.readSnapshot(statement)));
}

/** Initialises the journal, as a cluster's first broker does. */
export async function found(journal: Journal): Promise<void> {
  const { epoch } = await journal.poll(0);
  await journal.rewrite({ epoch, headVersion: 0, cluster: 'test 1', base: BASE });
}

/** Reads the current head and appends after it. */
export async function append(
  journal: Journal,
  records: readonly Signed[],
  more: Partial<Parameters<Journal['append']>[0]> = {},
): ReturnType<Journal['append']> {
  const { epoch, head: from } = await journal.poll(0);
  return journal.append({
    epoch,
    from,
    records,
    isAtHead: false,
    isUrgent: false,
    waitsForStandby: true,
    ...more,
  });
}

/** @param empty creates an empty database, and returns a function that connects to it */
export function describeJournal(name: string, empty: () => Promise<() => Journal>): void {
  async function two(isFounded = true): Promise<readonly [Journal, Journal]> {
    const connect = await empty();
    const both = [connect(), connect()] as const;
    for (const journal of both) onTestFinished(() => journal.close());
    if (isFounded) await found(both[0]);
    return both;
  }
  const [A, B, C] = [signed('first'), signed('\0second é', 'b"{,}\\'), signed('third')];
  const snapshot = (version: number) => upload(version, Buffer.from(`of ${version}`));

  describe(`the journal: ${name}`, () => {
    test('starts empty, rejects records until initialised, and is initialised only once', async () => {
      const both = await two(false);
      const looks = await Promise.all(both.map((journal) => journal.poll(0)));
      const nothing = {
        cluster: undefined,
        base: 0,
        head: { version: 0 },
        rootAtFrom: undefined,
        heartbeats: [],
      };
      expect(looks).toMatchObject([nothing, nothing]);
      expect((await append(both[0], [A])).records).toEqual([]);
      expect(looks[0]?.snapshot).toBeUndefined();
      expect(await Array.fromAsync(both[0].readSnapshot(A))).toEqual([]);
      const { epoch } = looks[0]!;
      await both[0].rewrite({ epoch, headVersion: 0, cluster: 'first', base: BASE });
      await both[1].rewrite({ epoch, headVersion: 0, cluster: 'second', base: BASE });
      expect(await both[1].poll(0)).toMatchObject({ cluster: 'first', head: BASE, rootAtFrom: BASE.root });
    });

    test('numbers and hash-chains records, and returns their exact bytes', async () => {
      const [one, other] = await two();
      const first = nextRoot(BASE.root, recordId(A));
      const head = { version: 2, root: nextRoot(first, recordId(B)) };
      const records = [
        { ...A, version: 1 },
        { ...B, version: 2 },
      ];
      expect(await append(one, [A, B])).toMatchObject({ head, rootAtFrom: BASE.root, records });
      expect(await other.poll(1)).toMatchObject({ head, rootAtFrom: first, records: records.slice(1) });
      expect(await other.poll(3)).toMatchObject({ head, rootAtFrom: undefined, records: [] });
    });

    test('deduplicates records', async () => {
      const [one, other] = await two();
      await append(one, [A, A]);
      const { records } = await append(other, [A, B], { from: BASE });
      expect(records).toEqual([
        { ...A, version: 1 },
        { ...B, version: 2 },
      ]);
    });

    test("appends nothing if the journal's epoch, history or latest record differs from the one that the writer expects", async () => {
      const [one] = await two();
      await append(one, [A]);
      for (const more of [
        { epoch: 'another' },
        { from: { version: 1, root: BASE.root } },
        { from: { version: 2, root: BASE.root } },
        { from: BASE, isAtHead: true },
      ])
        expect((await append(one, [B], more)).head.version).toBe(1);
      expect((await append(one, [B], { isAtHead: true })).head.version).toBe(2);
    });

    test('orders concurrent appends without gaps', async () => {
      const both = await two();
      await Promise.all(
        both.map(async (journal, who) => {
          for (let i = 0; i < 20; i++) await append(journal, [signed(`${who} ${i}`)]);
        }),
      );
      const { records, head } = await both[0].poll(0);
      expect(records.map(({ version }) => version)).toEqual(Array.from({ length: 40 }, (_, i) => i + 1));
      expect(records.map(recordId).reduce(nextRoot, BASE.root)).toBe(head.root);
    });

    test('paginates many or large records', async () => {
      const [one] = await two();
      const sent = Array.from({ length: 600 }, (_, i) => ({
        ...A,
        body: randomBytes(i < 2 ? 1_100_000 : 16),
      }));
      await append(one, sent);
      const ids: string[] = [];
      for (let pages = 0; pages < 10; pages++)
        ids.push(...(await one.poll(ids.length)).records.map(recordId));
      expect(ids).toEqual(sent.map(recordId));
      expect((await one.poll(0)).records.length).toBeLessThan(600);
    });

    test('keeps the latest heartbeat of each broker', async () => {
      const [one, other] = await two();
      for (const heartbeat of [A, B, C]) await one.beat(heartbeat, false);
      const { heartbeats } = await other.poll(0);
      expect(heartbeats.toSorted((x, y) => x.origin.localeCompare(y.origin))).toMatchObject([C, B]);
      expect(heartbeats.every(({ ageMs }) => ageMs >= 0)).toBe(true);
    });

    test('notifies other brokers of a record or heartbeat only if the writer marks it as urgent', async () => {
      const [one, other] = await two();
      let told = 0;
      let next = Promise.withResolvers<void>();
      other.listen(() => {
        told++;
        next.resolve();
      });
      await other.poll(0);
      await append(one, [A]);
      await one.beat(A, false);
      await append(one, [B], { isUrgent: true });
      await next.promise;
      next = Promise.withResolvers();
      await one.beat(A, true);
      await next.promise;
      await other.poll(0);
      expect(told).toBe(2);
    });

    test('keeps the newest state snapshot, and prunes only the journal records that it covers', async () => {
      const [one, other] = await two();
      await append(one, [A, B, C]);
      const before = await one.poll(2);
      await one.prune(1);
      expect((await one.poll(0)).base).toBe(0);
      await one.putSnapshot(snapshot(2));
      await other.putSnapshot(snapshot(1));
      const { statement } = snapshot(2);
      expect(String(await download(other, statement))).toBe('of 2');
      for (const version of [3, 2, 1]) await one.prune(version);
      expect(await other.poll(2)).toEqual({ ...before, base: 2, snapshot: { version: 2, statement } });
      expect((await other.poll(1)).rootAtFrom).toBeUndefined();
      await one.putSnapshot(snapshot(3));
      await one.prune(3);
      expect((await other.poll(3)).head).toEqual(before.head);
    });

    describe('a snapshot', () => {
      const large = randomBytes(2 * PIECE_BYTES + 5);

      test('is read in pieces to its end, although it is replaced meanwhile', async () => {
        const [one, other] = await two();
        const first = upload(1, large);
        await one.putSnapshot(first);
        const pieces: Uint8Array[] = [];
        for await (const piece of other.readSnapshot(first.statement)) {
          if (pieces.push(piece) === 1) await one.putSnapshot(snapshot(2));
        }
        expect(Buffer.concat(pieces).equals(large)).toBe(true);
        expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThanOrEqual(PIECE_BYTES);
        expect(await download(other, first.statement)).toHaveLength(0);
        expect(String(await download(other, snapshot(2).statement))).toBe('of 2');
      });

      test('changes nothing if its upload is interrupted', async () => {
        const [one, other] = await two();
        const first = upload(1, Buffer.from('first'));
        await one.putSnapshot(first);
        async function* failing(): AsyncIterable<Uint8Array> {
          yield large.subarray(0, PIECE_BYTES);
          throw new Error('the disk has failed');
        }
        const second = { ...upload(2, large), content: failing() };
        await expect(one.putSnapshot(second)).rejects.toThrow('the disk has failed');
        expect(String(await download(other, first.statement))).toBe('first');
      });

      test('replaces a higher version only if it names that snapshot as invalid', async () => {
        const [one, other] = await two();
        const invalid = upload(9, large);
        await one.putSnapshot(invalid);
        await other.putSnapshot({ ...upload(1, large), replaces: A });
        expect((await one.poll(0)).snapshot?.version).toBe(9);
        const valid = upload(1, Buffer.from('valid'));
        await other.putSnapshot({ ...valid, replaces: invalid.statement });
        expect(String(await download(one, valid.statement))).toBe('valid');
      });
    });

    test('resets the journal to a given position only if it has not changed since the caller last read it', async () => {
      const [one, other] = await two();
      const { epoch } = await append(one, [A]);
      await one.beat(A, false);
      await one.putSnapshot(snapshot(1));
      const rewriting = {
        epoch,
        headVersion: 1,
        cluster: 'test 1',
        base: { version: 7, root: 'cd'.repeat(32) },
      };
      await other.rewrite({ ...rewriting, headVersion: 0 });
      await other.rewrite({ ...rewriting, epoch: 'another' });
      expect(await one.poll(0)).toMatchObject({ epoch, head: { version: 1 } });
      await other.rewrite(rewriting);
      const look = await one.poll(0);
      expect(look).toMatchObject({
        base: 7,
        head: rewriting.base,
        records: [],
        heartbeats: [],
        snapshot: undefined,
      });
      expect(look.epoch).not.toBe(epoch);
    });
  });
}
