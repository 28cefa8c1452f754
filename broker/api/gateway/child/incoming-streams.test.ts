import { describe, expect, it, test } from 'vitest';
import { exceedsMaxDeadline, LengthPrefixParser } from './incoming-streams.ts';

test.each([
  ['25 days', '600H', true],
  ['the most that gRPC can say', '99999999H', true],
  ['2^31 ms, which a timer of 32 bits takes for nothing', '2147484S', true],
  ['the maximum itself', '30S', true],
  ['nothing that can be read', 'soon', true],
  ['more digits than there may be', '100000000000M', true],
  ['less', '29999m', false],
  ['nothing left', '0n', false],
  ['none', undefined, false],
])('F12: a deadline of %s is taken out before a timer sees it, or left: %s', (_what, timeout, beyond) => {
  expect(exceedsMaxDeadline(timeout, 30_000)).toBe(beyond);
});

describe('A3: lengths of messages', () => {
  const framed = (flag: number, message: string): Buffer => {
    const head = Buffer.from([flag, 0, 0, 0, 0]);
    head.writeUInt32BE(message.length, 1);
    return Buffer.concat([head, Buffer.from(message)]);
  };
  const bytes = Buffer.concat([framed(0, 'abc'), framed(1, ''), framed(0, 'x'.repeat(300))]);

  it.each([1, 2, 7, 1000])('are read from pieces of %i bytes', (size) => {
    const seen: [number, boolean][] = [];
    const lengths = new LengthPrefixParser(
      (length, isCompressed) => seen.push([length, isCompressed]) > 0,
      () => undefined,
    );
    for (let at = 0; at < bytes.length; at += size) lengths.read(bytes.subarray(at, at + size));
    expect(seen).toEqual([
      [3, false],
      [0, true],
      [300, false],
    ]);
    expect(lengths.isIncompleteSince(Number.POSITIVE_INFINITY)).toBe(false);
  });

  it('are told before the message is whole, and no further once nobody wants more', () => {
    const seen: number[] = [];
    const lengths = new LengthPrefixParser(
      (length) => {
        seen.push(length);
        return false;
      },
      () => undefined,
    );
    lengths.read(Buffer.concat([bytes.subarray(0, 6), bytes]));
    expect(seen).toEqual([3]);
    expect(lengths.isIncompleteSince(Number.POSITIVE_INFINITY)).toBe(true);
  });

  it.each([
    [1 << 20, 16_384, false],
    [1 << 20, 300, false],
    [64, 1, false],
    [1 << 20, 1, true],
    [1000, 1, true],
  ])('of %i bytes, %i at a time, are too much to gather: %s', (bytes, size, isScattered) => {
    let scattered = 0;
    const lengths = new LengthPrefixParser(
      () => true,
      () => {
        scattered += 1;
      },
    );
    lengths.read(framed(0, 'x'.repeat(bytes)).subarray(0, 5));
    const piece = Buffer.alloc(size);
    for (let sent = 0; sent < bytes && scattered === 0; sent += size) lengths.read(piece);
    expect(scattered).toBe(isScattered ? 1 : 0);
  });
});
