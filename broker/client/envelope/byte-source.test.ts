import { randomBytes } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { ByteSource } from './byte-source.ts';
import { FRAME_BYTES, freeFrame, openFrames, sealFrames } from './frames.ts';

/** Yields `bytes` through one buffer, which it overwrites as soon as it may. */
async function* reusing(bytes, size) {
  const buffer = Buffer.alloc(size);
  for (let at = 0; at < bytes.length; at += size) {
    yield buffer.subarray(0, bytes.copy(buffer, 0, at));
    buffer.fill(0xff);
  }
}

it('never changes what `read` and `peek` have returned, whatever is read or lent afterwards', async () => {
  const bytes = Buffer.from(Array.from({ length: 250 }, (_, at) => at));
  const steps = fc.array(fc.tuple(fc.constantFrom('read', 'peek', 'lend', 'lend'), fc.nat(60)), {
    size: 'medium',
  });
  const property = fc.asyncProperty(fc.integer({ min: 1, max: 70 }), steps, async (chunkBytes, calls) => {
    const source = new ByteSource(reusing(bytes, chunkBytes));
    const kept = [];
    const expected = [];
    let at = 0;
    for (const [method, size] of calls) {
      const copy = (piece, isLast) => {
        expect(isLast).toBe(at + size >= bytes.length);
        return Buffer.from(piece);
      };
      kept.push(await source[method](size, copy));
      expected.push(bytes.subarray(at, at + size));
      if (method !== 'peek') at += size;
    }
    const rest = [];
    await source.lendRest((piece) => rest.push(Buffer.from(piece)));
    expect([...kept, Buffer.concat(rest)]).toEqual([...expected, bytes.subarray(at)]);
    expect(await source.read(1)).toHaveLength(0);
  });
  await fc.assert(property, { seed: 1, numRuns: 200 });
});

it('lends a long stream from a few buffers', async () => {
  const source = new ByteSource(reusing(Buffer.alloc(100_000), 100));
  const buffers = new Set();
  await source.peek(10);
  for (let count = 0; count < 1000; count++) await source.lend(99, (piece) => buffers.add(piece.buffer));
  expect(buffers.size).toBeLessThan(10);
});

it('yields frames that their consumer may keep', async () => {
  const key = randomBytes(32);
  const plaintext = randomBytes(5 * FRAME_BYTES);
  const sealed = await Array.fromAsync(sealFrames(key, key, new ByteSource(reusing(plaintext, 50_000))));
  const source = new ByteSource(reusing(Buffer.concat(sealed.flat()), 50_000));
  const opened = await Array.fromAsync(openFrames(key, key, source));
  expect(Buffer.concat(opened.flat()).equals(plaintext)).toBe(true);
});

it('yields bounded batches, with every frame before a damaged one and nothing of it', async () => {
  const key = randomBytes(32);
  const plaintext = randomBytes(10 * FRAME_BYTES);
  const sealed = Buffer.concat(
    (await Array.fromAsync(sealFrames(key, key, ByteSource.of(plaintext)))).flat(),
  );
  sealed[Math.floor(0.65 * sealed.length)] ^= 1;
  const batches = [];
  const openAll = async () => {
    for await (const batch of openFrames(key, key, ByteSource.of(sealed))) batches.push(batch);
  };
  await expect(openAll()).rejects.toThrow('is damaged at its frame 6');
  expect(batches.map((batch) => batch.length)).toEqual([4, 2]);
  expect(Buffer.concat(batches.flat()).equals(plaintext.subarray(0, 6 * FRAME_BYTES))).toBe(true);
});

it('yields the frames that have arrived without waiting for a full batch', async () => {
  async function* stalling() {
    yield Buffer.alloc(2 * FRAME_BYTES + 1);
    await new Promise(() => undefined);
  }
  const key = randomBytes(32);
  const { value } = await sealFrames(key, key, new ByteSource(stalling())).next();
  expect(Buffer.concat(value)).toHaveLength(2 * (FRAME_BYTES + 16));
});

it('frees a frame only if nothing else lies in its memory', () => {
  const frame = Buffer.alloc(FRAME_BYTES + 1);
  freeFrame(frame.subarray(1));
  expect(frame).toHaveLength(FRAME_BYTES + 1);
  freeFrame(frame);
  expect(frame).toHaveLength(0);
});
