/** Defines the typing rules for equality, ordering and arithmetic. An unknown type is compatible with every type. */

import { canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import { peerAddress } from '../names/peer-address.ts';

import { nearestName } from '../source/source-issue.ts';
import { USE_NETWORKS } from './address-text.ts';
import { BOOL, DURATION, INTEGER_SHAPE, type RecordShape, type Shape, TEXT, UNKNOWN } from './fact-shapes.ts';

export function literal(value: unknown): Shape {
  switch (typeof value) {
    case 'string':
      return { kind: 'text', words: [value], isLiteral: true };
    case 'bigint':
      return INTEGER_SHAPE;
    case 'number':
      return { kind: 'number' };
    case 'boolean':
      return BOOL;
    default:
      return value === null ? { kind: 'null' } : value instanceof Uint8Array ? { kind: 'bytes' } : UNKNOWN;
  }
}

const NAMES: { readonly [kind in Shape['kind']]: string } = {
  text: 'a string',
  list: 'a list',
  'literal-list': 'a list',
  record: 'a map',
  whole: 'an integer',
  number: 'a number',
  bool: 'a boolean',
  duration: 'a duration',
  timestamp: 'a timestamp',
  bytes: 'bytes',
  null: 'null',
  unknown: 'of unknown type',
};

export function describeShape(shape: Shape): string {
  if (shape.kind !== 'list') return NAMES[shape.kind];
  return shape.of.kind === 'text' ? 'a list of strings' : 'a list';
}

export function describeValues(shape: Shape): string {
  return shape.kind === 'text' && shape.words !== undefined
    ? `one of ${shape.words.filter((word) => word !== '').join(', ')}`
    : NAMES[shape.kind];
}

/** Returns undefined if the two values can be equal. Otherwise returns the reason, or `true` if their types differ. */
export function mismatch(a: Shape, b: Shape): string | true | undefined {
  if (a.kind === 'unknown' || b.kind === 'unknown') return undefined;
  if (isNumber(a) && isNumber(b)) return undefined;
  if (a.kind === 'text' && b.kind === 'text') return stringMismatch(a, b);
  if (isList(a) && isList(b)) return listMismatch(a, b);
  if (a.kind === 'record' && b.kind === 'record') return recordMismatch(a, b);
  return a.kind === b.kind ? undefined : true;
}

/** Checks a string literal against an enumerated value or an address, but not against another literal. */
function stringMismatch(a: TextShape, b: TextShape): string | undefined {
  const [{ words: literals }, { words: possible, isLiteral, isAddress }] =
    a.isLiteral === true ? [a, b] : [b, a];
  const [word] = literals ?? [];
  if (isAddress === true && word !== undefined && word !== '') {
    const meant = peerAddress(word);
    if (meant === undefined) {
      return `it is a single IP address, such as 10.0.0.7 or 2001:db8::1; ${USE_NETWORKS}`;
    }
    return meant === word ? undefined : `write "${meant}"`;
  }
  if (word === undefined || possible === undefined || isLiteral === true || possible.includes(word))
    return undefined;
  if (possible.length === 0) return 'the policy defines none';
  // Callers may use an algorithm's legacy name, but rules always see the current one.
  const meant =
    canonicalAlgorithmName(word) === word ? nearestName(word, possible) : canonicalAlgorithmName(word);
  const all = `it is one of ${possible.filter((one) => one !== '').join(', ')}`;
  return meant === undefined || !possible.includes(meant) ? all : `did you mean "${meant}"? ${all}`;
}

type TextShape = Extract<Shape, { readonly kind: 'text' }>;
type ListShape = Extract<Shape, { readonly kind: 'list' | 'literal-list' }>;

function listMismatch(a: ListShape, b: ListShape): string | true | undefined {
  if (a.kind === 'literal-list' && b.kind === 'literal-list') {
    if (a.items.length !== b.items.length) return true;
    return firstOf(a.items.map((item, i) => mismatch(item, b.items[i] ?? UNKNOWN)));
  }
  if (a.kind === 'list' && b.kind === 'list') return undefined;
  const [list, items] = a.kind === 'list' ? [a, b] : [b, a];
  if (list.kind !== 'list' || items.kind !== 'literal-list') return undefined;
  return firstOf(items.items.map((item) => mismatch(item, list.of)));
}

/** Checks that each key of a map literal is a possible field. Which fields are present is only known at run time. */
function recordMismatch(a: RecordShape, b: RecordShape): string | true | undefined {
  const [facts, written] = b.isLiteral === true ? [a, b] : [b, a];
  if (written.isLiteral !== true || facts.isLiteral === true) return undefined;
  return firstOf(
    Object.entries(written.fields).map(([name, shape]) => {
      const field = Object.hasOwn(facts.fields, name) ? facts.fields[name] : facts.rest;
      return field === undefined ? `there is no field \`${name}\`` : mismatch(shape, field);
    }),
  );
}

function firstOf(found: readonly (string | true | undefined)[]): string | true | undefined {
  return found.find((one) => one !== undefined);
}

function isNumber({ kind }: Shape): boolean {
  return kind === 'whole' || kind === 'number';
}

function isList(shape: Shape): shape is ListShape {
  return shape.kind === 'list' || shape.kind === 'literal-list';
}

export function itemOf(shape: Shape): Shape | undefined {
  switch (shape.kind) {
    case 'unknown':
      return UNKNOWN;
    case 'list':
      return shape.of;
    case 'literal-list': {
      const [first = UNKNOWN] = shape.items;
      return shape.items.every(({ kind }) => kind === first.kind) && first.kind !== 'text' ? first : UNKNOWN;
    }
    case 'record':
      return TEXT;
    default:
      return undefined;
  }
}

export function orderOf(shape: Shape): string | undefined {
  if (isNumber(shape)) return 'number';
  const hasOrder = ['text', 'bool', 'duration', 'timestamp', 'bytes'].includes(shape.kind);
  return hasOrder ? shape.kind : undefined;
}

/** Returns the result type of an arithmetic operator, or undefined if it does not apply to these types. */
export function arithmeticResult(op: string, a: Shape, b: Shape): Shape | undefined {
  if (isNumber(a) && a.kind === b.kind) return op === '%' && a.kind === 'number' ? undefined : a;
  if (op === '+') {
    if (a.kind === 'text' && b.kind === 'text') return TEXT;
    if (a.kind === 'bytes' && b.kind === 'bytes') return a;
    if (isList(a) && isList(b)) return { kind: 'list', of: UNKNOWN };
    if (a.kind === 'timestamp' && b.kind === 'duration') return a;
    if (a.kind === 'duration' && (b.kind === 'duration' || b.kind === 'timestamp')) return b;
  }
  if (op === '-') {
    if (a.kind === 'timestamp' && b.kind === 'timestamp') return DURATION;
    if ((a.kind === 'timestamp' || a.kind === 'duration') && b.kind === 'duration') return a;
  }
  return undefined;
}
