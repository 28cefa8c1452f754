import { createCipheriv, createHash, createHmac, randomBytes } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ByteSource } from './byte-source.ts';
import { DATA_KEY_BYTES, openEnvelope, readHeader, rewrappedHeader, sealEnvelope } from './envelope.ts';
import { EnvelopeError, FRAME_BYTES } from './frames.ts';

const KEY = randomBytes(DATA_KEY_BYTES);
const WRAPPED = Buffer.from('the data key, wrapped');
const NONE = Buffer.alloc(0);
const MAGIC = Buffer.from('lastmile-envelope-v2\n');
const HEADER_BYTES = MAGIC.length + 4 + WRAPPED.length;
const SEALED_FRAME_BYTES = FRAME_BYTES + 16;

async function* inPieces(bytes: Uint8Array, pieceBytes: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += pieceBytes) yield bytes.subarray(at, at + pieceBytes);
}

async function all(pieces: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const list: Uint8Array[] = [];
  for await (const piece of pieces) list.push(piece);
  return Buffer.concat(list);
}

function seal(plaintext: Uint8Array, key: Uint8Array = KEY): Promise<Buffer> {
  return all(
    sealEnvelope(
      { envelopeVersion: 2, plaintext: key, wrapped: WRAPPED },
      NONE,
      new ByteSource(inPieces(plaintext, 100_000)),
    ),
  );
}

/** Like a token, unwraps only the key that it wrapped. */
async function unwrap(wrapped: Uint8Array): Promise<Uint8Array> {
  if (!WRAPPED.equals(wrapped)) throw new EnvelopeError('another wrapped key');
  return new Uint8Array(KEY);
}

async function open(
  sealed: Uint8Array,
  pieceBytes: number = 30_000,
  unwrapped: (wrapped: Uint8Array) => Promise<Uint8Array> = unwrap,
): Promise<Buffer> {
  const source = new ByteSource(inPieces(sealed, pieceBytes));
  const header = await readHeader(source);
  if (header === undefined) throw new EnvelopeError('no envelope');
  return all(openEnvelope(header, NONE, source, unwrapped));
}

const FIVE_HALVES = randomBytes(2.5 * FRAME_BYTES);

