/** Implements envelope encryption for data of any size, as docs/reference/ciphertext-formats.md specifies. */

import { hash, hkdfSync, randomBytes, timingSafeEqual } from 'node:crypto';
import type { ByteSource } from './byte-source.ts';
import { isTinkEnvelope, TINK_HINT } from './format-hint.ts';
import {
  type Batch,
  EnvelopeError,
  flattened,
  freeFrame,
  openFrames,
  sealAllFrames,
  sealFrames,
} from './frames.ts';
import { isGuessLimited } from './guess-limit.ts';
import type { ReaderSettings, SaltedVersion } from './settings.ts';

export const DATA_KEY_BYTES = 32;
const VERSIONS = [1, 2, 3, 4] as const;
const MAGIC_BYTES = 21;
const SALT_BYTES = 32;
const COMMITMENT_BYTES = 32;
const MAX_WRAPPED_BYTES = 65_536;
/** The size limit for a direct ciphertext: 64 KiB of plaintext, plus room for its header. */
export const MAX_CIPHERTEXT_BYTES = 128 * 1024;
const EMPTY = Buffer.alloc(0);

const MAGICS = { 1: magicOf(1), 2: magicOf(2), 3: magicOf(3), 4: magicOf(4) };
const MAGIC_DIGESTS = { 2: sha256(MAGICS[2]), 3: sha256(MAGICS[3]), 4: sha256(MAGICS[4]) };
const LABELS = { 1: labelOf(1), 2: labelOf(2), 4: labelOf(4) };

type EnvelopeVersion = (typeof VERSIONS)[number];

export interface EnvelopeHeader {
  readonly version: EnvelopeVersion;
  readonly wrapped: Buffer;
  /** Empty before version 3, as is `commitment`. */
  readonly salt: Buffer;
  readonly commitment: Buffer;
  /** The complete header, exactly as stored. */
  readonly bytes: Buffer;
}

export interface EnvelopeKey {
  /** A data key may protect many envelopes of version 3 or 4, but only one of version 2. */
  readonly envelopeVersion: 2 | SaltedVersion;
  readonly plaintext: Uint8Array;
  /** Wrapped with `wrappingAssociatedData`. */
  readonly wrapped: Uint8Array;
}

/** Decrypts or re-encrypts a wrapped key at the broker. */
type WrappedKeyCall = (wrapped: Uint8Array, associatedData: Uint8Array) => Promise<Uint8Array>;

/**
 * Returns the label that keeps a wrapped key apart from the key's other ciphertexts. Version 3 has none, because RSA has
 * no associated data. Version 4 leaves out the caller's data, which differs between the envelopes that share a key.
 */
export function wrappingAssociatedData(version: EnvelopeVersion, callers: Uint8Array = EMPTY): Uint8Array {
  if (version === 3) return EMPTY;
  if (version === 4) return LABELS[4];
  return Buffer.concat([LABELS[version], callers]);
}

/** True if some envelope version wraps its data key with this associated data. */
export function isWrappingAssociatedData(associatedData: Uint8Array): boolean {
  if (associatedData.length === 0) return true;
  return Object.values(LABELS).some((label) => label.equals(associatedData.subarray(0, label.length)));
}

/**
 * True for version 3 under anything but an RSA key. A forger gains nothing by changing the algorithm byte: the broker
 * decrypts with the algorithm that it names, and only if the key version has that algorithm.
 */
export function isAesV3(version: EnvelopeVersion, wrapped: Uint8Array): boolean {
  return version === 3 && !isRsaCiphertext(wrapped);
}

/** Any result of `encrypt` without associated data can pass for the wrapped key of such an envelope. */
export class AesV3Error extends EnvelopeError {
  constructor() {
    super('it is an envelope of version 3 under an AES key, which can be forged');
  }
}

/** The envelope can move to the active key version only with a new data key. */
export class RewrapError extends EnvelopeError {}

/** Call it before the wrapped key goes to the broker or the cache. @throws AesV3Error */
export function assertAccepted(header: EnvelopeHeader, { allowAesEnvelopeV3 }: ReaderSettings): void {
  if (allowAesEnvelopeV3 === true) return;
  if (isAesV3(header.version, header.wrapped)) throw new AesV3Error();
}

