/**
 * Selects the parts of typed content that an audit entry holds, and reports the missing parts to a replay.
 *
 * Entries cannot be erased, so a JWT or a DSSE statement keeps only its fixed fields and the parts that a rule reads.
 * Marks in the facts show where content was omitted. A mark has a claim's name only if a rule names that claim.
 */

import { isRecord } from '../../broker/base/unknown.ts';
import { ITEMS, MEMBERS, presenceAt, valueAt } from '../condition/content-reads.ts';
import { areReadable } from '../condition/facts.ts';
import type { ContentRead, ContentStep, DecisionInputs, Facts, FactValue } from '../decision.ts';
import {
  ABSENT,
  decodeFact,
  encodeFact,
  type InputValue,
  isList,
  OTHERS,
  WITHHELD,
} from './fact-encoding.ts';

type Typed = NonNullable<DecisionInputs['typed']>;

export interface RecordedContent {
  /** Has a placeholder for each value that was left out. Undefined if the entry has no facts. */
  readonly typed: Typed | undefined;
  /** The encoded facts, for `lacks`. Undefined if nothing was left out. */
  readonly marked: unknown;
}

const TYPES = ['jwt', 'x509', 'dsse', 'ssh'] as const;
/** The registered claims (RFC 7519, section 4.1), and the two fields that the broker adds for conditions. */
const JWT_FIELDS: ReadonlySet<string> = new Set('iss sub aud exp nbf iat jti lifetime header'.split(' '));
const DSSE_FIELDS = ['payloadType', 'bytes', 'sha256', 'statementType', 'predicateType', 'subject'];
/** `audit find` searches the subjects' digests. */
const DSSE_READS: readonly ContentRead[] = [
  ...DSSE_FIELDS.map((name) => valueAt([name])),
  valueAt(['subjects', ITEMS, 'digest']),
  presenceAt(['subjects', ITEMS, 'name']),
];
/** The claims of OpenID Connect Core 1.0, section 5.1, that identify a person. No rule puts their values in an entry. */
const PERSONAL_CLAIMS: ReadonlySet<string> = new Set(
  `address birthdate email family_name gender given_name middle_name name nickname
  phone_number picture preferred_username profile website`.split(/\s+/),
);
const ALL_MEMBERS: readonly ContentRead[] = [valueAt([MEMBERS])];
const OTHER_NAMES = '*';
/** For `lacks`: the facts of a JWT of which only the fixed fields are known. */
export const NO_PRIVATE_CLAIMS = { [OTHER_NAMES]: OTHERS } as const;

/** Returns the entry's `inputs.typed`. If the parts that are read exceed `maxBytes`, it has only the fixed fields. */
export function encodeContent(typed: Typed, reads: readonly ContentRead[], maxBytes: number): InputValue {
  const { type, facts } = typed;
  const selection = new Selection(type);
  const encoded = selection.ofContent(facts, reads);
  const size = encoded === undefined ? 0 : Buffer.byteLength(JSON.stringify(encoded));
  if (encoded === undefined || size > maxBytes) {
    return reads.length === 0 ? { type, omitted: size } : encodeContent(typed, [], maxBytes);
  }
  if (!selection.isPartial) return { type, facts: encoded };
  // A condition fails on content that is beyond its bounds, but would not fail on a part of that content.
  return areReadable(facts) ? { type, facts: encoded, withheld: true } : { type, omitted: size };
}

/** Encodes the parts of one request's content. Each method returns undefined for a value that cannot be encoded. */
class Selection {
  isPartial = false;
  readonly #type: Typed['type'];

  constructor(type: Typed['type']) {
    this.#type = type;
  }

  ofContent(facts: Facts, reads: readonly ContentRead[]): InputValue | undefined {
    // A certificate's entry is the CA's record of issuance, so it keeps every field.
    if (this.#type === 'x509' || this.#type === 'ssh') return encodeFact(facts, 0);
    if (reads.some((read) => readsAllAt(read, 0))) return this.#ofObject(facts, ALL_MEMBERS, 0);
    return this.#ofObject(facts, this.#type === 'dsse' ? [...DSSE_READS, ...reads] : reads, 0);
  }

  /** @param reads the reads whose first `depth` steps lead to `value` */
  #of(value: FactValue, reads: readonly ContentRead[], depth: number): InputValue | undefined {
    if (reads.some((read) => readsAllAt(read, depth))) return encodeFact(value, depth);
    const deeper = reads.filter(({ path }) => path.length > depth);
    if (deeper.length === 0) return this.#withheld();
    if (typeof value !== 'object' || value === null || value instanceof Date) {
      // `size()` also takes a string.
      const isMeasured = deeper.some(({ path }) => typeof path[depth] === 'object' && path[depth].members);
      return isMeasured ? encodeFact(value, depth) : this.#withheld();
    }
    if (!isList(value)) return this.#ofObject(value, deeper, depth);
    const items = value.map((item, i) => {
      const own = deeper.filter(({ path }) => selectsItem(path[depth], i));
      return this.#of(item, own, depth + 1);
    });
    return items.every((item) => item !== undefined) ? items : undefined;
  }

