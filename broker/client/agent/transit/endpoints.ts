/** Translates each Transit endpoint into SDK calls. */

import { createHash } from 'node:crypto';
import {
  algorithmWithHash,
  HASH_BYTES,
  type HashName,
  schemeOf,
  signedHashOf,
  usesRsaKey,
} from '../../../base/algorithms.ts';
import type { CallOptions, LastmileClient, LogPosition, SignInput } from '../../client.ts';
import { isValid } from '../../verification.ts';
import { lookUpKey } from '../core/key-lookup.ts';
import type { BatchStyle } from './batch.ts';
import type { KeyReaders } from './key-readers.ts';
import { type Encoding, type Parameters, Refusal } from './parameters.ts';
import { describeKey } from './read-key.ts';

interface TransitCall {
  readonly client: LastmileClient;
  readonly readers: KeyReaders;
  readonly options: CallOptions;
  readonly key: string;
  readonly parameters: Parameters;
  /** The hash algorithm at the end of the path. */
  readonly hash: string | undefined;
}

export interface Endpoint {
  /** Set if the endpoint accepts `batch_input`. */
  readonly batch?: BatchStyle;
  readonly parameters: readonly string[];
  /** @returns the response's `data` */
  run(call: TransitCall): Promise<object>;
}

const HASHING = ['input', 'hash_algorithm', 'algorithm'];
const SIGNING = [...HASHING, 'prehashed', 'signature_algorithm', 'marshaling_algorithm', 'salt_length'];
const BINDING = ['associated_data', 'encryption_context'];
const DATA_KEY = ['bits', ...BINDING, 'key_version'];
const ENCRYPTING = ['plaintext', ...BINDING, 'key_version', 'type'];
const DECRYPTING = ['ciphertext', ...BINDING];
const READ_ONLY = 'keys are read-only here: ask an operator to create or rotate them';

/** By path, below `/v1/transit/` and above the key's name. */
const ENDPOINTS: ReadonlyMap<string, Endpoint> = new Map<string, Endpoint>([
  [
    'keys',
    {
      parameters: [],
      run: ({ readers, key, options }) => readers.read(key, options.signal).then(describeKey),
    },
  ],
  [
    'sign',
    {
      parameters: [...SIGNING, 'key_version'],
      run: sign,
      batch: { status: 200, fields: { key_version: 0 } },
    },
  ],
  [
    'verify',
    {
      parameters: [...SIGNING, 'signature', 'hmac'],
      run: verify,
      batch: { status: 200, fields: { valid: false } },
    },
  ],
  [
    'hmac',
    { parameters: [...HASHING, 'key_version'], run: hmac, batch: { status: 200, fields: { valid: false } } },
  ],
  ['encrypt', { parameters: ENCRYPTING, run: encrypt, batch: { status: 400 } }],
  ['decrypt', { parameters: DECRYPTING, run: decrypt, batch: { status: 400, fields: { plaintext: '' } } }],
  ['rewrap', { parameters: DECRYPTING, run: rewrap, batch: { status: 200 } }],
  ['datakey/plaintext', { parameters: DATA_KEY, run: (call) => dataKey(call, true) }],
  ['datakey/wrapped', { parameters: DATA_KEY, run: (call) => dataKey(call, false) }],
]);

/** @throws Refusal */
export function endpointFor(method: string, path: string, rest: string): Endpoint {
  const endpoint = ENDPOINTS.get(path);
  if (endpoint === undefined)
    throw new Refusal(`unsupported path: use /v1/transit/{${[...ENDPOINTS.keys()]}}/KEY`, 404);
  if (path === 'keys' && method !== 'GET' && /\/(rotate|config|trim|import\w*)$/.test(rest))
    throw new Refusal(READ_ONLY, 405);
  const isWrite = method === 'POST' || method === 'PUT';
  if (isWrite) return path === 'keys' ? { parameters: ['type'], run: confirmKey } : endpoint;
  if (path === 'keys' && method === 'GET') return endpoint;
  throw new Refusal(path === 'keys' ? READ_ONLY : 'use POST or PUT', 405);
}

