/**
 * Parses approvers' public keys and derives a format-independent identity for each. The loader compares identities so
 * that one person cannot count twice by enrolling a key under another name, in another format or as its negated point.
 */

import { canonicalAlgorithmName, isSignatureAlgorithm, SCHEMES } from '../../hsm-adapters/algorithms.ts';
import { rsaProblem } from '../names/rsa-limits.ts';
import type { ApproverKey } from '../quorum.ts';
import { asSshKeyLine, parseSshKey, SshFormatError, type SshKey } from './ssh-key.ts';

/** An invalid approver key. The message completes "the key …" and never quotes key material. */
export class ApproverKeyError extends Error {
  override readonly name = 'ApproverKeyError';
}

interface ReadApproverKey {
  /** The normalized key, without comments or extra fields. */
  readonly key: ApproverKey;
  /** Equal for any two public keys that the same private key can sign for. */
  readonly identity: string;
}

/** All encodings of small-order Ed25519 points, with the sign bit cleared. Signatures for them need no private key. */
const SMALL_ORDER: ReadonlySet<string> = new Set([
  '0'.repeat(64),
  `01${'0'.repeat(62)}`,
  `ec${'f'.repeat(60)}7f`,
  `ed${'f'.repeat(60)}7f`,
  `ee${'f'.repeat(60)}7f`,
  '26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05',
  'c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a',
]);

const COORDINATE_BYTES: ReadonlyMap<string, number> = new Map([
  ['P-256', 32],
  ['P-384', 48],
  ['P-521', 66],
]);

/** COSE_Key labels (RFC 9053, section 7). */
const COSE = { kty: 1, alg: 3, crv: -1, x: -2, y: -3, n: -1, e: -2 } as const;

/** @throws ApproverKeyError */
export function readApproverKey(key: ApproverKey): ReadApproverKey {
  switch (key.method) {
    case 'sshsig':
      return readSshKey(key.publicKey);
    case 'jws':
      return readJwk(key.publicKey);
    case 'webauthn': {
      const credentialId = base64url(key.credentialId, 'the credential id');
      if (credentialId.length === 0 || credentialId.length > 1023)
        throw new ApproverKeyError('has a credential id that is not 1 to 1023 bytes long');
      return { key, identity: readCoseKey(base64url(key.publicKey, 'the public key')) };
    }
    default:
      return key satisfies never;
  }
}

// Use only x: a point and its negation share it, and the private key of one yields that of the other.
function ecIdentity(curve: string, x: Uint8Array, y: Uint8Array): string {
  const length = COORDINATE_BYTES.get(curve);
  if (length === undefined) throw new ApproverKeyError('is on a curve other than P-256, P-384 and P-521');
  if (x.length !== length || y.length !== length)
    throw new ApproverKeyError(`is not a ${curve} point: each coordinate must be ${length} bytes`);
  return `${curve}:${x.toHex()}`;
}

function ed25519Identity(key: Uint8Array): string {
  if (key.length !== 32) throw new ApproverKeyError('is not an Ed25519 key: it must be 32 bytes');
  // The top bit of the last byte is the sign of the point.
  const unsigned = key.slice();
  unsigned[31] = (unsigned[31] ?? 0) & 0x7f;
  const hex = unsigned.toHex();
  if (SMALL_ORDER.has(hex))
    throw new ApproverKeyError('is a small-order Ed25519 key, whose signatures can be forged');
  return `Ed25519:${hex}`;
}

function rsaIdentity(modulus: Uint8Array, exponent: Uint8Array): string {
  const n = withoutLeadingZeros(modulus);
  const e = withoutLeadingZeros(exponent);
  const bits = n.length * 8 - Math.clz32((n[0] ?? 0) << 24);
  if ((n.at(-1) ?? 0) % 2 === 0 || e.length === 0 || e.length > 8)
    throw new ApproverKeyError('is not a valid RSA key');
  const problem = rsaProblem(bits, BigInt(`0x${e.toHex()}`));
  if (problem !== undefined) throw new ApproverKeyError(`is an RSA key that ${problem}`);
  return `RSA:${n.toHex()}`;
}

