/** Encrypts a stream as the AES-GCM frames of an envelope. */

import { createCipheriv, createDecipheriv } from 'node:crypto';
import type { ByteSource } from './byte-source.ts';

export const FRAME_BYTES = 65_536;
const TAG_BYTES = 16;
const MAX_FRAMES = 2 ** 32;
const MAX_BATCH_FRAMES = 4;

/** The envelope is damaged, truncated or unsupported for the operation. */
export class EnvelopeError extends Error {
  override readonly name: string = 'EnvelopeError';
}

/** The parts of consecutive frames. One write and one step of each generator serve them all. */
export type Batch = Buffer[];

/** @param key must never encrypt anything else, because the nonces are counters */
export function sealFrames(key: Uint8Array, bound: Buffer, plaintext: ByteSource): AsyncGenerator<Batch> {
  return mapFrames(plaintext, FRAME_BYTES, (piece, index, isLast) =>
    sealFrame(key, bound, piece, index, isLast),
  );
}

/** A batch never waits for more input. The frames before a damaged one are yielded before its error. */
async function* mapFrames(
  source: ByteSource,
  size: number,
  convert: (piece: Uint8Array, index: number, isLast: boolean) => Buffer[],
): AsyncGenerator<Batch> {
  let index = 0;
  let hasEnded = false;
  const convertNext = (piece: Uint8Array, isLast: boolean): Buffer[] => {
    hasEnded = isLast;
    return convert(piece, index++, isLast);
  };
  while (!hasEnded) {
    const end = index + MAX_BATCH_FRAMES;
    const batch = await source.lend(size, convertNext);
    try {
      while (index < end && source.available > size) batch.push(...(await source.lend(size, convertNext)));
    } finally {
      yield batch;
    }
  }
}

export async function* flattened(batches: AsyncIterable<Batch>): AsyncGenerator<Buffer> {
  for await (const batch of batches) yield* batch;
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
export function openFrames(key: Uint8Array, bound: Buffer, source: ByteSource): AsyncGenerator<Batch> {
  return mapFrames(source, FRAME_BYTES + TAG_BYTES, (frame, index, isLast) => {
    if (frame.length < TAG_BYTES) throw new EnvelopeError('the file is truncated');
    return [openFrame(key, bound, frame, index, isLast)];
  });
}

function openFrame(
  key: Uint8Array,
  bound: Buffer,
  frame: Uint8Array,
  index: number,
  isLast: boolean,
): Buffer {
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
