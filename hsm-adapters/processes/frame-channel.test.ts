import { hash } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { FrameChannel, type FrameError, HEADER_BYTES, MAX_FRAME_BYTES } from './frame-channel.ts';

interface Received {
  readonly type: number;
  readonly id: number;
  readonly payload: Buffer;
}

/** A channel whose other side is the test. */
function openChannel(onFrame?: (frame: Received) => void) {
  const written: Buffer[] = [];
  const stream = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => {
      written.push(Buffer.from(chunk));
      done();
    },
  });
  const frames: Received[] = [];
  const closes: (FrameError | undefined)[] = [];
  const channel = new FrameChannel(stream, {
    frame: (type, id, payload) => {
      const frame = { type, id, payload: Buffer.from(payload) };
      frames.push(frame);
      onFrame?.(frame);
    },
    closed: (error) => closes.push(error),
  });
  return { channel, stream, written, frames, closes };
}

function encode(frame: Received): Buffer {
  const header = Buffer.alloc(HEADER_BYTES);
  header.writeUInt32BE(5 + frame.payload.length, 0);
  header.writeUInt8(frame.type, 4);
  header.writeUInt32BE(frame.id, 5);
  return Buffer.concat([header, frame.payload]);
}

/** Splits `bytes` into chunks, cycling through `sizes`. */
function cut(bytes: Buffer, sizes: readonly number[]): Buffer[] {
  const pieces: Buffer[] = [];
  let at = 0;
  for (let turn = 0; at < bytes.length; turn += 1) {
    const size = sizes[turn % sizes.length] ?? 1;
    pieces.push(bytes.subarray(at, at + size));
    at += size;
  }
  return pieces;
}

const anyFrame = fc.record({
  type: fc.integer({ min: 0, max: 255 }),
  id: fc.integer({ min: 0, max: 0xffffffff }),
  payload: fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes)),
});
const anySizes = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1, maxLength: 20 });

describe('FrameChannel', () => {
  test('reads the same frames regardless of chunk boundaries', async () => {
    await fc.assert(
      fc.property(fc.array(anyFrame, { maxLength: 12 }), anySizes, (sent, sizes) => {
        const { stream, frames, closes } = openChannel();
        for (const piece of cut(Buffer.concat(sent.map(encode)), sizes)) stream.emit('data', piece);
        stream.emit('end');
        expect(frames).toEqual(sent);
        expect(closes).toEqual([undefined]);
      }),
    );
  });

  test('round-trips frames in a single write', async () => {
    await fc.assert(
      fc.property(fc.array(anyFrame, { minLength: 1, maxLength: 12 }), (sent) => {
        const writer = openChannel();
        for (const { type, id, payload } of sent) {
          const half = payload.length >> 1;
          writer.channel.send(type, id, payload.subarray(0, half), payload.subarray(half));
        }
        writer.channel.flush();
        expect(writer.written).toHaveLength(1);
        const reader = openChannel();
        for (const chunk of writer.written) reader.stream.emit('data', chunk);
        expect(reader.frames).toEqual(sent);
      }),
    );
  });

  test('closes with one error and delivers no more frames after garbage', async () => {
    await fc.assert(
      fc.property(
        fc.array(anyFrame, { maxLength: 3 }),
        fc.uint8Array({ maxLength: 400 }),
        anySizes,
        (sent, noise, sizes) => {
          const { stream, frames, closes } = openChannel();
          const bytes = Buffer.concat([...sent.map(encode), noise]);
          for (const piece of cut(bytes, sizes)) stream.emit('data', piece);
          stream.emit('end');
          stream.emit('close');
          expect(frames.slice(0, sent.length)).toEqual(sent);
          expect(closes).toHaveLength(1);
          const heard = Buffer.concat(frames.map(encode));
          expect(bytes.subarray(0, heard.length).equals(heard)).toBe(true);
          expect(closes[0] === undefined).toBe(heard.length === bytes.length);
        },
      ),
    );
  });

  test.each([0, 4, MAX_FRAME_BYTES + 1, 0xffffffff])(
    'rejects a frame length of %d before allocating memory',
    (length) => {
      const { stream, closes, channel } = openChannel();
      const before = process.memoryUsage().arrayBuffers;
      const header = Buffer.alloc(4);
      header.writeUInt32BE(length);
      for (const piece of cut(header, [1])) stream.emit('data', piece);
      expect(closes[0]?.message).toBe(`frame of ${length} bytes is outside the limits`);
      expect(channel.isClosed).toBe(true);
      expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(MAX_FRAME_BYTES);
    },
  );

  test('buffers at most one frame for a peer that sends single bytes', () => {
    const { stream, frames } = openChannel();
    const sent = { type: 1, id: 2, payload: Buffer.alloc(MAX_FRAME_BYTES - 5, 7) };
    const before = process.memoryUsage().arrayBuffers;
    for (const piece of cut(encode(sent).subarray(0, 100_000), [1])) stream.emit('data', piece);
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(3 * MAX_FRAME_BYTES);
    stream.emit('data', encode(sent).subarray(100_000));
    expect(frames).toEqual([sent]);
  });

  test('reports an error if the pipe closes mid-frame', () => {
    const { stream, closes } = openChannel();
    stream.emit('data', encode({ type: 1, id: 1, payload: Buffer.alloc(9) }).subarray(0, 12));
    stream.emit('end');
    expect(closes[0]?.message).toBe('pipe ended within a frame');
  });

  test('closes the channel without crashing if the frame handler throws', () => {
    const cause = new SyntaxError('unexpected end of input');
    const { stream, frames, closes } = openChannel(() => {
      throw cause;
    });
    const frame = encode({ type: 9, id: 1, payload: Buffer.alloc(0) });
    stream.emit('data', Buffer.concat([frame, frame]));
    expect(frames).toHaveLength(1);
    expect(closes).toHaveLength(1);
    expect(closes[0]).toMatchObject({ message: 'frame of type 9 was not understood', cause });
  });

  test('refuses to send an oversized frame, and stays usable', () => {
    const { channel, written } = openChannel();
    expect(() => channel.send(1, 1, Buffer.alloc(MAX_FRAME_BYTES))).toThrow('over the limit');
    channel.send(1, 2, Buffer.alloc(MAX_FRAME_BYTES - 5));
    channel.flush();
    const reader = openChannel();
    for (const chunk of written) reader.stream.emit('data', chunk);
    expect(reader.frames.map(({ id, payload }) => [id, payload.length])).toEqual([[2, MAX_FRAME_BYTES - 5]]);
  });

  describe('sendWithin', () => {
    beforeEach(() => {
      vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setImmediate', 'clearImmediate'] });
    });
    afterEach(() => {
      vi.useRealTimers();
    });

    test('sends queued inter-process messages in a single write when their maximum delay has elapsed', () => {
      const { channel, written } = openChannel();
      for (const id of [1, 2, 3]) channel.sendWithin(5, 7, id, Buffer.from([id]));
      vi.advanceTimersByTime(4);
      expect([written.length, channel.unsentFrames]).toEqual([0, 3]);
      vi.advanceTimersByTime(1);
      expect(written).toEqual([
        Buffer.concat([1, 2, 3].map((id) => encode({ type: 7, id, payload: Buffer.from([id]) }))),
      ]);
      expect(channel.unsentFrames).toBe(0);
      vi.advanceTimersByTime(100);
      expect(written).toHaveLength(1);
    });

    test('writes messages that may be delayed together with the next immediate message, in their original order', () => {
      const { channel, written } = openChannel();
      channel.sendWithin(5, 7, 1);
      channel.send(7, 2);
      channel.sendWithin(5, 7, 3);
      vi.advanceTimersByTime(1);
      expect(written).toEqual([
        Buffer.concat([1, 2, 3].map((id) => encode({ type: 7, id, payload: Buffer.alloc(0) }))),
      ]);
      channel.sendWithin(5, 7, 4);
      vi.advanceTimersByTime(5);
      expect(written).toHaveLength(2);
    });

    test('flushes deferred frames on end(), and drops them on destroy()', () => {
      const ended = openChannel();
      ended.channel.sendWithin(5, 7, 1);
      ended.channel.end();
      expect(ended.written).toHaveLength(1);
      const gone = openChannel();
      gone.channel.sendWithin(5, 7, 1);
      gone.channel.destroy();
      gone.channel.sendWithin(5, 7, 2);
      vi.advanceTimersByTime(100);
      expect(gone.written).toEqual([]);
      expect(vi.getTimerCount()).toBe(0);
    });
  });
});