/** Returns undefined, and consumes nothing, if the input is not an envelope. @throws EnvelopeError */
export async function readHeader(source: ByteSource): Promise<EnvelopeHeader | undefined> {
  const magic = await source.peek(MAGIC_BYTES);
  const version = VERSIONS.find((candidate) => MAGICS[candidate].equals(magic));
  if (version === undefined) return undefined;
  const start = await source.read(MAGIC_BYTES + 4);
  const wrappedBytes = start.length === MAGIC_BYTES + 4 ? start.readUInt32BE(MAGIC_BYTES) : 0;
  if (wrappedBytes < 1 || wrappedBytes > MAX_WRAPPED_BYTES) throw new EnvelopeError('the header is damaged');
  const wrapped = await readField(source, wrappedBytes);
  const salt = isSalted(version) ? await readField(source, SALT_BYTES) : EMPTY;
  const commitment = isSalted(version) ? await readField(source, COMMITMENT_BYTES) : EMPTY;
  assertMayWrap(version, wrapped);
  return { version, wrapped, salt, commitment, bytes: Buffer.concat([start, wrapped, salt, commitment]) };
}

/** The frames remain valid under the new header. @throws EnvelopeError */
export async function rewrappedHeader(
  { version, wrapped, salt, commitment }: EnvelopeHeader,
  associatedData: Uint8Array,
  rewrap: WrappedKeyCall,
): Promise<Buffer> {
  if (version === 1) throw new RewrapError('an envelope of version 1 cannot be rewrapped');
  if (isAesV3(version, wrapped)) throw new AesV3Error();
  const rewrapped = await rewrap(wrapped, wrappingAssociatedData(version, associatedData));
  if (isAesV3(version, rewrapped)) throw new RewrapError('its key changed from RSA to AES');
  return headerBytes(version, rewrapped, salt, commitment);
}

/**
 * Leaves the data key for the caller to wipe or reuse.
 * @param salt for versions 3 and 4. Pass one only to reproduce a test vector: a repeated salt repeats the nonces.
 * @throws EnvelopeError
 */
export async function* sealBatches(
  { envelopeVersion: version, plaintext: dataKey, wrapped }: EnvelopeKey,
  associatedData: Uint8Array,
  plaintext: ByteSource,
  salt: Uint8Array = randomBytes(SALT_BYTES),
): AsyncGenerator<Batch> {
  if (salt.length !== SALT_BYTES) throw new EnvelopeError('the salt is not 32 bytes long');
  const { frameKey, commitment } = deriveKeys(version, dataKey, salt, associatedData);
  try {
    yield [headerBytes(version, wrapped, isSalted(version) ? salt : EMPTY, commitment)];
    yield* sealFrames(frameKey, sha256(MAGICS[version]), plaintext);
  } finally {
    frameKey.fill(0);
  }
}

/** Like `sealBatches`, but joins the parts of each batch. */
export async function* sealEnvelope(...args: Parameters<typeof sealBatches>): AsyncGenerator<Buffer> {
  for await (const batch of sealBatches(...args)) {
    const joined = Buffer.concat(batch);
    for (const part of batch) freeFrame(part);
    yield joined;
  }
}

/**
 * Like `sealEnvelope` with version 3 or 4, for a plaintext in memory. Returns the envelope's parts. For a short value,
 * generators would cost as much as the cryptography.
 * @throws EnvelopeError
 */
export function sealInMemory(
  { envelopeVersion: version, plaintext: dataKey, wrapped }: EnvelopeKey & { envelopeVersion: SaltedVersion },
  associatedData: Uint8Array,
  plaintext: Uint8Array,
): Buffer[] {
  const salt = randomBytes(SALT_BYTES);
  const { frameKey, commitment } = deriveKeys(version, dataKey, salt, associatedData);
  try {
    return [
      headerBytes(version, wrapped, salt, commitment),
      ...sealAllFrames(frameKey, MAGIC_DIGESTS[version], plaintext),
    ];
  } finally {
    frameKey.fill(0);
  }
}

/**
 * Yields each frame's authenticated plaintext. Truncation shows only when the generator finishes, so a caller
 * that uses frames earlier may act on a prefix. Call `readHeader` on `source` first.
 * @param unwrap returns a data key that this function wipes
 * @throws EnvelopeError
 */
async function* openBatches(
  header: EnvelopeHeader,
  associatedData: Uint8Array,
  source: ByteSource,
  unwrap: WrappedKeyCall,
): AsyncGenerator<Batch> {
  const { version, wrapped, salt, bytes } = header;
  const dataKey = await unwrap(wrapped, wrappingAssociatedData(version, associatedData));
  let keys: DerivedKeys;
  try {
    keys = deriveKeys(version, dataKey, salt, associatedData);
  } finally {
    dataKey.fill(0);
  }
  try {
    if (!timingSafeEqual(keys.commitment, header.commitment)) {
      throw new EnvelopeError('the associated data is wrong, or the header is damaged');
    }
    yield* openFrames(keys.frameKey, version === 1 ? sha256(bytes) : MAGIC_DIGESTS[version], source);
  } finally {
    keys.frameKey.fill(0);
  }
}