describe('lastmile-envelope-v2', () => {
  it.each([0, 1, FRAME_BYTES - 1, FRAME_BYTES, FRAME_BYTES + 1, 2 * FRAME_BYTES, 2.5 * FRAME_BYTES])(
    'round-trips %d bytes',
    async (size) => {
      const plaintext = randomBytes(size);
      expect((await open(await seal(plaintext))).equals(plaintext)).toBe(true);
    },
  );

  it('decrypts regardless of input chunk size', async () => {
    const sealed = await seal(FIVE_HALVES);
    for (const pieceBytes of [1021, SEALED_FRAME_BYTES, sealed.length]) {
      expect((await open(sealed, pieceBytes)).equals(FIVE_HALVES)).toBe(true);
    }
  });

  it('has the documented header and frame layout', async () => {
    const sealed = await seal(FIVE_HALVES);
    expect(sealed.subarray(0, 21).toString()).toBe('lastmile-envelope-v2\n');
    expect(sealed.readUInt32BE(21)).toBe(WRAPPED.length);
    expect(sealed.length).toBe(HEADER_BYTES + FIVE_HALVES.length + 3 * 16);
  });

  it('refuses any flipped bit, anywhere', async () => {
    const sealed = await seal(FIVE_HALVES);
    await fc.assert(
      fc.property(fc.nat({ max: sealed.length - 1 }), fc.nat({ max: 7 }), async (at, bit) => {
        const damaged = Buffer.from(sealed);
        damaged[at]! ^= 1 << bit;
        await expect(open(damaged)).rejects.toBeInstanceOf(EnvelopeError);
      }),
      { numRuns: 60 },
    );
  });

  it('refuses any truncation, also between frames', async () => {
    const sealed = await seal(FIVE_HALVES);
    const edges = [HEADER_BYTES, HEADER_BYTES + SEALED_FRAME_BYTES, HEADER_BYTES + 2 * SEALED_FRAME_BYTES];
    for (const end of [...edges, ...edges.map((edge) => edge + 1), 0, 10, 21, 24, 30, sealed.length - 1]) {
      await expect(open(sealed.subarray(0, end)), `cut at ${end}`).rejects.toBeInstanceOf(EnvelopeError);
    }
  });

  it('refuses frames that are reordered, repeated, left out or added', async () => {
    const sealed = await seal(FIVE_HALVES);
    const header = sealed.subarray(0, HEADER_BYTES);
    const [a, b, c] = [0, 1, 2].map((i) =>
      sealed.subarray(HEADER_BYTES + i * SEALED_FRAME_BYTES, HEADER_BYTES + (i + 1) * SEALED_FRAME_BYTES),
    ) as [Buffer, Buffer, Buffer];
    for (const frames of [[b, a, c], [a, a, c], [a, c], [c], [a, b, c, c], [a, b, b, c]]) {
      await expect(open(Buffer.concat([header, ...frames]))).rejects.toBeInstanceOf(EnvelopeError);
    }
  });

  it('decrypts the same frames after the data key is rewrapped', async () => {
    const sealed = await seal(FIVE_HALVES);
    const header = await readHeader(new ByteSource(inPieces(sealed, 10)));
    const anew = Buffer.from('the same key, under the next version');
    const start = await rewrappedHeader(header!, NONE, async (wrapped) => {
      expect(WRAPPED.equals(wrapped)).toBe(true);
      return anew;
    });
    const moved = Buffer.concat([start, sealed.subarray(HEADER_BYTES)]);
    const opened = await open(moved, 1000, async (wrapped) => {
      expect(anew.equals(wrapped)).toBe(true);
      return new Uint8Array(KEY);
    });
    expect(opened.equals(FIVE_HALVES)).toBe(true);
  });

  it('decrypts version 1 but refuses to rewrap it, as its frames are bound to the wrapped key', async () => {
    const sealed = sealVersion1('made long ago');
    expect((await open(sealed)).toString()).toBe('made long ago');
    const header = await readHeader(new ByteSource(inPieces(sealed, 10)));
    await expect(rewrappedHeader(header!, NONE, unwrap)).rejects.toBeInstanceOf(EnvelopeError);
  });

  it('fails to decrypt an envelope if the data key is wrong or has the wrong length', async () => {
    await expect(open(await seal(FIVE_HALVES, randomBytes(DATA_KEY_BYTES)))).rejects.toBeInstanceOf(
      EnvelopeError,
    );
    await expect(open(await seal(FIVE_HALVES), 1000, async () => randomBytes(16))).rejects.toBeInstanceOf(
      EnvelopeError,
    );
  });

  it('rejects an oversized header without calling unwrap', async () => {
    const header = Buffer.concat([MAGIC, Buffer.from([0x7f, 0xff, 0xff, 0xff])]);
    let asked = false;
    const opened = open(header, 10, async () => {
      asked = true;
      return KEY;
    });
    await expect(opened).rejects.toBeInstanceOf(EnvelopeError);
    expect(asked).toBe(false);
  });

  it('zeroes the data key after use', async () => {
    const key = new Uint8Array(KEY);
    await open(await seal(FIVE_HALVES), 1000, async () => key);
    expect(key.every((byte) => byte === 0)).toBe(true);
  });
});

