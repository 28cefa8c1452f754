/** Parses and validates the messages that a token worker sends. */

import type {
  AdapterReason,
  EncryptResult,
  ObjectAttributes,
  ObjectPage,
  Performed,
  PermittedAlgorithms,
  TokenInfo,
  WrappedReplica,
} from '../adapter.ts';
import { CUSTODIES, OBJECT_KINDS, TOKEN_MODES } from '../adapter.ts';
import { ALGORITHMS, type Algorithm, CURVES, HASH_BYTES, type KeySpec, ML_DSA_SETS } from '../algorithms.ts';
import { FrameError } from '../processes/frame-channel.ts';
import type { WorkerFailure } from '../protocol/worker-frames.ts';

/** The worker may be compromised by vendor code, so every type and length is checked. A `FrameError` kills it. */
type Json = Readonly<Record<string, unknown>>;

const MAX_TEXT = 512;

const REASONS: Readonly<Record<AdapterReason, true>> = {
  REQUEST_INVALID: true,
  CIPHERTEXT_REJECTED: true,
  KEY_UNUSABLE: true,
  KEY_MISSING_ON_TOKEN: true,
  TOKEN_LOGIN_BLOCKED: true,
  SESSION_LOST: true,
  SESSION_LIMIT: true,
  QUEUE_FULL: true,
  TOKEN_UNREACHABLE: true,
  OPERATION_UNSUPPORTED: true,
  INVARIANT_BROKEN: true,
  DEADLINE_EXCEEDED: true,
  CANCELLED: true,
};

export function readTokenInfo(payload: Buffer): TokenInfo {
  const json = parse(payload);
  const sessions = integer(json, 'sessions', 1, 0xfffe);
  const known: readonly string[] = ALGORITHMS;
  const listed = list(json, 'algorithms').filter((name) => known.includes(name as string));
  const moduleSha256 = text(json, 'moduleSha256');
  if (!/^[0-9a-f]{64}$/.test(moduleSha256)) throw malformed('moduleSha256');
  return {
    serial: text(json, 'serial'),
    label: text(json, 'label'),
    manufacturer: text(json, 'manufacturer'),
    model: text(json, 'model'),
    firmware: text(json, 'firmware'),
    hardware: text(json, 'hardware'),
    mode: oneOf(TOKEN_MODES, json, 'mode'),
    custody: oneOf(CUSTODIES, json, 'custody'),
    pinCountLow: flag(json, 'pinCountLow'),
    pinFinalTry: flag(json, 'pinFinalTry'),
    pinLocked: flag(json, 'pinLocked'),
    sessions,
    algorithms: listed as TokenInfo['algorithms'],
    moduleSha256,
    namesakes: list(json, 'namesakes').map((serial) => {
      if (typeof serial !== 'string') throw malformed('namesakes');
      return serial.slice(0, MAX_TEXT);
    }),
  };
}

function oneOf<T extends string>(known: readonly T[], json: Json, name: string): T {
  const found = known.find((one) => one === json[name]);
  if (found === undefined) throw malformed(name);
  return found;
}

interface LoginOutcome {
  readonly outcome: 'accepted' | 'rejected' | 'deferred' | 'error';
  readonly ckr: string | undefined;
  readonly why: string | undefined;
}

export function readLoginOutcome(payload: Buffer): LoginOutcome {
  const json = parse(payload);
  const outcome = json.outcome;
  if (outcome !== 'accepted' && outcome !== 'rejected' && outcome !== 'deferred' && outcome !== 'error')
    throw malformed('outcome');
  return { outcome, ckr: ckrOf(json), why: json.why === undefined ? undefined : text(json, 'why') };
}

export function readFailure(payload: Buffer): WorkerFailure {
  const json = parse(payload);
  const reason = text(json, 'reason');
  if (!isReason(reason)) throw malformed('reason');
  const performed = json.performed;
  if (performed !== 'no' && performed !== 'unknown') throw malformed('performed');
  return {
    reason,
    performed: performed satisfies Performed,
    message: text(json, 'message'),
    ckr: ckrOf(json),
    ...(json.isIdTaken === true && { isIdTaken: true }),
  };
}

export function readCounted(
  payload: Buffer,
): CounterReading & { readonly calls: ReadonlyMap<string, number> } {
  const json = parse(payload);
  const counts = (name: 'calls' | 'counters', most: number): ReadonlyMap<string, number> => {
    const all = Object.entries(object(json[name], name));
    return new Map(all.map(([ckaId, count]) => [ckaId, integer({ count }, 'count', 0, most)]));
  };
  return {
    // The bounds keep sums small enough for an audit entry to represent.
    calls: counts('calls', 2 ** 32),
    counters: counts('counters', 2 ** 48),
    absent: new Set(json['absent'] === undefined ? [] : list(json, 'absent').map(String)),
    problem: json['problem'] === undefined ? undefined : text(json, 'problem'),
  };
}

