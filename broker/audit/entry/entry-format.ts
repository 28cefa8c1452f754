/** The bytes of an entry, version 1: canonical JSON with a bound for each field, written and read back. */

import { isCount, TlogError } from '../tlog/hash.ts';
import { MAX_ENTRY_BYTES } from '../tlog/tile.ts';
import { canonicalize } from './canonical.ts';
import {
  type Attempt,
  type DigestedContent,
  ENTRY_VERSION,
  type EntryDraft,
  type EntryKind,
} from './entry.ts';
import type { JsonBytes } from './json-bytes.ts';

/** What the sequencer adds to a draft. */
export interface EntryPlace {
  readonly leaf: number;
  /** RFC 3339, UTC, milliseconds. */
  readonly time: string;
  /** 128 random bits, base64url. */
  readonly salt: string;
  /** Of this subject, from 0. */
  readonly seq: number;
  /** Leaf hash of the subject's previous entry, base64url; empty for its first. */
  readonly prev: string;
  readonly view?: EntryView | undefined;
}

/** What a broker of a cluster knew of what is shared, when it wrote the entry. */
export interface EntryView {
  /** Of the last record of the journal that it had. */
  readonly version: number;
  /** Milliseconds since it was known to lack none; left out where that is not known. */
  readonly ageMs?: number | undefined;
}

/** An entry as it is read back. Fields of a later minor form are kept under their names and ignored. */
export interface Entry extends EntryDraft {
  readonly v: typeof ENTRY_VERSION;
  readonly leaf: number;
  /** RFC 3339, UTC, milliseconds. */
  readonly time: string;
  readonly salt: string;
  readonly seq: number;
  readonly prev: string;
  readonly view?: EntryView | undefined;
}

/**
 * Bounds in bytes of UTF-8 before JSON escapes; longer strings are cut and marked. README.md lists them. All of them
 * used up, with every byte escaped, still make an entry below 65,535 bytes (entry-format.test.ts writes that one).
 */
export const BOUNDS = {
  subject: 2048,
  key: 256,
  rule: 128,
  policy: 128,
  peer: 128,
  short: 64,
  /** 64 bytes as base64url. */
  request: 86,
  inputs: 4096,
  /** As JSON; more than a credential can hold. Its room is that which a SPIFFE ID as `subject` needs for no escapes. */
  attested: 10_240,
  /** As JSON: five digests, for the longest chain that is accepted. */
  authorities: 336,
  detail: 24_576,
  attempts: 8,
} as const;

// The longest mark is an ellipsis, a plus sign and the digits of a count.
const MARK_BYTES = 16;

/** At most `max` bytes: a longer one ends in `…+N`, N being the bytes that were cut. */
export function boundString(text: string, max: number): string {
  if (text.length * 3 <= max) return text;
  const bytes = Buffer.byteLength(text);
  if (bytes <= max) return text;
  let cut = text.slice(0, max);
  while (Buffer.byteLength(cut) > max - MARK_BYTES)
    cut = cut.slice(0, -Math.max(1, (Buffer.byteLength(cut) - max + MARK_BYTES) >> 2));
  cut = cut.toWellFormed();
  return `${cut}…+${bytes - Buffer.byteLength(cut)}`;
}

/** Each of these writes one member. `name` has its comma, quotes and colon. */
function text(out: JsonBytes, name: string, value: string, max: number): void {
  out.ascii(name);
  if (value.length > max || !out.plain(value))
    out.json(JSON.stringify(boundString(value, max).toWellFormed()));
}

function count(out: JsonBytes, name: string, value: number): void {
  if (!Number.isSafeInteger(value) || value < 0)
    throw new TypeError(`${name.slice(2, -2)} is not a whole number`);
  out.ascii(name).integer(value);
}

/** Durations come from clocks that have fractions; entries have none. */
function micros(out: JsonBytes, name: string, value: number): void {
  count(out, name, Math.round(value));
}

function content(out: JsonBytes, name: string, value: DigestedContent): void {
  const start = out.ascii(name).length;
  count(out, ',"bytes":', value.bytes);
  text(out, ',"kind":', value.kind, BOUNDS.short);
  if (value.sha256 !== undefined) text(out, ',"sha256":', value.sha256, BOUNDS.short);
  enclose(out, start);
}

function view(out: JsonBytes, name: string, { version, ageMs }: EntryView): void {
  const start = out.ascii(name).length;
  if (ageMs !== undefined && Number.isFinite(ageMs)) count(out, ',"ageMs":', Math.max(0, Math.ceil(ageMs)));
  count(out, ',"version":', version);
  enclose(out, start);
}

function attempts(out: JsonBytes, name: string, all: readonly Attempt[]): void {
  out.ascii(name).ascii('[');
  const first = Math.max(0, all.length - BOUNDS.attempts);
  for (let i = first; i < all.length; i++) {
    const value = all[i]!;
    const start = out.ascii(i === first ? '' : ',').length;
    if (value.ckr !== undefined) text(out, ',"ckr":', value.ckr, BOUNDS.short);
    micros(out, ',"micros":', value.micros);
    text(out, ',"outcome":', value.outcome, BOUNDS.short);
    text(out, ',"performed":', value.performed, BOUNDS.short);
    if (value.reason !== undefined) text(out, ',"reason":', value.reason, BOUNDS.short);
    if (value.region !== undefined) text(out, ',"region":', value.region, BOUNDS.short);
    text(out, ',"token":', value.token, BOUNDS.short);
    enclose(out, start);
  }
  out.ascii(']');
}

/** Free-form fields: canonical, and replaced as a whole by their size where they exceed their bound. */
function freeForm(out: JsonBytes, name: string, value: unknown, max: number): void {
  const start = out.ascii(name).length;
  const bytes = out.value(value).length - start;
  if (bytes <= max) return;
  out.length = start;
  out.ascii(`{"omittedBytes":${bytes}}`);
}