/** Applications create their key at every start, which in Vault does nothing if the key exists. */
async function confirmKey({ client, key, parameters }: TransitCall): Promise<object> {
  if (!(await client.listKeys({ keys: [key] })).some((each) => each.key === key))
    throw new Refusal(READ_ONLY, 405);
  const described = describeKey(await lookUpKey(client, key, {}));
  parameters.choice('type', [described.type]);
  return described;
}

const base64 = (bytes: Uint8Array, encoding: Encoding = 'base64'): string =>
  Buffer.from(bytes).toString(encoding);

function result(
  name: string,
  bytes: Uint8Array,
  { version, log }: { version: number; log: LogPosition },
  encoding?: Encoding,
): object {
  return { [name]: `vault:v${version}:${base64(bytes, encoding)}`, key_version: version, log: position(log) };
}

const position = ({ origin, leafIndex }: LogPosition): object => ({ origin, leaf_index: leafIndex });

/** As in Vault, the path overrides the body, and the default is SHA-256 for every key. */
const HASHES: ReadonlyMap<string, HashName> = new Map([
  ['sha2-256', 'sha256'],
  ['sha2-384', 'sha384'],
  ['sha2-512', 'sha512'],
]);

function hashOf({ hash, parameters }: TransitCall): HashName {
  const name = hash ?? parameters.text('hash_algorithm') ?? parameters.text('algorithm') ?? 'sha2-256';
  const known = HASHES.get(name);
  if (known !== undefined) return known;
  throw new Refusal('the hash algorithm must be sha2-256, sha2-384 or sha2-512');
}

function signatureEncoding({ parameters }: TransitCall): Encoding {
  return parameters.choice('marshaling_algorithm', ['asn1', 'jws']) === 'jws' ? 'base64url' : 'base64';
}

/** Not cached, because a rotation can change the algorithm. `listKeys` does not make a rotation wait for this workload. */
async function algorithmsOf(call: TransitCall, version: number): Promise<readonly string[]> {
  const { client, key } = call;
  const options = call.options.signal ? { signal: call.options.signal } : {};
  const listed =
    version === 0
      ? (await client.listKeys({ ...options, keys: [key] })).find((each) => each.key === key)
      : undefined;
  return (listed ?? (await client.getPublicKey({ key, version, all: true, passive: true }, options)))
    .algorithms;
}

async function signInput(call: TransitCall, version: number, isVerifying: boolean): Promise<SignInput> {
  const { key, parameters } = call;
  const input = parameters.bytes('input');
  const hash = hashOf(call);
  const bits = 8 * HASH_BYTES[hash];
  const signatureFormat = signatureEncoding(call) === 'base64' ? 'der' : 'raw';
  const padding = parameters.choice('signature_algorithm', ['pss', 'pkcs1v15']);
  const isDigest = parameters.choice('prehashed', ['true', 'false']) === 'true';
  if (isDigest && input.length !== bits / 8)
    throw new Refusal(`a prehashed \`input\` must have ${bits / 8} bytes for sha2-${bits}`);
  const content = isDigest ? { digest: input } : { message: input };
  const algorithms = await algorithmsOf(call, version);
  const algorithm = algorithms[0]!;
  if (schemeOf(algorithm) === 'ecdsa') {
    // The broker hashes a message with the curve's own hash function.
    const other = !isDigest && signedHashOf(algorithm) !== hash;
    const signed = other ? { digest: createHash(hash).update(input).digest() } : content;
    return { key, version, algorithm, signatureFormat, ...signed };
  }
  if (!usesRsaKey(algorithm)) return { key, version, algorithm, ...content };
  // cosign signs with pkcs1v15, and names no padding when it verifies.
  const isPss = padding
    ? padding === 'pss'
    : !isVerifying || algorithms.includes(algorithmWithHash('pss', hash));
  if (isPss) parameters.choice('salt_length', ['hash', `${bits / 8}`, ...(isVerifying ? ['auto'] : [])]);
  return { key, version, algorithm: algorithmWithHash(isPss ? 'pss' : 'pkcs1', hash), ...content };
}