/** The checked form of `TokenCounters`. */
export interface CounterReading {
  readonly counters: ReadonlyMap<string, number>;
  readonly absent: ReadonlySet<string>;
  readonly problem: string | undefined;
}

function isReason(value: string): value is AdapterReason {
  return Object.hasOwn(REASONS, value);
}

const MIN_IV_BYTES = 12;
const MAX_IV_BYTES = 16;
const TAG_BYTES = 16;

/** `length` is the length of the plaintext. */
export function readEncryptResult(payload: Buffer, length: number): EncryptResult {
  const ivBytes = payload.length - 2 - length - TAG_BYTES;
  if (ivBytes < MIN_IV_BYTES || ivBytes > MAX_IV_BYTES) throw malformed('ciphertext');
  const own = detach(payload);
  return {
    session: own.readUInt16BE(0),
    iv: own.subarray(2, 2 + ivBytes),
    sealed: own.subarray(2 + ivBytes),
  };
}

/** Copies a small result, which would otherwise retain the whole receive buffer. */
export function detach(payload: Buffer): Buffer {
  return payload.length < 8192 ? Buffer.from(payload) : payload;
}

export function readNothing(payload: Buffer): void {
  // The result is unused, but it must be valid JSON.
  JSON.parse(payload.toString('utf8'));
}

export function readObjectAttributes(payload: Buffer): ObjectAttributes {
  return attributesOf(parse(payload));
}

export function readObjectPage(payload: Buffer): ObjectPage {
  const page = parse(payload);
  const objects = list(page, 'objects').map((item) => {
    const json = object(item, 'objects');
    const words = (name: string): string[] => list(json, name).map((word) => text({ word }, 'word'));
    const certificate = json.certificate === undefined ? undefined : object(json.certificate, 'certificate');
    return {
      kind: oneOf(OBJECT_KINDS, json, 'kind'),
      ckaId: text(json, 'ckaId'),
      label: text(json, 'label').toWellFormed(),
      keyType: text(json, 'keyType'),
      parameters: text(json, 'parameters'),
      bits: integer(json, 'bits', 0, 0xffffffff),
      flags: words('flags'),
      unreadFlags: words('unreadFlags'),
      algorithms: ALGORITHMS.filter((known) => words('algorithms').includes(known)),
      certificate: certificate && {
        subject: text(certificate, 'subject').toWellFormed(),
        issuer: text(certificate, 'issuer').toWellFormed(),
        notBefore: text(certificate, 'notBefore'),
        notAfter: text(certificate, 'notAfter'),
      },
    };
  });
  return { objects, cursor: text(page, 'cursor') };
}

export function readTransport(payload: Buffer): {
  readonly transport: number;
  readonly publicKey: Uint8Array;
} {
  const json = parse(payload);
  return { transport: integer(json, 'transport', 0, 0xffffffff), publicKey: bytes(json, 'publicKey') };
}

export function readReplicas(
  payload: Buffer,
  destinations: number,
): { readonly attributes: ObjectAttributes; readonly replicas: readonly WrappedReplica[] } {
  const json = parse(payload);
  const replicas = list(json, 'replicas').map((item) => {
    const replica = object(item, 'replicas');
    return { wrappedKek: bytes(replica, 'wrappedKek'), wrappedKey: bytes(replica, 'wrappedKey') };
  });
  if (replicas.length !== destinations) throw malformed('replicas');
  return { attributes: attributesOf(object(json.attributes, 'attributes')), replicas };
}

function attributesOf(json: Json): ObjectAttributes {
  return {
    ckaId: text(json, 'ckaId'),
    label: text(json, 'label'),
    spec: keySpec(object(json.spec, 'spec')),
    usages: usageList(json, 'usages'),
    publicUsages: json.publicUsages === undefined ? [] : usageList(json, 'publicUsages'),
    sensitive: flag(json, 'sensitive'),
    extractable: flag(json, 'extractable'),
    neverExtractable: flag(json, 'neverExtractable'),
    alwaysSensitive: flag(json, 'alwaysSensitive'),
    local: flag(json, 'local'),
    modifiable: flag(json, 'modifiable'),
    copyable: flag(json, 'copyable'),
    alwaysAuthenticate: flag(json, 'alwaysAuthenticate'),
    publicKey: bytes(json, 'publicKey'),
    publicKeyFrom: origin(json.publicKeyFrom),
    permitted: json.permitted === undefined ? undefined : permitted(object(json.permitted, 'permitted')),
  };
}

