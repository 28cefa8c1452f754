/**
 * Encodes and decodes an audit entry's `inputs`, so that the request can be replayed under another policy.
 *
 * The encoding is JSON without nulls or fractions, with the names `at`, `doubt`, `bytes`, `content`, `pinned`,
 * `emergency`, `encryption`, `evidence`, `issued`, `peer` and `typed`. The broker adds limit charges, guard reservations, `raw` (the
 * key allows raw signing) and `expires` (a JWT's or certificate's expiry, in Unix milliseconds).
 */

import { isRecord } from '../../broker/common/unknown.ts';
import type { DecisionInputs, Facts, FactValue } from '../decision.ts';
import { CONTENTS } from '../operations.ts';
import { PERSONAL_CLAIMS } from './personal-claims.ts';

type InputValue = string | number | boolean | readonly InputValue[] | { readonly [name: string]: InputValue };
interface Inputs {
  readonly [name: string]: InputValue;
}

/** The maximum UTF-8 size of `encodeInputs`. The rest of an entry's 4 KiB is for limit charges and guards. */
export const MAX_INPUTS_BYTES = 3072;

interface RecordedDecisionInputs {
  readonly decisionInputs: DecisionInputs;
  /** True if the typed facts were too large or personal to record. Rules that read them cannot be replayed. */
  readonly isTruncated: boolean;
}

const TYPES = ['jwt', 'x509', 'dsse', 'ssh'] as const;
const MAX_EVIDENCE = 16;
const MAX_WORD = 64;
/** The maximum JSON size of all inputs except the typed facts or encryption context. A request never has both. */
const FRAME_BYTES = 1536;
const MAX_DEPTH = 32;

/** @throws TypeError if the time or its uncertainty is invalid; the request then fails closed */
export function encodeInputs(decisionInputs: DecisionInputs): Inputs {
  const {
    now,
    clockDoubtMs,
    bytes,
    content,
    version,
    typed,
    encryption,
    evidence,
    svidIssuedAt = 0,
    peerAddress,
  } = decisionInputs;
  // Entries hold whole milliseconds. Round the uncertainty up, so that a replay never assumes a more accurate clock.
  const at = Math.floor(now);
  const doubt = Math.ceil(clockDoubtMs);
  if (!Number.isSafeInteger(at)) throw new TypeError('the request time is invalid');
  if (Number.isNaN(doubt) || doubt < 0) throw new TypeError('the clock uncertainty is invalid');
  // Insert the fields in sorted order, as the entry stores them.
  const inputs: Record<string, InputValue> = { at, bytes, content };
  if (doubt !== 0) inputs['doubt'] = Number.isSafeInteger(doubt) ? doubt : 'unknown';
  if (decisionInputs.isEmergency === true) inputs['emergency'] = true;
  if (encryption !== undefined) inputs['encryption'] = encryption;
  inputs['evidence'] = evidence.slice(0, MAX_EVIDENCE).map((kind) => kind.slice(0, MAX_WORD));
  if (svidIssuedAt > 0) inputs['issued'] = svidIssuedAt;
  inputs['peer'] = peerAddress.slice(0, MAX_WORD);
  if (version !== 0) inputs['pinned'] = version;
  if (decisionInputs.isRawMigration === true) inputs['rawCiphertext'] = true;
  if (decisionInputs.addsContext === true) inputs['addedContext'] = true;
  if (typed !== undefined) inputs['typed'] = encodeTyped(typed);
  return inputs;
}

function encodeTyped({ type, facts }: NonNullable<DecisionInputs['typed']>): InputValue {
  const withheld = type === 'jwt' ? PERSONAL_CLAIMS.filter((name) => Object.hasOwn(facts, name)) : [];
  const recorded =
    withheld.length === 0
      ? facts
      : Object.fromEntries(Object.entries(facts).filter(([name]) => !withheld.includes(name)));
  const encoded = encodeFact(recorded, 0);
  const size = encoded === undefined ? 0 : jsonBytes(withheld.length === 0 ? encoded : { encoded, withheld });
  // Record all facts or none, because a condition could decide differently on a subset.
  return encoded === undefined || size > MAX_INPUTS_BYTES - FRAME_BYTES
    ? { type, omitted: size }
    : { type, facts: encoded, ...(withheld.length === 0 ? {} : { withheld }) };
}

function jsonBytes(value: InputValue): number {
  return new TextEncoder().encode(JSON.stringify(value)).length;
}

// Prefixes the string encoding of values that an entry cannot represent. Strings that start with it are escaped.
const MARK = '~';

