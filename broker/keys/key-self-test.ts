/**
 * Self-tests a key by using it, because labels and handles do not identify key material.
 *
 * A secret key gets a reference value at creation. Every key is tested again after each login.
 */

import { hash as digestNow, randomBytes } from 'node:crypto';
import {
  AdapterError,
  type AdapterReason,
  type DecryptOperation,
  DeviceRefusal,
  isUnknownCode,
  type ObjectAttributes,
  type OperationContext,
  type TokenAdapter,
  type TokenTrace,
} from '../../hsm-adapters/adapter.ts';
import type { Algorithm, SignatureAlgorithm } from '../../hsm-adapters/algorithms.ts';
import { sameBytes } from '../common/crypto/same-bytes.ts';
import { verifySignatureSync } from '../common/crypto/signature-verifier.ts';
import { Failure } from '../common/errors/failure.ts';
import { encryptForPublicKey, FACTS, sha256 } from './algorithms.ts';
import {
  associatedDataFor,
  ciphertextHeader,
  isUsableIv,
  joinCiphertext,
  parseCiphertext,
} from './ciphertext.ts';
import { kindOf } from './expected-attributes.ts';
import type { EncryptionCounter } from './gcm-limits.ts';
import type { KeyVersion, TokenObject } from './key-catalog.ts';
import type { Binding } from './token-keys.ts';

/**
 * Prefixes self-test challenges, canary associated data and the MAC test input, so callers may not use it in messages
 * or associated data. A digest hides its prefix, so there the test relies on a fresh challenge.
 */
export const RESERVED_PREFIX = Buffer.from('lastmile-proof-v1\0');

/** Errors that reflect the token's current condition and reveal nothing about the key. */
const TRANSIENT_REASONS: ReadonlySet<AdapterReason> = new Set([
  'TOKEN_UNREACHABLE',
  'SESSION_LOST',
  'SESSION_LIMIT',
  'QUEUE_FULL',
  'DEADLINE_EXCEEDED',
]);

export function isTransientTokenError(error: unknown): boolean {
  return (
    error instanceof DeviceRefusal ||
    isUnknownCode(error) ||
    (error instanceof AdapterError && TRANSIENT_REASONS.has(error.reason))
  );
}

type Encryptions = Pick<EncryptionCounter, 'take'>;

export const SELF_TEST_TIMEOUT_MS = 10_000;
const CANARY_BYTES = 32;

/** Returns a canary ciphertext, or a MAC over a reserved input. Empty for signing keys. */
export async function createSelfTestValue(
  key: Pick<KeyVersion, 'name' | 'version' | 'purpose' | 'algorithms' | 'spec'>,
  token: TokenAdapter,
  attributes: ObjectAttributes,
  encryptions: Encryptions,
): Promise<Uint8Array> {
  if (key.purpose === 'sign') return new Uint8Array();
  const ref = 0xffff_fffe;
  const context = ownContext();
  await token.administration.bind(ref, { ckaId: attributes.ckaId, kind: kindOf(key) });
  try {
    if (key.purpose === 'mac') {
      return await token.sign(
        { object: ref, algorithm: key.algorithms[0]!, data: macChallenge(key) },
        context,
      );
    }
    const header = canaryHeader(key, key.algorithms[0] === 'RSA-OAEP-256' ? 'RSA-OAEP-256' : 'A256GCM');
    const plaintext = randomBytes(CANARY_BYTES);
    if (key.spec.type === 'rsa') {
      const sealed = encryptForPublicKey(attributes.publicKey, plaintext);
      return joinCanary(plaintext, joinCiphertext(header, new Uint8Array(), sealed));
    }
    const { iv, sealed } = await token.encrypt(
      ref,
      plaintext,
      associatedDataFor(header, RESERVED_PREFIX),
      await countEncryption(key, encryptions, context),
    );
    if (!isUsableIv(iv))
      throw new Failure(
        'KEY_UNUSABLE',
        `token ${token.name} returned an IV that is zero or has the wrong length: check its \`gcm_iv\` override`,
      );
    return joinCanary(plaintext, joinCiphertext(header, iv, sealed));
  } finally {
    token.administration.release(ref);
  }
}

export interface SelfTestOptions {
  readonly origin: string;
  readonly encryptions: Encryptions;
}