function withoutLeadingZeros(bytes: Uint8Array): Uint8Array {
  let start = 0;
  while (bytes[start] === 0) start++;
  return bytes.subarray(start);
}

function readSshKey(text: string): ReadApproverKey {
  try {
    const line = asSshKeyLine(text);
    if (line.endsWith('\n') && !line.trimEnd().includes('\n'))
      throw new ApproverKeyError(
        'must be one line, and a YAML block (`|` or `>`) adds a line break: write `|-`, or put the key after `publicKey:`',
      );
    if (/[\r\n]/.test(line)) throw new ApproverKeyError('must be one line');
    const { type, encoded, material } = parseSshKey(line);
    return { key: { method: 'sshsig', publicKey: `${type} ${encoded}` }, identity: sshIdentity(material) };
  } catch (error) {
    throw error instanceof SshFormatError ? new ApproverKeyError(error.message) : error;
  }
}

function sshIdentity(key: SshKey['material']): string {
  if (key.kty === 'RSA') return rsaIdentity(key.n, key.e);
  return key.kty === 'EC' ? ecIdentity(key.crv, key.x, key.y) : ed25519Identity(key.x);
}

/** Returns the curve name, or `RSA`, of a JWK for this algorithm. Undefined if approvers cannot use the algorithm. */
export function jwkKindFor(algorithm: string): string | undefined {
  const name = canonicalAlgorithmName(algorithm);
  if (!isSignatureAlgorithm(name)) return undefined;
  const row = SCHEMES[name];
  switch (row.scheme) {
    case 'ecdsa':
      return row.curve;
    case 'eddsa':
      return 'Ed25519';
    case 'pkcs1':
    case 'pss':
      return 'RSA';
    case 'ml-dsa':
      return undefined;
    default:
      return row satisfies never;
  }
}

const PRIVATE_MEMBERS = ['d', 'p', 'q', 'dp', 'dq', 'qi', 'oth', 'k'] as const;

