import { deepStrictEqual } from 'node:assert';
import { inspect } from 'node:util';
import { describe, expect, it } from 'vitest';
import { copiedBytes, joinedBytes } from './bytes.ts';

const PLAIN = Uint8Array.of(0xc3, 0xa4, 0x3f, 0x21);

describe.each([
  ['copied', copiedBytes(Buffer.from(PLAIN))],
  ['joined', joinedBytes([PLAIN.subarray(0, 1), PLAIN.subarray(1)])],
])('%s bytes', (_how, bytes) => {
  it('encode as a Buffer does', () => {
    const texts = ['base64', 'base64url', 'hex', 'utf8'].map((encoding) => bytes.toString(encoding));
    expect(texts).toEqual(['w6Q/IQ==', 'w6Q_IQ', 'c3a43f21', 'ä?!']);
    expect(bytes.toString('hex', 1, 3)).toBe('a43f');
    expect(() => bytes.toString('base58')).toThrow('Unknown encoding: base58');
  });

  it('are a plain Uint8Array otherwise', () => {
    deepStrictEqual(bytes, PLAIN);
    expect(bytes).toStrictEqual(PLAIN);
    for (const view of [String, JSON.stringify, Object.keys, structuredClone, inspect]) {
      deepStrictEqual(view(bytes), view(PLAIN));
    }
    bytes.slice().fill(0);
    deepStrictEqual(bytes.buffer, PLAIN.buffer);
  });
});
