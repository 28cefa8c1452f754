/** Encrypts a stream as the AES-GCM frames of an envelope. */

import { createCipheriv, createDecipheriv } from 'node:crypto';
import type { ByteSource } from './byte-source.ts';

export const FRAME_BYTES = 65_536;
const TAG_BYTES = 16;
const MAX_FRAMES = 2 ** 32;

/** The envelope is damaged, truncated or unsupported for the operation. */
export class EnvelopeError extends Error {
  override readonly name: string = 'EnvelopeError';
}

/** @param key must never encrypt anything else, because the nonces are counters */
export function sealFrames(key: Uint8Array, bound: Buffer, plaintext: ByteSource): AsyncGenerator<Buffer> {
  return mapFrames(plaintext, FRAME_BYTES, (piece, index, isLast) => {
    const parts = sealFrame(key, bound, piece, index, isLast);
    const frame = Buffer.concat(parts);
    for (const part of parts) freeFrame(part);
    return frame;
  });
}

async function* mapFrames(
  source: ByteSource,
  size: number,
  convert: (piece: Buffer, index: number, isLast: boolean) => Buffer,
): AsyncGenerator<Buffer> {
  let hasEnded = false;
  for (let index = 0; !hasEnded; index++) {
    yield await source.lend(size, (piece, isLast) => {
      hasEnded = isLast;
      return convert(piece, index, isLast);
    });
  }
}

/**
 * Frees a full frame, which becomes empty, so only its sole owner may call this. A cipher allocates all of its
 * output, and collecting that as garbage costs more than the encryption.
 */
export function freeFrame({ buffer, length }: Uint8Array): void {
  const ownsMemory = buffer instanceof ArrayBuffer && buffer.byteLength === length;
  if (ownsMemory && length >= FRAME_BYTES) buffer.transfer(0);
}

/** Like `sealFrames`, for a plaintext in memory. Returns the parts of all frames. */
export function sealAllFrames(key: Uint8Array, bound: Buffer, plaintext: Uint8Array): Buffer[] {
  const parts: Buffer[] = [];
  for (let index = 0; ; index++) {
    const end = (index + 1) * FRAME_BYTES;
    const isLast = end >= plaintext.length;
    parts.push(...sealFrame(key, bound, plaintext.subarray(end - FRAME_BYTES, end), index, isLast));
    if (isLast) return parts;
  }
}

function sealFrame(
  key: Uint8Array,
  bound: Buffer,
  piece: Uint8Array,
  index: number,
  isLast: boolean,
): Buffer[] {
  const cipher = createCipheriv('aes-256-gcm', key, nonce(index, isLast), { authTagLength: TAG_BYTES });
  cipher.setAAD(bound);
  return [cipher.update(piece), cipher.final(), cipher.getAuthTag()];
}

/** @throws EnvelopeError */
export function openFrames(key: Uint8Array, bound: Buffer, source: ByteSource): AsyncGenerator<Buffer> {
  return mapFrames(source, FRAME_BYTES + TAG_BYTES, (frame, index, isLast) => {
    if (frame.length < TAG_BYTES) throw new EnvelopeError('the file is truncated');
    return openFrame(key, bound, frame, index, isLast);
  });
}

function openFrame(key: Uint8Array, bound: Buffer, frame: Buffer, index: number, isLast: boolean): Buffer {
  const decipher = createDecipheriv('aes-256-gcm', key, nonce(index, isLast), { authTagLength: TAG_BYTES });
  decipher.setAAD(bound);
  decipher.setAuthTag(frame.subarray(frame.length - TAG_BYTES));
  const plaintext = decipher.update(frame.subarray(0, frame.length - TAG_BYTES));
  try {
    decipher.final();
  } catch (cause) {
    const where = isLast ? 'is damaged, or was cut off' : 'is damaged';
    throw new EnvelopeError(`the file ${where} at its frame ${index}`, { cause });
  }
  return plaintext;
}

function nonce(index: number, isLast: boolean): Buffer {
  if (index >= MAX_FRAMES) throw new EnvelopeError('more than 2^32 frames (256 TiB)');
  const bytes = Buffer.alloc(12);
  bytes.writeUInt32BE(index, 7);
  bytes[11] = isLast ? 1 : 0;
  return bytes;
}