/** What a request asks of a token. */
export interface KeyOperation {
  readonly version: KeyVersion;
  readonly call: 'sign' | 'mac' | 'encrypt' | 'decrypt';
  readonly algorithm: Algorithm;
  /** The size of a request's input. A test ignores it. */
  readonly bytes?: number | undefined;
}

function ownContext(trace?: TokenTrace): OperationContext {
  return { deadline: performance.now() + SELF_TEST_TIMEOUT_MS, isOwn: true, trace };
}

/** Counts one encryption against the key, and returns a context that also counts each of its repeats. */
async function countEncryption(
  { name, version }: Named,
  encryptions: Encryptions,
  context: OperationContext,
): Promise<OperationContext> {
  const count = () => encryptions.take(name, version);
  await count();
  return { ...context, beforeRepeat: count };
}

/** Self-tests a bound key. Returns a description of the failure, or undefined if it passes. */
export async function selfTestKey(
  binding: Binding,
  version: KeyVersion,
  object: TokenObject,
  { origin, encryptions }: SelfTestOptions,
): Promise<string | undefined> {
  if (version.purpose === 'sign') return await testAnySignature(binding, version, object, origin);
  if (version.purpose === 'mac') return await testMac(binding, version, object, version.algorithms[0]!);
  const context = ownContext();
  try {
    return await testCanary(binding, object, context);
  } catch (error) {
    if (!isTransientTokenError(error)) throw error;
    // Some modules return the same error for a bad ciphertext and for a device fault. The worker distinguishes them
    // with a known-good ciphertext, which it does not have until the key has been used once.
    try {
      await useOnce(binding.token, binding.object, version, object, encryptions, context);
    } catch (again) {
      throw again instanceof AdapterError ? again : error;
    }
    return await testCanary(binding, object, context);
  }
}

/**
 * Runs one operation on the broker's own input. Returns a description of a wrong result.
 * @throws AdapterError; any other error means that the token was not called
 */
export async function testOperation(
  binding: Binding,
  { version, call, algorithm }: KeyOperation,
  { origin, encryptions }: SelfTestOptions,
  trace?: TokenTrace,
): Promise<string | undefined> {
  const context = ownContext(trace);
  const object = version.objects.find(({ tokenSerial }) => tokenSerial === binding.token.info?.serial);
  if (object === undefined) throw new Error(`${version.id} has no replica on ${binding.token.name}`);
  switch (call) {
    case 'sign':
      return await testSignature(binding, version, object, origin, algorithm as SignatureAlgorithm, context);
    case 'mac':
      return await testMac(binding, version, object, algorithm, context);
    case 'decrypt':
      return await testCanary(binding, object, context);
    case 'encrypt':
      return await testEncryption(binding, version, encryptions, context);
    default:
      return call satisfies never;
  }
}

async function testEncryption(
  { token, object }: Binding,
  version: KeyVersion,
  encryptions: Encryptions,
  context: OperationContext,
): Promise<string | undefined> {
  const plaintext = randomBytes(CANARY_BYTES);
  const counted = await countEncryption(version, encryptions, context);
  const { iv, sealed } = await token.encrypt(object, plaintext, RESERVED_PREFIX, counted);
  if (!isUsableIv(iv)) return 'the IV is zero or has the wrong length';
  const opened = await token.decrypt(
    { object, algorithm: 'A256GCM', iv, sealed, associatedData: RESERVED_PREFIX },
    context,
  );
  return sameBytes(opened, plaintext) ? undefined : 'a new ciphertext does not decrypt to its plaintext';
}

/** Any algorithm identifies the key, so a device that refuses one still serves the others. */
async function testAnySignature(
  binding: Binding,
  version: KeyVersion,
  object: TokenObject,
  origin: string,
): Promise<string | undefined> {
  let refusal: AdapterError | undefined;
  for (const algorithm of version.algorithms) {
    try {
      return await testSignature(binding, version, object, origin, algorithm as SignatureAlgorithm);
    } catch (error) {
      if (!(error instanceof AdapterError) || error.ckr === undefined) throw error;
      refusal ??= error;
    }
  }
  throw refusal;
}

