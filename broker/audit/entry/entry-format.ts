/** Encodes and parses version 1 audit entries, which are canonical JSON with a size limit on each field. */

import { isCount, TlogError } from '../tlog/hash.ts';
import { NO_USE } from '../tlog/heads/last-use.ts';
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

export interface SequencerFields {
  readonly leaf: number;
  /** RFC 3339, UTC, milliseconds. */
  readonly time: string;
  /** 128 random bits, base64url. */
  readonly salt: string;
  /** Sequence number among this subject's entries, starting at 0. */
  readonly seq: number;
  /** Leaf hash of the subject's previous entry, base64url; empty for its first. */
  readonly prev: string;
  /** Leaf index of the subject's latest key use before this entry, or `NO_USE`. */
  readonly lastUse?: number | undefined;
  readonly view?: EntryView | undefined;
}

export interface EntryView {
  /** Version of the last journal record in the replica. */
  readonly version: number;
  /** Milliseconds since the replica was last known to be up to date. Omitted if unknown. */
  readonly ageMs?: number | undefined;
}

/** A parsed entry. Fields added by a later minor revision are preserved and ignored. */
export interface Entry extends EntryDraft {
  readonly v: typeof ENTRY_VERSION;
  readonly leaf: number;
  /** RFC 3339, UTC, milliseconds. */
  readonly time: string;
  readonly salt: string;
  readonly seq: number;
  readonly prev: string;
  /** Stored entries may lack it, and then count as a possible key use. */
  readonly lastUse?: number | undefined;
  readonly view?: EntryView | undefined;
}

/**
 * Field limits in UTF-8 bytes, before JSON escaping (see docs/reference/audit-formats.md). Longer strings are truncated
 * and marked. An entry stays below 65,535 bytes even with every field full and every byte escaped; entry-format.test.ts
 * checks that.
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
  /** Measured as JSON; exceeds any credential. It fits because an attested `subject` needs no escapes. */
  attested: 10_240,
  /** Measured as JSON. Fits five digests, for the longest accepted chain. */
  authorities: 336,
  /** Measured as JSON. Fits a valid context in which every character is escaped. */
  callerContext: 2624,
  detail: 24_576,
  attempts: 8,
  /** More attempts are kept if their JSON has at most this many characters, which is less than eight can take. */
  allAttempts: 4096,
} as const;

const MARK_BYTES = 16;

/** Truncates to at most `max` bytes, ending in `…+N` where N is the number of bytes removed. */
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

/** This and the following helpers each write one JSON member. `name` includes its leading comma, quotes and colon. */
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

/** Rounds the duration, because entries hold only integers. */
function micros(out: JsonBytes, name: string, value: number): void {
  count(out, name, Math.round(value));
}

function lastUse(out: JsonBytes, name: string, leaf: number | undefined): void {
  if (leaf === NO_USE) out.ascii(name).ascii('-1');
  else if (leaf !== undefined) count(out, name, leaf);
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

/** Returns the attempts that a stored entry keeps. */
export function storedAttempts<T>(all: readonly T[]): readonly T[] {
  const isWhole = all.length <= BOUNDS.attempts || JSON.stringify(all).length <= BOUNDS.allAttempts;
  return isWhole ? all : all.slice(-BOUNDS.attempts);
}

function attempts(out: JsonBytes, name: string, all: readonly Attempt[]): void {
  out.ascii(name).ascii('[');
  const kept = storedAttempts(all);
  for (let i = 0; i < kept.length; i++) {
    const value = kept[i] as Attempt;
    const start = out.ascii(i === 0 ? '' : ',').length;
    if (value.calls !== undefined) count(out, ',"calls":', value.calls);
    if (value.ckr !== undefined) text(out, ',"ckr":', value.ckr, BOUNDS.short);
    if (value.confirms === true) out.ascii(',"confirms":true');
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

/** Writes a free-form field as canonical JSON. A value over `max` bytes is replaced by `{"omittedBytes":N}`. */
function freeForm(out: JsonBytes, name: string, value: unknown, max: number): void {
  const start = out.ascii(name).length;
  const bytes = out.value(value).length - start;
  if (bytes <= max) return;
  out.length = start;
  out.ascii(`{"omittedBytes":${bytes}}`);
}

/** Wraps the members written since `start` in braces. The opening brace overwrites the first member's comma. */
function enclose(out: JsonBytes, start: number): void {
  out.ascii('}').buffer[start] = 0x7b;
}

const callerTexts = new WeakMap<object, string>();

/** Cached per credential. Never truncated, because limit recovery and queries depend on the content. */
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
 * Appends canonical JSON (RFC 8785). Spelling out the sorted fields is several times faster than a generic walk.
 * @throws TypeError for a non-integer number, to fail closed. `out` then holds a partial entry.
 */
export function writeEntry(out: JsonBytes, draft: EntryDraft, place: SequencerFields): void {
  const start = out.length;
  if (draft.algorithm !== undefined) text(out, ',"algorithm":', draft.algorithm, BOUNDS.short);
  if (draft.attempts !== undefined) attempts(out, ',"attempts":', draft.attempts);
  if (draft.attested !== undefined) out.ascii(',"attested":').json(callerText(draft.attested, 'attested'));
  if (draft.authorities !== undefined)
    out.ascii(',"authorities":').json(callerText(draft.authorities, 'authorities'));
  if (draft.callerContext !== undefined)
    freeForm(out, ',"callerContext":', draft.callerContext, BOUNDS.callerContext);
  if (draft.credential !== undefined) text(out, ',"credential":', draft.credential, BOUNDS.short);
  if (draft.credentialKey !== undefined) text(out, ',"credentialKey":', draft.credentialKey, BOUNDS.short);
  text(out, ',"decision":', draft.decision, BOUNDS.short);
  if (draft.detail !== undefined) freeForm(out, ',"detail":', draft.detail, BOUNDS.detail);
  if (draft.generation !== undefined) count(out, ',"generation":', draft.generation);
  if (draft.input !== undefined) content(out, ',"input":', draft.input);
  if (draft.inputs !== undefined) freeForm(out, ',"inputs":', draft.inputs, BOUNDS.inputs);
  if (draft.key !== undefined) text(out, ',"key":', draft.key, BOUNDS.key);
  text(out, ',"kind":', draft.kind, BOUNDS.short);
  lastUse(out, ',"lastUse":', place.lastUse);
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

const UTF8 = new TextDecoder('utf-8', { fatal: true });

/** Validates the version and position fields and keeps unknown ones. @throws TlogError unless version 1 */
export function parseEntry(bytes: Uint8Array): Entry {
  if (bytes.length > MAX_ENTRY_BYTES) throw new TlogError('entry is larger than 65,535 bytes');
  let value: unknown;
  try {
    value = JSON.parse(UTF8.decode(bytes));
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
