/** Generates valid vectors with the product's code, and invalid ones that differ from them in one way. */

import { createCipheriv, hash, randomBytes } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { sealEnvelope, wrappingAssociatedData } from '../../../broker/client/envelope/envelope.ts';
import { FRAME_BYTES, flattened, sealFrames } from '../../../broker/client/envelope/frames.ts';
import { escrowRequest, joinRecord } from '../../../broker/client/escrow.ts';
import { AES, LIMITED, Product, RSA, sourceOf, TWIN } from './product.ts';
import { encodeInput, fromHex, inputOf, type Vector, type VectorKey } from './vectors.ts';

const NONE = Buffer.alloc(0);
const TEXT = Buffer.from('attack at dawn');
const DATA = Buffer.from('invoice 4711');
/** UTF-16 sorts the last two names in the opposite order to UTF-8. */
const CONTEXT = { table: 'a "b" \\', customer: 'é', '\uff21': '1', '\u{1f511}': '2' };
const TAG_BYTES = 16;
const SEALED_FRAME_BYTES = FRAME_BYTES + TAG_BYTES;
const WRAPPED_AT = 25;
const WRONG_DATA = { associatedData: Buffer.from('invoice 4712').toString('hex') };

type Inputs = Pick<Vector, 'context' | 'associatedData' | 'passcode'>;
const BOUND: Inputs = { context: CONTEXT, associatedData: DATA.toString('hex') };

function valid(name: string, format: Vector['format'], input: Buffer, plaintext: Buffer, inputs: Inputs) {
  const expected = {
    plaintext: plaintext.length <= 64 ? plaintext.toString('hex') : undefined,
    plaintextSha256: hash('sha256', plaintext),
  };
  return { name, format, input: encodeInput(input), ...inputs, ...expected } satisfies Vector;
}

/** `change` edits the input, or replaces what the caller supplies. */
function invalid(base: Vector, why: string, change: ((input: Buffer) => Buffer) | Inputs): Vector {
  const { plaintext: _plaintext, plaintextSha256: _digest, ...rest } = base;
  const changed = typeof change === 'function' ? { input: encodeInput(change(inputOf(base))) } : change;
  return { ...rest, ...changed, name: `${base.name}: ${why}`, invalid: why };
}

const join = (...parts: Uint8Array[]): Buffer => Buffer.concat(parts);
const cut = (count: number) => (input: Buffer) => input.subarray(0, -count);
const extend = (input: Buffer) => join(input, Buffer.of(0));
const put = (at: number, bytes: Uint8Array) => (input: Buffer) =>
  join(input.subarray(0, at), bytes, input.subarray(at + bytes.length));
/** A negative position counts from the end. */
const flip = (at: number) => (input: Buffer) => {
  const position = at < 0 ? input.length + at : at;
  return put(position, Buffer.of(input.readUInt8(position) ^ 1))(input);
};
const wrappedEnd = (envelope: Buffer): number => WRAPPED_AT + envelope.readUInt32BE(21);

function headerOf(version: number, wrapped: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(wrapped.length);
  return join(Buffer.from(`lastmile-envelope-v${version}\n`), length, wrapped);
}

