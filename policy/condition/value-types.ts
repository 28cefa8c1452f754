/** Names the types of the values that a condition compares at run time. Values whose types differ cannot be compared. */

import { Duration, UnsignedInt } from '@marcbachmann/cel-js/evaluator';
import { LRUCache } from 'lru-cache';

/** Returns the type's name, as an error message shows it. */
export type TypeOf = (value: unknown) => string;

export const STRING = 'a string';
export const NUMBER = 'a number';
export const BOOLEAN = 'a boolean';
const LIST = 'a list';
export const MAP = 'a map';
export const LIST_CLAIM = 'a list claim';

export function typeOf(value: unknown): string {
  if (typeof value === 'string') return STRING;
  if (typeof value === 'bigint' || typeof value === 'number') return NUMBER;
  if (typeof value === 'boolean') return BOOLEAN;
  if (value === null) return 'null';
  if (Array.isArray(value)) return LIST;
  if (value instanceof Map) return MAP;
  if (value instanceof Uint8Array) return 'bytes';
  if (value instanceof UnsignedInt) return NUMBER;
  if (value instanceof Date) return 'a timestamp';
  if (value instanceof Duration) return 'a duration';
  return Object.getPrototypeOf(value) === Object.prototype ? MAP : 'an object';
}

/** Like `typeOf`, for the claims of identities, whose lists and objects are recorded as JSON text. */
export function typeOfClaim(value: unknown): string {
  if (typeof value !== 'string') return typeOf(value);
  const parsed = structureOf(value);
  if (parsed === undefined) return STRING;
  return Array.isArray(parsed) ? LIST_CLAIM : 'an object claim';
}

/** Keeps a loop from parsing one claim in every iteration. */
const structures = new LRUCache<string, { readonly parsed: object | undefined }>({ max: 64 });

/** Returns the list or object whose JSON text the claim is, if any. */
export function structureOf(claim: string): object | undefined {
  if (!claim.startsWith('[') && !claim.startsWith('{')) return undefined;
  const known = structures.get(claim) ?? { parsed: parseJson(claim) };
  structures.set(claim, known);
  return known.parsed;
}

function parseJson(text: string): object | undefined {
  try {
    return JSON.parse(text) as object;
  } catch (_notJson) {
    return undefined;
  }
}

/** Returns the first two types that differ, in the values or in their corresponding items. */
export function typeConflict(a: unknown, b: unknown, nameOf: TypeOf): readonly [string, string] | undefined {
  const ours = nameOf(a);
  const theirs = nameOf(b);
  if (ours !== theirs) return [ours, theirs];
  if (ours !== LIST && ours !== MAP) return undefined;
  for (const [key, item] of entriesOf(a as object)) {
    const other = itemAt(b as object, key);
    const conflict = other === undefined ? undefined : typeConflict(item, other, nameOf);
    if (conflict !== undefined) return conflict;
  }
  return undefined;
}

/** The facts have a `Map` where a literal has a plain object. */
function entriesOf(collection: object): Iterable<readonly [string | number, unknown]> {
  if (collection instanceof Map || Array.isArray(collection)) return collection.entries();
  return Object.entries(collection);
}

function itemAt(collection: object, key: string | number): unknown {
  if (collection instanceof Map) return collection.get(key);
  return Object.hasOwn(collection, key) ? Reflect.get(collection, key) : undefined;
}