describe('lastmile-envelope-v3', () => {
  const BOUND = Buffer.from('row 17');
  const SALT = Buffer.alloc(32, 5);
  const LIMITED = Buffer.from('LMc1\0\x06\x03 under maxDecryptions');
  const sealV3 = (plaintext: Uint8Array, salt?: Buffer, wrapped = WRAPPED) =>
    all(sealEnvelope({ envelopeVersion: 3, plaintext: KEY, wrapped }, BOUND, ByteSource.of(plaintext), salt));
  async function openV3(sealed: Buffer, associatedData = BOUND, key: Uint8Array = KEY): Promise<Buffer> {
    const source = ByteSource.of(sealed);
    const header = await readHeader(source);
    if (header === undefined) throw new EnvelopeError('no envelope');
    return all(openEnvelope(header, associatedData, source, async () => Buffer.from(key)));
  }

  it('derives the documented frame key and commitment', async () => {
    const magic = Buffer.from('lastmile-envelope-v3\n');
    const sha256 = (bytes: Buffer) => createHash('sha256').update(bytes).digest();
    const hmac = (key: Buffer, ...parts: Buffer[]) =>
      createHmac('sha256', key).update(Buffer.concat(parts)).digest();
    const frameKey = hmac(hmac(SALT, KEY), magic, sha256(BOUND), Buffer.of(1));
    const commitment = hmac(hmac(SALT, KEY), frameKey, magic, sha256(BOUND), Buffer.of(2));
    const gcm = createCipheriv('aes-256-gcm', frameKey, Buffer.alloc(12).fill(1, 11)).setAAD(sha256(magic));
    const frame = [gcm.update('text'), gcm.final(), gcm.getAuthTag()];
    expect(await sealV3(Buffer.from('text'), SALT)).toEqual(
      Buffer.concat([magic, Buffer.of(0, 0, 0, WRAPPED.length), WRAPPED, SALT, commitment, ...frame]),
    );
  });

  it('gives each envelope of one data key other frames', async () => {
    const sealed = [await sealV3(FIVE_HALVES), await sealV3(FIVE_HALVES)];
    expect(new Set(sealed.map((one) => one.subarray(-100).toString('hex'))).size).toBe(2);
    for (const one of sealed) expect((await openV3(one)).equals(FIVE_HALVES)).toBe(true);
  });

  it('checks the commitment before any frame', async () => {
    const sealed = await sealV3(NONE);
    const header = sealed.subarray(0, HEADER_BYTES + 64);
    await expect(openV3(header, NONE)).rejects.toThrow('the associated data is wrong');
    await expect(openV3(header, BOUND, Buffer.alloc(32))).rejects.toThrow('the associated data is wrong');
    for (let at = HEADER_BYTES; at < header.length; at++) {
      await expect(openV3(Buffer.from(sealed.with(at, sealed.readUInt8(at) ^ 1)))).rejects.toThrow(
        'the header is damaged',
      );
      await expect(openV3(sealed.subarray(0, at))).rejects.toThrow('ends within its header');
    }
  });

  it('cannot be relabelled as version 2', async () => {
    const sealed = await sealV3(NONE);
    const relabelled = Buffer.concat([
      MAGIC,
      sealed.subarray(MAGIC.length, HEADER_BYTES),
      sealed.subarray(-16),
    ]);
    await expect(openV3(relabelled)).rejects.toBeInstanceOf(EnvelopeError);
  });

  it('refuses a guess-limited key when it writes, rewraps or reads', async () => {
    await expect(sealV3(NONE, SALT, LIMITED)).rejects.toThrow('maxDecryptions');
    const sealed = await sealV3(NONE);
    const header = await readHeader(ByteSource.of(sealed));
    await expect(rewrappedHeader({ ...header!, version: 4 }, BOUND, async () => LIMITED)).rejects.toThrow(
      'maxDecryptions',
    );
    sealed.set(LIMITED.subarray(0, 7), MAGIC.length + 4);
    await expect(readHeader(ByteSource.of(sealed))).rejects.toThrow('maxDecryptions');
  });
});

/** Builds a one-frame envelope from the format description. Its associated data is the SHA-256 of the whole header. */
function sealVersion1(plaintext: string): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(WRAPPED.length);
  const header = Buffer.concat([Buffer.from('lastmile-envelope-v1\n'), length, WRAPPED]);
  const nonce = Buffer.alloc(12);
  nonce[11] = 1;
  const cipher = createCipheriv('aes-256-gcm', KEY, nonce);
  cipher.setAAD(createHash('sha256').update(header).digest());
  return Buffer.concat([header, cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
}