async function directVectors(product: Product): Promise<Vector[]> {
  const direct = async (name: string, key: string, plaintext: Buffer, inputs: Inputs = {}) => {
    const ciphertext = await product.encrypt(key, plaintext, fromHex(inputs.associatedData), inputs.context);
    return valid(name, 'direct', ciphertext, plaintext, inputs);
  };
  const plain = await direct('AES', AES, TEXT);
  const withData = await direct('AES with associated data', AES, TEXT, { ...BOUND, context: undefined });
  const withContext = await direct('AES with a context', AES, TEXT, BOUND);
  const limited = await direct('AES under maxDecryptions', LIMITED, TEXT);
  const rsa = await direct('RSA', RSA, TEXT);
  product.fixture.token.ivBytes = 16;
  const longIv = await direct('AES with a 16-byte IV', AES, TEXT, BOUND);
  product.fixture.token.ivBytes = 12;
  const body = 11 + AES.length;
  const asLongIv = (input: Buffer) =>
    join(Buffer.from('LMc2'), input.subarray(4, body), Buffer.of(12), input.subarray(body));
  const transitText = Buffer.from(`vault:v1:${inputOf(withData).toString('base64')}`);
  const transit = valid('Transit', 'transit', transitText, TEXT, { associatedData: withData.associatedData });
  return [
    plain,
    await direct('AES, empty', AES, NONE),
    invalid(plain, 'unknown magic', put(3, Buffer.from('3'))),
    invalid(plain, 'LMc2 with a 12-byte IV', asLongIv),
    invalid(plain, 'unknown algorithm', put(6, Buffer.of(4))),
    invalid(plain, 'changed key version', put(10, Buffer.of(2))),
    invalid(plain, 'changed key name', put(11, Buffer.from(TWIN))),
    invalid(plain, 'changed IV', flip(body)),
    invalid(plain, 'changed ciphertext', flip(body + 12)),
    invalid(plain, 'changed tag', flip(-1)),
    invalid(plain, 'truncated tag', cut(4)),
    invalid(plain, 'truncated header', (input) => input.subarray(0, 12)),
    invalid(plain, 'appended byte', extend),
    invalid(plain, 'added context', { context: CONTEXT }),
    withData,
    invalid(withData, 'wrong associated data', WRONG_DATA),
    invalid(withData, 'missing associated data', { associatedData: undefined }),
    withContext,
    invalid(withContext, 'wrong context', { context: { ...CONTEXT, customer: 'e' } }),
    invalid(withContext, 'missing context', { context: undefined }),
    longIv,
    invalid(longIv, 'changed IV length', put(body, Buffer.of(15))),
    limited,
    invalid(limited, 'algorithm 1 instead of 3', put(6, Buffer.of(1))),
    rsa,
    invalid(rsa, 'changed block', flip(-1)),
    invalid(rsa, 'magic LMc2', put(3, Buffer.from('2'))),
    invalid(rsa, 'added associated data', WRONG_DATA),
    invalid(rsa, 'added context', { context: CONTEXT }),
    transit,
    invalid(transit, 'wrong associated data', WRONG_DATA),
    invalid(transit, 'missing prefix', (input) => input.subarray('vault:v1:'.length)),
  ];
}

async function recoveryVectors(product: Product): Promise<Vector[]> {
  // NFKC changes the full-width digits and composes the accent.
  const passcode = '\uff12\uff171828e\u0301';
  const { salt, request } = await escrowRequest({ key: LIMITED, secret: TEXT, passcode });
  const recordUnder = (key: string) => product.encrypt(key, TEXT, request.associatedData, CONTEXT);
  const input = Buffer.from(joinRecord(salt, await recordUnder(LIMITED)));
  const record = valid('recovery record', 'recovery-record', input, TEXT, { passcode, context: CONTEXT });
  const unlimited = join(salt, await recordUnder(AES));
  return [
    record,
    invalid(record, 'wrong passcode', { passcode: '271829' }),
    invalid(record, 'changed salt', flip(0)),
    invalid(record, 'key without maxDecryptions', () => unlimited),
  ];
}

/** Returns a function that writes envelopes with one data key and salt. Only test vectors may do that. */
async function envelopeWriter(product: Product, version: 1 | 2 | 3 | 4, key: string, inputs: Inputs) {
  const dataKey = randomBytes(32);
  const salt = randomBytes(32);
  const data = fromHex(inputs.associatedData);
  const wrapped = await product.encrypt(key, dataKey, wrappingAssociatedData(version, data), inputs.context);
  const write = async (plaintext: Buffer): Promise<Buffer> => {
    if (version !== 1) {
      const envelopeKey = { envelopeVersion: version, plaintext: dataKey, wrapped };
      return await buffer(sealEnvelope(envelopeKey, data, sourceOf(plaintext), salt));
    }
    // The product only reads version 1.
    const header = headerOf(1, wrapped);
    return join(
      header,
      await buffer(flattened(sealFrames(dataKey, hash('sha256', header, 'buffer'), sourceOf(plaintext)))),
    );
  };
  return { write, dataKey };
}