/** Like `openBatches`, but yields one frame at a time. */
export function openEnvelope(...args: Parameters<typeof openBatches>): AsyncGenerator<Buffer> {
  return flattened(openBatches(...args));
}

/** What a ciphertext holds: a value, or the data key of an envelope of this version. */
type Holds = 'value' | EnvelopeVersion;

/**
 * Like `openBatches`, but reads the header itself, and also opens a direct ciphertext.
 * @param decrypt calls the broker
 * @throws EnvelopeError
 */
export async function* openCiphertext(
  source: ByteSource,
  associatedData: Uint8Array,
  settings: ReaderSettings,
  decrypt: (ciphertext: Buffer, associatedData: Uint8Array, holds: Holds) => Promise<Uint8Array>,
): AsyncGenerator<Batch> {
  const header = await readHeader(source);
  if (header !== undefined) {
    assertAccepted(header, settings);
    yield* openBatches(header, associatedData, source, (_, wrapping) =>
      decrypt(header.wrapped, wrapping, header.version),
    );
    return;
  }
  const ciphertext = await source.read(MAX_CIPHERTEXT_BYTES + 1);
  if (ciphertext.length > MAX_CIPHERTEXT_BYTES) {
    if (isTinkEnvelope(ciphertext)) throw new EnvelopeError(TINK_HINT);
    throw new EnvelopeError('the input is not an envelope, and is too long for a direct ciphertext');
  }
  const { buffer, byteOffset, byteLength } = await decrypt(ciphertext, associatedData, 'value');
  yield [Buffer.from(buffer, byteOffset, byteLength)];
}

interface DerivedKeys {
  readonly frameKey: Buffer;
  readonly commitment: Buffer;
}

function deriveKeys(
  version: EnvelopeVersion,
  dataKey: Uint8Array,
  salt: Uint8Array,
  associatedData: Uint8Array,
): DerivedKeys {
  if (dataKey.length !== DATA_KEY_BYTES) throw new EnvelopeError('the data key is not 32 bytes long');
  if (!isSalted(version)) return { frameKey: Buffer.from(dataKey), commitment: EMPTY };
  // Hashed, because common HKDF implementations limit `info` to 1 KiB.
  const info = Buffer.concat([MAGICS[version], sha256(associatedData)]);
  const output = Buffer.from(hkdfSync('sha256', dataKey, salt, info, DATA_KEY_BYTES + COMMITMENT_BYTES));
  return { frameKey: output.subarray(0, DATA_KEY_BYTES), commitment: output.subarray(DATA_KEY_BYTES) };
}

function headerBytes(
  version: EnvelopeVersion,
  wrapped: Uint8Array,
  salt: Uint8Array,
  commitment: Uint8Array,
): Buffer {
  assertMayWrap(version, wrapped);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(wrapped.length);
  return Buffer.concat([MAGICS[version], length, wrapped, salt, commitment]);
}

function assertMayWrap(version: EnvelopeVersion, wrapped: Uint8Array): void {
  // After one unwrap, guesses at the associated data could be tested without the broker counting them.
  if (isSalted(version) && isGuessLimited(wrapped)) {
    throw new EnvelopeError(`a key with \`maxDecryptions\` cannot protect an envelope of version ${version}`);
  }
}

export function isSalted(version: Holds): version is SaltedVersion {
  return version === 3 || version === 4;
}

/** Reads the magic and the header's algorithm byte. */
function isRsaCiphertext(ciphertext: Uint8Array): boolean {
  return Buffer.from('LMc1').equals(ciphertext.subarray(0, 4)) && ciphertext[6] === 2;
}

async function readField(source: ByteSource, size: number): Promise<Buffer> {
  const field = await source.read(size);
  if (field.length !== size) throw new EnvelopeError('the file ends within its header');
  return field;
}

function magicOf(version: EnvelopeVersion): Buffer {
  return Buffer.from(`lastmile-envelope-v${version}\n`, 'ascii');
}

function labelOf(version: EnvelopeVersion): Buffer {
  return Buffer.from(`lastmile-envelope-v${version}\0`, 'ascii');
}

function sha256(bytes: Uint8Array): Buffer {
  return hash('sha256', bytes, 'buffer');
}