/** Parses a public JWK (RFC 7517). Rejects a private key, which is compromised once it is in a policy file. */
function readJwk(text: string): ReadApproverKey {
  const jwk = parseJson(text);
  if (typeof jwk !== 'object' || jwk === null || Array.isArray(jwk))
    throw new ApproverKeyError('is not a JWK: write a JSON object in quotes');
  const members = jwk as Readonly<Record<string, unknown>>;
  const isPrivate = PRIVATE_MEMBERS.some((name) => Object.hasOwn(members, name));
  if (isPrivate)
    throw new ApproverKeyError(
      'contains private key material: retire this key and enrol only the public key of a new one',
    );
  const member = (name: string): string => {
    const value = Object.hasOwn(members, name) ? members[name] : undefined;
    if (typeof value !== 'string') throw new ApproverKeyError(`has no string member \`${name}\``);
    return value;
  };
  const bytes = (name: string): Uint8Array => base64url(member(name), `\`${name}\``);
  const kty = member('kty');
  let kept: Readonly<Record<string, string>>;
  let identity: string;
  let kind: string;
  if (kty === 'OKP') {
    kind = member('crv');
    if (kind !== 'Ed25519') throw new ApproverKeyError('is on an unsupported curve; use Ed25519');
    kept = { kty, crv: kind, x: member('x') };
    identity = ed25519Identity(bytes('x'));
  } else if (kty === 'EC') {
    kind = member('crv');
    kept = { kty, crv: kind, x: member('x'), y: member('y') };
    identity = ecIdentity(kind, bytes('x'), bytes('y'));
  } else if (kty === 'RSA') {
    kind = 'RSA';
    kept = { kty, n: member('n'), e: member('e') };
    identity = rsaIdentity(bytes('n'), bytes('e'));
  } else throw new ApproverKeyError('has an unsupported type; `kty` must be OKP, EC or RSA');
  if (Object.hasOwn(members, 'alg')) {
    const alg = member('alg');
    if (jwkKindFor(alg) !== kind) throw new ApproverKeyError('has an `alg` that does not match its key type');
    kept = { ...kept, alg };
  }
  if (Object.hasOwn(members, 'use') && members['use'] !== 'sig')
    throw new ApproverKeyError('is not a signing key: its `use` must be `sig`');
  return { key: { method: 'jws', publicKey: JSON.stringify(kept) }, identity };
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Parses a passkey's COSE_Key (RFC 9052, section 7) for the algorithms that WebAuthn clients use. */
function readCoseKey(encoded: Uint8Array): string {
  const members = readCborMap(encoded);
  const number = (label: number): number => {
    const value = members.get(label);
    if (typeof value !== 'number') throw new ApproverKeyError('is not a COSE key');
    return value;
  };
  const bytes = (label: number): Uint8Array => {
    const value = members.get(label);
    if (!(value instanceof Uint8Array)) throw new ApproverKeyError('is not a COSE key');
    return value;
  };
  const algorithm = number(COSE.alg);
  switch (number(COSE.kty)) {
    case 1:
      if (algorithm !== -8 || number(COSE.crv) !== 6) break;
      return ed25519Identity(bytes(COSE.x));
    case 2:
      if (algorithm !== -7 || number(COSE.crv) !== 1) break;
      return ecIdentity('P-256', bytes(COSE.x), bytes(COSE.y));
    case 3:
      if (algorithm !== -257) break;
      return rsaIdentity(bytes(COSE.n), bytes(COSE.e));
    default:
      break;
  }
  throw new ApproverKeyError('is a passkey with an algorithm other than ES256, EdDSA and RS256');
}

/** Accepts only a CBOR (RFC 8949) map from integers to integers or byte strings. @throws ApproverKeyError */
export function readCborMap(encoded: Uint8Array): ReadonlyMap<number, number | Uint8Array> {
  let at = 0;
  const head = (): { readonly type: number; readonly value: number } => {
    const first = encoded[at++];
    if (first === undefined) throw new ApproverKeyError('is truncated');
    const short = first & 0x1f;
    if (short < 24) return { type: first >> 5, value: short };
    if (short > 25) throw new ApproverKeyError('is not a COSE key');
    let value = 0;
    for (let i = 0; i < short - 23; i++) value = value * 256 + (encoded[at++] ?? Number.NaN);
    if (Number.isNaN(value)) throw new ApproverKeyError('is truncated');
    return { type: first >> 5, value };
  };
  const whole = ({ type, value }: ReturnType<typeof head>): number => {
    if (type !== 0 && type !== 1) throw new ApproverKeyError('is not a COSE key');
    return type === 0 ? value : -1 - value;
  };
  const map = head();
  if (map.type !== 5 || map.value > 16) throw new ApproverKeyError('is not a COSE key');
  const members = new Map<number, number | Uint8Array>();
  for (let i = 0; i < map.value; i++) {
    const label = whole(head());
    if (members.has(label)) throw new ApproverKeyError('has a duplicate label');
    const value = head();
    if (value.type === 2) {
      if (at + value.value > encoded.length) throw new ApproverKeyError('is truncated');
      members.set(label, encoded.subarray(at, at + value.value));
      at += value.value;
    } else members.set(label, whole(value));
  }
  if (at !== encoded.length) throw new ApproverKeyError('has trailing data');
  return members;
}

function base64url(text: string, what: string): Uint8Array {
  if (!/^[A-Za-z0-9_-]*$/.test(text))
    throw new ApproverKeyError(`is invalid: ${what} must be base64url without padding`);
  try {
    return Uint8Array.fromBase64(text, { alphabet: 'base64url' });
  } catch (error) {
    if (error instanceof SyntaxError)
      throw new ApproverKeyError(`is invalid: ${what} must be base64url without padding`);
    throw error;
  }
}