/** Encrypts the key stream, so that full frames consist of zeros and a tag, and the file stays small. */
async function longEnvelope(product: Product, version: 2 | 3 | 4, name: string, bytes: number) {
  const { write } = await envelopeWriter(product, version, AES, {});
  const zeros = await write(Buffer.alloc(bytes));
  const start = zeros.length - bytes - TAG_BYTES * Math.ceil(bytes / FRAME_BYTES);
  const pieces: Buffer[] = [];
  for (let at = start; at < zeros.length; at += SEALED_FRAME_BYTES)
    pieces.push(zeros.subarray(at, at + SEALED_FRAME_BYTES).subarray(0, -TAG_BYTES));
  const keyStream = join(...pieces);
  const input = await write(keyStream);
  const frame = (i: number) => input.subarray(start + i * SEALED_FRAME_BYTES).subarray(0, SEALED_FRAME_BYTES);
  return {
    vector: valid(`envelope ${version}, ${name}`, 'envelope', input, keyStream, {}),
    withFrames: (order: number[]) => () => join(input.subarray(0, start), ...order.map(frame)),
  };
}

async function frameVectors(product: Product, version: 2 | 3 | 4): Promise<Vector[]> {
  const full = await longEnvelope(product, version, 'one full frame', FRAME_BYTES);
  const { vector, withFrames } = await longEnvelope(product, version, 'three frames', 2 * FRAME_BYTES + 5);
  return [
    full.vector,
    invalid(full.vector, 'frame after the last', full.withFrames([0, 0])),
    invalid(full.vector, 'appended byte', extend),
    vector,
    invalid(vector, 'no frames', withFrames([])),
    invalid(vector, 'missing last frame', withFrames([0, 1])),
    invalid(vector, 'missing middle frame', withFrames([0, 2])),
    invalid(vector, 'swapped frames', withFrames([1, 0, 2])),
    invalid(vector, 'repeated frame', withFrames([0, 0, 2])),
  ];
}

async function shortEnvelope(product: Product, version: 1 | 2 | 3 | 4, key: string, inputs: Inputs) {
  const { write, dataKey } = await envelopeWriter(product, version, key, inputs);
  const name = `envelope ${version}${key === RSA ? ', RSA' : ''}`;
  const vector = valid(name, 'envelope', await write(TEXT), TEXT, inputs);
  const callers = wrappingAssociatedData(version, fromHex(inputs.associatedData));
  /** Wraps the same data key again, and keeps everything after it. */
  const rewrappedFor = async (other: string, label = callers): Promise<Buffer> => {
    const input = inputOf(vector);
    const wrapped = await product.encrypt(other, dataKey, label, inputs.context);
    return join(headerOf(version, wrapped), input.subarray(wrappedEnd(input)));
  };
  return { vector, rewrappedFor };
}

async function envelopeVectors(product: Product, version: 2 | 3 | 4): Promise<Vector[]> {
  const { vector, rewrappedFor } = await shortEnvelope(product, version, AES, BOUND);
  const empty = await envelopeWriter(product, version, AES, {});
  const otherVersions = [1, 2, 3, 4].filter((other) => other !== version);
  return [
    vector,
    valid(`${vector.name}, rewrapped`, 'envelope', await rewrappedFor(TWIN), TEXT, BOUND),
    valid(`${vector.name}, empty`, 'envelope', await empty.write(NONE), NONE, {}),
    ...otherVersions.map((other) => invalid(vector, `version ${other}`, put(19, Buffer.from(`${other}`)))),
    invalid(vector, 'wrong associated data', WRONG_DATA),
    invalid(vector, 'missing context', { context: undefined }),
    invalid(vector, 'wrapped key of length 0', put(21, Buffer.alloc(4))),
    invalid(vector, 'truncated header', (input) => input.subarray(0, WRAPPED_AT + 10)),
    invalid(vector, 'changed wrapped key', (input) => flip(wrappedEnd(input) - 1)(input)),
    invalid(vector, 'changed frame', flip(-TAG_BYTES - 1)),
    invalid(vector, 'truncated tag', cut(1)),
    invalid(vector, 'appended byte', extend),
    ...(await frameVectors(product, version)),
  ];
}