test('does not overwrite frames that are buffered under socket backpressure', async () => {
  await using server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const near = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[far]] = (await Promise.all([once(server, 'connection'), once(near, 'connect')])) as [[Socket], []];
  const channel = new FrameChannel(near, { frame: () => undefined, closed: () => undefined });
  const sent: Buffer[] = [];
  // Until the kernel's buffers are full, and well beyond.
  for (let id = 0; near.writableLength < 200_000; id++) {
    const payload = Buffer.alloc(5000, `${id} `);
    channel.send(7, id, payload);
    channel.flush();
    sent.push(encode({ type: 7, id, payload }));
  }
  channel.end();
  expect(Buffer.concat(await far.toArray()).equals(Buffer.concat(sent))).toBe(true);
});

test('frees its copies of large frames, and changes no payload that a sender or receiver holds', async () => {
  await using server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const near = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[far]] = (await Promise.all([once(server, 'connection'), once(near, 'connect')])) as [[Socket], []];
  const write = vi.spyOn(near, 'write');
  const held: Buffer[] = [];
  const chunks: Buffer[] = [];
  far.on('data', (chunk: Buffer) => chunks.push(chunk));
  const sender = new FrameChannel(near, { frame: () => undefined, closed: () => undefined });
  new FrameChannel(far, { frame: (_type, _id, payload) => held.push(payload), closed: () => undefined });
  const sizes = [10, 1 << 20, 30_000, 65_527, 65_528, 1, 2 << 20, 20_000, 1 << 18, 5];
  const payloads = () => [...sizes, ...sizes, ...sizes].map((size, id) => Buffer.alloc(size, `${id} `));
  const sent = payloads();
  for (const payload of sent) sender.send(7, 1, payload);
  sender.end();
  await Promise.all([once(near, 'close'), once(far, 'close')]);

  const digests = (all: readonly Buffer[]) => all.map((payload) => hash('sha256', payload));
  expect(digests(held)).toEqual(digests(payloads()));
  expect(digests(sent)).toEqual(digests(payloads()));
  expect(write.mock.calls.filter(([bytes]) => bytes.length === 0)).toHaveLength(12);
  expect(Buffer.concat(chunks.filter((chunk) => chunk.length > 0)).length).toBeLessThan(5 << 20);
});