function encodeFact(value: FactValue, depth: number): InputValue | undefined {
  if (depth > MAX_DEPTH) return undefined;
  switch (typeof value) {
    case 'string':
      if (!value.isWellFormed()) return undefined;
      return value.startsWith(MARK) ? `${MARK}s${value}` : value;
    case 'bigint':
      return `${MARK}i${value}`;
    case 'number':
      return `${MARK}d${Object.is(value, -0) ? '-0' : value}`;
    case 'boolean':
      return value;
    case 'object': {
      if (value === null) return `${MARK}n`;
      if (value instanceof Date) return `${MARK}t${value.getTime()}`;
      if (isList(value)) {
        const items = value.map((item) => encodeFact(item, depth + 1));
        return items.every((item) => item !== undefined) ? items : undefined;
      }
      const members: [string, InputValue][] = [];
      for (const [name, member] of Object.entries(value)) {
        const encoded = encodeFact(member, depth + 1);
        if (encoded === undefined || !name.isWellFormed()) return undefined;
        members.push([name, encoded]);
      }
      return Object.fromEntries(members);
    }
    default:
      return value satisfies never;
  }
}

function isList(value: object): value is readonly FactValue[] {
  return Array.isArray(value);
}

/** Returns undefined unless `inputs` came from `encodeInputs`. The entry is then replayed from its other fields. */
export function decodeInputs(inputs: unknown): RecordedDecisionInputs | undefined {
  if (!isRecord(inputs)) return undefined;
  const { at, doubt = 0, bytes, content, pinned = 0, evidence, issued, peer, typed } = inputs;
  const encryption = recordedEncryption(inputs);
  const kind = CONTENTS.find((candidate) => candidate === content);
  if (
    !isCount(at) ||
    !(isCount(doubt) || doubt === 'unknown') ||
    !isCount(bytes) ||
    kind === undefined ||
    !isCount(pinned) ||
    encryption !== inputs.encryption ||
    !Array.isArray(evidence) ||
    !evidence.every((word) => typeof word === 'string') ||
    typeof peer !== 'string'
  ) {
    return undefined;
  }
  const recorded = typed === undefined ? { isTruncated: false } : decodeTyped(typed);
  if (recorded === undefined) return undefined;
  return {
    decisionInputs: Object.freeze({
      now: at,
      clockDoubtMs: doubt === 'unknown' ? Number.POSITIVE_INFINITY : doubt,
      bytes,
      content: kind,
      version: pinned,
      ...(inputs.rawCiphertext === true && { isRawMigration: true }),
      ...(inputs.addedContext === true && { addsContext: true }),
      ...(inputs.emergency === true && { isEmergency: true }),
      typed: 'typed' in recorded ? recorded.typed : undefined,
      ...(encryption && { encryption }),
      evidence: Object.freeze([...evidence]),
      ...(isCount(issued) ? { svidIssuedAt: issued } : {}),
      peerAddress: peer,
    }),
    isTruncated: recorded.isTruncated,
  };
}

/** Returns the encryption context in an entry's `inputs`, or undefined if it is absent or malformed. */
export function recordedEncryption(inputs: unknown): DecisionInputs['encryption'] {
  const pairs = isRecord(inputs) ? inputs.encryption : undefined;
  return isRecord(pairs) && Object.values(pairs).every((value) => typeof value === 'string')
    ? (pairs as Record<string, string>)
    : undefined;
}

function decodeTyped(
  value: unknown,
):
  | { readonly isTruncated: true }
  | { readonly isTruncated: false; readonly typed: NonNullable<DecisionInputs['typed']> }
  | undefined {
  if (!isRecord(value)) return undefined;
  const type = TYPES.find((candidate) => candidate === value.type);
  if (type === undefined) return undefined;
  if (value.facts === undefined || value.withheld !== undefined) return { isTruncated: true };
  const facts = decodeFact(value.facts, 0);
  if (!isRecord(facts) || facts instanceof Date) return undefined;
  return { isTruncated: false, typed: Object.freeze({ type, facts: facts as Facts }) };
}

/** Returns undefined unless the value came from `encodeFact`. */
function decodeFact(value: unknown, depth: number): FactValue | undefined {
  if (depth > MAX_DEPTH) return undefined;
  if (typeof value === 'boolean') return value;
  if (typeof value === 'string') return value.startsWith(MARK) ? decodeMarked(value) : value;
  if (Array.isArray(value)) {
    const items = value.map((item) => decodeFact(item, depth + 1));
    return items.every((item) => item !== undefined) ? Object.freeze(items) : undefined;
  }
  if (!isRecord(value)) return undefined;
  const members: [string, FactValue][] = [];
  for (const [name, member] of Object.entries(value)) {
    const decoded = decodeFact(member, depth + 1);
    if (decoded === undefined) return undefined;
    members.push([name, decoded]);
  }
  return Object.freeze(Object.fromEntries(members));
}

const INTEGER = /^(?:0|-?[1-9]\d{0,1000})$/;

function decodeMarked(text: string): FactValue | undefined {
  const rest = text.slice(2);
  switch (text[1]) {
    case 's':
      return rest;
    case 'i':
      return INTEGER.test(rest) ? BigInt(rest) : undefined;
    case 'd':
      return rest === 'NaN' || !Number.isNaN(Number(rest)) ? Number(rest) : undefined;
    case 'n':
      return null;
    case 't':
      return rest === 'NaN' || !Number.isNaN(Number(rest)) ? new Date(Number(rest)) : undefined;
    default:
      return undefined;
  }
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