async function sign(call: TransitCall): Promise<object> {
  const input = await signInput(call, call.parameters.version(), false);
  const signed = await call.client.sign(input, call.options);
  return result('signature', signed.signature, signed, signatureEncoding(call));
}

async function verify(call: TransitCall): Promise<object> {
  const { client, options, parameters } = call;
  const isMac = parameters.text('hmac') !== undefined;
  if (isMac === (parameters.text('signature') !== undefined))
    throw new Refusal('give either `signature` or `hmac`');
  if (isMac) {
    if (parameters.choice('prehashed', ['true', 'false']) === 'true')
      throw new Refusal('an HMAC covers the whole `input`: omit `prehashed`');
    const { version, bytes: mac } = parameters.versioned('hmac');
    return { valid: await isValid(client.verifyMac({ ...macInput(call), version, mac }, options)) };
  }
  const { version, bytes: signature } = parameters.versioned('signature', signatureEncoding(call));
  const input = await signInput(call, version, true);
  return { valid: await isValid(client.verify({ ...input, signature }, options)) };
}

function macInput(call: TransitCall): { key: string; algorithm: string; message: Buffer } {
  return {
    key: call.key,
    algorithm: algorithmWithHash('hmac', hashOf(call)),
    message: call.parameters.bytes('input'),
  };
}

async function hmac(call: TransitCall): Promise<object> {
  const made = await call.client.mac({ ...macInput(call), version: call.parameters.version() }, call.options);
  return result('hmac', made.mac, made);
}

function keyAndData({ key, parameters }: TransitCall): {
  key: string;
  associatedData: Buffer;
  encryptionContext?: Record<string, string>;
} {
  const encryptionContext = parameters.pairs('encryption_context');
  const associatedData = parameters.optionalBytes('associated_data') ?? Buffer.alloc(0);
  return { key, associatedData, ...(encryptionContext && { encryptionContext }) };
}

async function encrypt(call: TransitCall): Promise<object> {
  const { client, options, parameters } = call;
  // Vault uses `type` only to create a missing key.
  parameters.choice('type', ['aes256-gcm96']);
  const input = {
    ...keyAndData(call),
    version: parameters.version(),
    plaintext: parameters.bytes('plaintext'),
  };
  const encrypted = await client.encrypt(input, options);
  return result('ciphertext', encrypted.ciphertext, encrypted);
}

/** The ciphertext names its own version, so the prefix's is not used. */
async function decrypt(call: TransitCall): Promise<object> {
  const ciphertext = call.parameters.versioned('ciphertext').bytes;
  const { plaintext, log } = await call.client.decrypt({ ...keyAndData(call), ciphertext }, call.options);
  return { plaintext: base64(plaintext), log: position(log) };
}

async function rewrap(call: TransitCall): Promise<object> {
  const ciphertext = call.parameters.versioned('ciphertext').bytes;
  const encrypted = await call.client.reEncrypt({ ...keyAndData(call), ciphertext }, call.options);
  return result('ciphertext', encrypted.ciphertext, encrypted);
}

async function dataKey(call: TransitCall, withPlaintext: boolean): Promise<object> {
  const { client, options, parameters } = call;
  const length = Number(parameters.choice('bits', ['128', '256', '512']) ?? 256) / 8;
  const made = await client.generateDataKey(
    { ...keyAndData(call), version: parameters.version(), length },
    options,
  );
  const plaintext = withPlaintext ? base64(made.plaintext) : undefined;
  made.plaintext.fill(0);
  return { ...result('ciphertext', made.wrapped, made), plaintext };
}