  #ofObject(object: Facts, reads: readonly ContentRead[], depth: number): InputValue | undefined {
    const isClaims = depth === 0 && this.#type === 'jwt';
    const members: Record<string, InputValue> = {};
    const readsOf = readsByMember(reads, depth);
    let hasOthers = false;
    for (const name of Object.keys(object)) {
      const isFixed = isClaims && JWT_FIELDS.has(name);
      const own = isFixed ? ALL_MEMBERS : readsOf(name);
      if (own.length === 0) {
        hasOthers = true;
        continue;
      }
      const isPersonal = isClaims && PERSONAL_CLAIMS.has(name);
      const encoded = isPersonal ? this.#withheld() : this.#of(object[name] ?? null, own, depth + 1);
      if (encoded === undefined || !isEncodable(name)) return undefined;
      members[name] = encoded;
    }
    return hasOthers ? this.#withOthers(members, absentNames(object, reads, depth)) : members;
  }

  #withOthers(members: Record<string, InputValue>, absent: readonly string[]): InputValue {
    this.isPartial = true;
    for (const name of absent) members[name] = ABSENT;
    members[OTHER_NAMES] = OTHERS;
    return members;
  }

  #withheld(): InputValue {
    this.isPartial = true;
    return WITHHELD;
  }
}

/** Assigning `__proto__` would set the prototype. */
function isEncodable(name: string): boolean {
  return name !== '__proto__' && name.isWellFormed();
}

function absentNames(object: Facts, reads: readonly ContentRead[], depth: number): string[] {
  return reads
    .map(({ path }) => path[depth])
    .filter((step) => typeof step === 'string')
    .filter((name) => isEncodable(name) && !Object.hasOwn(object, name));
}

function readsAllAt({ path, needs }: ContentRead, depth: number): boolean {
  return path.length === depth && needs === 'value';
}

function selectsItem(step: ContentStep | undefined, index: number): boolean {
  return typeof step === 'object' ? step.items : step === String(index);
}

/** Returns a look-up of the reads whose step at `depth` selects a member. */
function readsByMember(
  reads: readonly ContentRead[],
  depth: number,
): (name: string) => readonly ContentRead[] {
  const byStep = Map.groupBy(reads, ({ path }) => {
    const step = path[depth];
    return typeof step === 'object' && step.members ? MEMBERS : step;
  });
  const ofAll = byStep.get(MEMBERS) ?? [];
  return (name) => byStep.get(name)?.concat(ofAll) ?? ofAll;
}

/** Returns undefined unless `value` is an entry's `inputs.typed`. */
export function decodeContent(value: unknown): RecordedContent | undefined {
  if (!isRecord(value)) return undefined;
  const type = TYPES.find((candidate) => candidate === value.type);
  if (type === undefined) return undefined;
  if (value.facts === undefined) return { typed: undefined, marked: WITHHELD };
  if (!isRecord(value.facts)) return undefined;
  // In the older form, `withheld` lists the names of the personal claims, and `facts` has all others.
  const listed = Array.isArray(value.withheld) ? value.withheld.map((name) => [name, WITHHELD]) : [];
  const encoded = { ...value.facts, ...Object.fromEntries(listed) };
  const facts = decodeFact(encoded, 0) as Facts | undefined;
  if (facts === undefined) return undefined;
  return {
    typed: Object.freeze({ type, facts }),
    marked: value.withheld === undefined ? undefined : encoded,
  };
}

/** True if the recorded facts lack the value that `read` would find. */
export function lacks(marked: unknown, read: ContentRead): boolean {
  if (marked === WITHHELD) return true;
  const [first] = read.path;
  if (typeof first === 'string' && JWT_FIELDS.has(first)) return false;
  return lacksAt(marked, read, 0);
}

function lacksAt(value: unknown, read: ContentRead, depth: number): boolean {
  const step = read.path[depth];
  if (step === undefined) return read.needs === 'value' && hasGap(value);
  if (value === WITHHELD) return true;
  const lacksBelow = (part: unknown): boolean => lacksAt(part, read, depth + 1);
  if (Array.isArray(value)) return value.some((item, i) => selectsItem(step, i) && lacksBelow(item));
  if (!isRecord(value)) return false;
  const hasOthers = value[OTHER_NAMES] === OTHERS;
  if (typeof step === 'object') return step.members && (hasOthers || Object.values(value).some(lacksBelow));
  return Object.hasOwn(value, step) && value[step] !== OTHERS ? lacksBelow(value[step]) : hasOthers;
}

function hasGap(value: unknown): boolean {
  if (typeof value === 'object' && value !== null) return Object.values(value).some(hasGap);
  return value === WITHHELD || value === OTHERS;
}