/** Makes an object of the members from `start` on: the comma of the first becomes the brace. */
function enclose(out: JsonBytes, start: number): void {
  out.ascii('}').buffer[start] = 0x7b;
}

const callerTexts = new WeakMap<object, string>();

/** Made once for all requests of a credential. Never cut: limits are counted again, and uses are found, by what is in it. */
function callerText(value: object, field: 'attested' | 'authorities'): string {
  let text = callerTexts.get(value);
  if (text === undefined) {
    text = canonicalize(value);
    if (Buffer.byteLength(text) > BOUNDS[field]) throw new TypeError(`${field} does not fit into an entry`);
    callerTexts.set(value, text);
  }
  return text;
}

/**
 * Appends the entry in canonical JSON (RFC 8785): names in order, no white space.
 *
 * Written field by field, in order, because it stands in the path of every key use: sorting and walking a generic
 * value costs several times as much.
 *
 * @throws TypeError for a number that is not whole; the caller's operation then fails closed. A part of the entry is in `out` then.
 */
export function writeEntry(out: JsonBytes, draft: EntryDraft, place: EntryPlace): void {
  const start = out.length;
  if (draft.algorithm !== undefined) text(out, ',"algorithm":', draft.algorithm, BOUNDS.short);
  if (draft.attempts !== undefined) attempts(out, ',"attempts":', draft.attempts);
  if (draft.attested !== undefined) out.ascii(',"attested":').json(callerText(draft.attested, 'attested'));
  if (draft.authorities !== undefined)
    out.ascii(',"authorities":').json(callerText(draft.authorities, 'authorities'));
  if (draft.credential !== undefined) text(out, ',"credential":', draft.credential, BOUNDS.short);
  text(out, ',"decision":', draft.decision, BOUNDS.short);
  if (draft.detail !== undefined) freeForm(out, ',"detail":', draft.detail, BOUNDS.detail);
  if (draft.generation !== undefined) count(out, ',"generation":', draft.generation);
  if (draft.input !== undefined) content(out, ',"input":', draft.input);
  if (draft.inputs !== undefined) freeForm(out, ',"inputs":', draft.inputs, BOUNDS.inputs);
  if (draft.key !== undefined) text(out, ',"key":', draft.key, BOUNDS.key);
  text(out, ',"kind":', draft.kind, BOUNDS.short);
  if (draft.latencyMicros !== undefined) micros(out, ',"latencyMicros":', draft.latencyMicros);
  count(out, ',"leaf":', place.leaf);
  text(out, ',"operation":', draft.operation, BOUNDS.short);
  if (draft.output !== undefined) content(out, ',"output":', draft.output);
  if (draft.peer !== undefined) text(out, ',"peer":', draft.peer, BOUNDS.peer);
  if (draft.performed !== undefined) text(out, ',"performed":', draft.performed, BOUNDS.short);
  if (draft.policy !== undefined) text(out, ',"policy":', draft.policy, BOUNDS.policy);
  text(out, ',"prev":', place.prev, BOUNDS.short);
  if (draft.proof === true) out.ascii(',"proof":true');
  if (draft.reason !== undefined) text(out, ',"reason":', draft.reason, BOUNDS.short);
  if (draft.repeats !== undefined) count(out, ',"repeats":', draft.repeats);
  if (draft.request !== undefined) text(out, ',"request":', draft.request, BOUNDS.request);
  if (draft.rule !== undefined) text(out, ',"rule":', draft.rule, BOUNDS.rule);
  text(out, ',"salt":', place.salt, BOUNDS.short);
  count(out, ',"seq":', place.seq);
  text(out, ',"subject":', draft.subject, BOUNDS.subject);
  text(out, ',"time":', place.time, BOUNDS.short);
  if (draft.traceId !== undefined) text(out, ',"traceId":', draft.traceId, BOUNDS.short);
  count(out, ',"v":', ENTRY_VERSION);
  if (draft.version !== undefined) count(out, ',"version":', draft.version);
  if (place.view !== undefined) view(out, ',"view":', place.view);
  enclose(out, start);
}

export const ENTRY_KINDS: ReadonlySet<string> = new Set<EntryKind>([
  'key-use',
  'refusals',
  'method',
  'software-generation',
  'key-proof',
  'policy',
  'token',
  'approval',
  'attestation',
  'freeze',
  'unfreeze',
  'log',
]);

/**
 * Reads an entry back. Strict about the version and the fields that place it in the log; what a later minor form
 * added is kept and ignored.
 *
 * @throws TlogError for anything else
 */
export function parseEntry(bytes: Uint8Array): Entry {
  if (bytes.length > MAX_ENTRY_BYTES) throw new TlogError('entry is larger than 65,535 bytes');
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
  } catch (cause) {
    throw new TlogError('entry is not JSON', { cause });
  }
  if (
    typeof value !== 'object' ||
    value === null ||
    !isEntry(value as Partial<Record<keyof Entry, unknown>>)
  ) {
    throw new TlogError('not an entry of version 1');
  }
  return value as Entry;
}

function isEntry(value: Partial<Record<keyof Entry, unknown>>): boolean {
  return (
    value.v === ENTRY_VERSION &&
    isCount(value.leaf) &&
    isCount(value.seq) &&
    typeof value.time === 'string' &&
    /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/.test(value.time) &&
    typeof value.kind === 'string' &&
    ENTRY_KINDS.has(value.kind) &&
    typeof value.salt === 'string' &&
    typeof value.prev === 'string' &&
    typeof value.subject === 'string' &&
    typeof value.operation === 'string' &&
    (value.decision === 'allow' || value.decision === 'deny')
  );
}