const ORIGINS: Readonly<Record<ObjectAttributes['publicKeyFrom'], true>> = {
  itself: true,
  object: true,
  certificate: true,
  given: true,
  none: true,
};

function origin(value: unknown): ObjectAttributes['publicKeyFrom'] {
  if (typeof value !== 'string' || !Object.hasOwn(ORIGINS, value)) throw malformed('publicKeyFrom');
  return value as ObjectAttributes['publicKeyFrom'];
}

function permitted(json: Json): PermittedAlgorithms {
  const found: { [algorithm in Algorithm]?: 'digest' | 'message' } = {};
  for (const algorithm of ALGORITHMS) {
    const takes = json[algorithm];
    if (takes === 'digest' || takes === 'message') found[algorithm] = takes;
    else if (takes !== undefined) throw malformed('permitted');
  }
  return found;
}

export function readChanges(payload: Buffer): readonly string[] {
  const changed = list(parse(payload), 'changed');
  if (!changed.every((name) => typeof name === 'string' && name.length <= 32)) throw malformed('changed');
  return changed as readonly string[];
}

/** Each returns undefined if the members do not describe a key of its type. */
const KEY_SPECS = {
  ec(json) {
    const curve = CURVES.find((known) => known === json['curve']);
    return curve === undefined ? undefined : { type: 'ec', curve };
  },
  ed25519: () => ({ type: 'ed25519' }),
  'ml-dsa'(json) {
    const set = ML_DSA_SETS.find((known) => known === json['set']);
    return set === undefined ? undefined : { type: 'ml-dsa', set };
  },
  rsa: ({ modulusBits }) =>
    Number.isSafeInteger(modulusBits) ? { type: 'rsa', modulusBits: modulusBits as number } : undefined,
  aes: ({ bytes }) => (bytes === 32 ? { type: 'aes', bytes } : undefined),
  hmac(json) {
    const bytes = Object.values(HASH_BYTES).find((known) => known === json['bytes']);
    return bytes === undefined ? undefined : { type: 'hmac', bytes };
  },
} satisfies { [Type in KeySpec['type']]: (json: Json) => Extract<KeySpec, { type: Type }> | undefined };

function keySpec(json: Json): KeySpec {
  const spec = Object.entries(KEY_SPECS).find(([type]) => type === json['type'])?.[1](json);
  if (spec === undefined) throw malformed('spec');
  return spec;
}

function parse(payload: Buffer): Json {
  let value: unknown;
  try {
    value = JSON.parse(payload.toString('utf8'));
  } catch (cause) {
    throw new FrameError('token worker: the frame is not valid JSON', { cause });
  }
  return object(value, 'frame');
}

function object(value: unknown, what: string): Json {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw malformed(what);
  return value as Json;
}

function list(json: Json, name: string): readonly unknown[] {
  const value = json[name];
  if (!Array.isArray(value) || value.length > 256) throw malformed(name);
  return value;
}

/** Truncates long text instead of rejecting it. Vendor messages can be long, and they go to the operational log. */
function text(json: Json, name: string): string {
  const value = json[name];
  if (typeof value !== 'string') throw malformed(name);
  return value.slice(0, MAX_TEXT);
}

function ckrOf(json: Json): string | undefined {
  const value = json.ckr;
  if (value === undefined) return undefined;
  if (typeof value !== 'string' || !/^\w{1,64}$/.test(value)) throw malformed('ckr');
  return value;
}

function flag(json: Json, name: string): boolean {
  const value = json[name];
  if (typeof value !== 'boolean') throw malformed(name);
  return value;
}

function integer(json: Json, name: string, least: number, most: number): number {
  const value = json[name];
  if (!Number.isSafeInteger(value) || (value as number) < least || (value as number) > most)
    throw malformed(name);
  return value as number;
}

function bytes(json: Json, name: string): Uint8Array {
  const value = json[name];
  if (typeof value !== 'string' || !/^[A-Za-z0-9+/]*={0,2}$/.test(value)) throw malformed(name);
  return new Uint8Array(Buffer.from(value, 'base64'));
}

function malformed(what: string): FrameError {
  return new FrameError(`token worker: \`${what}\` is missing or malformed`);
}

function usageList(json: Json, name: string): readonly string[] {
  const usages = list(json, name);
  if (!usages.every((usage) => typeof usage === 'string' && usage.length <= 32)) throw malformed(name);
  return usages as readonly string[];
}