async function testSignature(
  { token, object: ref, permitted }: Binding,
  version: KeyVersion,
  object: TokenObject,
  origin: string,
  algorithm: SignatureAlgorithm,
  context: OperationContext = ownContext(),
): Promise<string | undefined> {
  const challenge = Buffer.concat([
    RESERVED_PREFIX,
    Buffer.from(`${origin}\0${version.id}\0`),
    randomBytes(32),
  ]);
  const hash = FACTS[algorithm].hash;
  const isWhole = hash === undefined || permitted?.[algorithm] === 'message';
  const data = isWhole ? challenge : digestNow(hash, challenge, 'buffer');
  const signature = await token.sign({ object: ref, algorithm, data }, context);
  return verifySignatureSync({
    algorithm,
    publicKey: object.publicKey,
    content: 'message',
    data: challenge,
    signature,
  })
    ? undefined
    : 'a signature of a fresh challenge does not verify with the public key of the catalog: it is another key';
}

async function testMac(
  { token, object: ref }: Binding,
  version: KeyVersion,
  object: TokenObject,
  algorithm: Algorithm,
  context: OperationContext = ownContext(),
): Promise<string | undefined> {
  const mac = await token.sign({ object: ref, algorithm, data: macChallenge(version) }, context);
  // Only the first algorithm has a reference value.
  if (algorithm !== version.algorithms[0]) return undefined;
  return sameBytes(mac, object.proof)
    ? undefined
    : 'the MAC does not match the one computed at creation: it is another key';
}

async function testCanary(
  { token, object: ref }: Binding,
  object: TokenObject,
  context: OperationContext,
): Promise<string | undefined> {
  const known = parseCanary(object.proof);
  if (known === undefined) return 'the catalog has no canary for it, or one that this version cannot read';
  const { canary } = known;
  const operation: DecryptOperation = {
    object: ref,
    algorithm: canary.algorithm,
    iv: canary.iv,
    sealed: canary.sealed,
    associatedData:
      canary.algorithm === 'A256GCM' ? associatedDataFor(canary.header, RESERVED_PREFIX) : new Uint8Array(),
  };
  const opened = await token.decrypt(operation, context);
  return sameBytes(sha256(opened), known.plaintextHash)
    ? undefined
    : 'the canary does not decrypt to its original plaintext';
}

/** @throws AdapterError; Failure if the key has reached its encryption limit */
async function useOnce(
  token: TokenAdapter,
  ref: number,
  version: KeyVersion,
  { publicKey }: TokenObject,
  encryptions: Encryptions,
  context: OperationContext,
): Promise<void> {
  const plaintext = randomBytes(CANARY_BYTES);
  const empty = new Uint8Array();
  if (version.spec.type === 'rsa') {
    const sealed = encryptForPublicKey(publicKey, plaintext);
    await token.decrypt(
      { object: ref, algorithm: 'RSA-OAEP-256', iv: empty, sealed, associatedData: empty },
      context,
    );
    return;
  }
  await token.encrypt(ref, plaintext, RESERVED_PREFIX, await countEncryption(version, encryptions, context));
}

type Named = Pick<KeyVersion, 'name' | 'version'>;

function macChallenge(version: Named): Buffer {
  return Buffer.concat([RESERVED_PREFIX, Buffer.from(`mac\0${version.name}#${version.version}`)]);
}

const CANARY_FORMAT = 1;
const HASH_BYTES = 32;

/**
 * Encodes an encryption key's reference value: u8 format (1) · SHA-256 of the plaintext · ciphertext. The plaintext is
 * 32 random bytes and is discarded, so a module that knows only the key's name cannot fake it.
 */
function joinCanary(plaintext: Uint8Array, ciphertext: Uint8Array): Buffer {
  return Buffer.concat([Uint8Array.of(CANARY_FORMAT), sha256(plaintext), ciphertext]);
}

function parseCanary(
  proof: Uint8Array,
):
  | { readonly plaintextHash: Uint8Array; readonly canary: NonNullable<ReturnType<typeof parseCiphertext>> }
  | undefined {
  if (proof[0] !== CANARY_FORMAT) return undefined;
  const canary = parseCiphertext(proof.subarray(1 + HASH_BYTES));
  return canary && { plaintextHash: proof.subarray(1, 1 + HASH_BYTES), canary };
}

function canaryHeader(version: Named, algorithm: 'A256GCM' | 'RSA-OAEP-256'): Buffer {
  return ciphertextHeader(algorithm, version.name, version.version);
}