/** It would be valid if readers accepted AES-128. */
async function envelopeWithShortKey(product: Product): Promise<Vector> {
  const dataKey = randomBytes(16);
  const header = headerOf(2, await product.encrypt(AES, dataKey, wrappingAssociatedData(2, NONE)));
  const cipher = createCipheriv('aes-128-gcm', dataKey, join(Buffer.alloc(11), Buffer.of(1)));
  cipher.setAAD(hash('sha256', header.subarray(0, 21), 'buffer'));
  const input = encodeInput(join(header, cipher.update(TEXT), cipher.final(), cipher.getAuthTag()));
  return { name: 'envelope 2: 16-byte data key', format: 'envelope', input, invalid: '16-byte data key' };
}

async function versionSpecificVectors(product: Product): Promise<Vector[]> {
  const first = await shortEnvelope(product, 1, AES, BOUND);
  const rewrapped = await first.rewrappedFor(AES);
  const rsa = await shortEnvelope(product, 3, RSA, { associatedData: BOUND.associatedData });
  const limited = await rsa.rewrappedFor(LIMITED);
  return [
    first.vector,
    invalid(first.vector, 'rewrapped', () => rewrapped),
    await envelopeWithShortKey(product),
    rsa.vector,
    {
      ...rsa.vector,
      name: 'envelope 3, rewrapped from RSA to AES',
      input: encodeInput(await rsa.rewrappedFor(AES)),
    },
    invalid(rsa.vector, 'wrong associated data', WRONG_DATA),
    invalid(rsa.vector, 'changed salt', (input) => flip(wrappedEnd(input))(input)),
    invalid(rsa.vector, 'changed commitment', (input) => flip(wrappedEnd(input) + 63)(input)),
    invalid(rsa.vector, 'truncated commitment', (input) => input.subarray(0, wrappedEnd(input) + 63)),
    invalid(rsa.vector, 'rewrapped under maxDecryptions', () => limited),
  ];
}

/** The rewrapped envelopes have correct frames, so only the check of the wrapped key rejects them. */
async function labelVectors(product: Product): Promise<Vector[]> {
  const inputs = { associatedData: BOUND.associatedData };
  const fourth = await shortEnvelope(product, 4, AES, inputs);
  const third = await shortEnvelope(product, 3, AES, inputs);
  const rewrapped = async (base: typeof fourth, why: string, key: string, label?: Uint8Array) => {
    const input = await base.rewrappedFor(key, label);
    return invalid(base.vector, why, () => input);
  };
  const refusing = ({ vector }: typeof fourth): Vector => ({
    ...vector,
    name: `${vector.name}, with refuseAesEnvelopeV3`,
    refuseAesEnvelopeV3: true,
  });
  const { vector } = fourth;
  const asValue: Vector = { ...vector, format: 'direct', associatedData: undefined };
  return [
    await rewrapped(fourth, 'data key without a label', AES, NONE),
    await rewrapped(fourth, 'label of version 2', AES, wrappingAssociatedData(2)),
    await rewrapped(fourth, 'RSA key', RSA, NONE),
    await rewrapped(fourth, 'rewrapped under maxDecryptions', LIMITED),
    await rewrapped(third, 'label of version 4', AES, wrappingAssociatedData(4)),
    invalid(asValue, 'wrapped key as a value', (input) => input.subarray(WRAPPED_AT, wrappedEnd(input))),
    invalid(vector, 'changed salt', (input) => flip(wrappedEnd(input))(input)),
    invalid(vector, 'changed commitment', (input) => flip(wrappedEnd(input) + 63)(input)),
    refusing(await shortEnvelope(product, 2, AES, inputs)),
    refusing(await shortEnvelope(product, 3, RSA, inputs)),
    refusing(fourth),
    invalid(refusing(third), 'AES key', {}),
    invalid(refusing(third), 'algorithm 2 instead of 1', put(WRAPPED_AT + 6, Buffer.of(2))),
  ];
}

export async function generateVectors(keys: readonly VectorKey[]): Promise<Vector[]> {
  await using product = await Product.withKeys(keys);
  return [
    ...(await directVectors(product)),
    ...(await recoveryVectors(product)),
    ...(await envelopeVectors(product, 2)),
    ...(await envelopeVectors(product, 3)),
    ...(await versionSpecificVectors(product)),
    ...(await envelopeVectors(product, 4)),
    ...(await labelVectors(product)),
  ];
}
