/** Encodes the facts of typed content as JSON without nulls or fractions, which an entry cannot hold. */

import { isRecord } from '../../broker/base/unknown.ts';
import type { FactValue } from '../decision.ts';

export type InputValue =
  string | number | boolean | readonly InputValue[] | { readonly [name: string]: InputValue };

const MAX_DEPTH = 32;
/** Prefixes the string encoding of values that an entry cannot represent. Strings that start with it are escaped. */
const MARK = '~';
/** A value that is present, but not recorded. */
export const WITHHELD = `${MARK}w`;
/** A member that a rule looked for, and that the object does not have. */
export const ABSENT = `${MARK}a`;
/** As the member `*`: the object has further members, whose names are not recorded. */
export const OTHERS = `${MARK}o`;
/** What `decodeFact` returns for `WITHHELD` and `OTHERS`. */
const NOT_RECORDED = '(not recorded)';

export function encodeFact(value: FactValue, depth: number): InputValue | undefined {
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

export function isList(value: object): value is readonly FactValue[] {
  return Array.isArray(value);
}

/** Returns undefined unless the value came from `encodeFact`. */
export function decodeFact(value: unknown, depth: number): FactValue | undefined {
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
    if (member === ABSENT) continue;
    const decoded = decodeFact(member, depth + 1);
    if (decoded === undefined) return undefined;
    members.push([name, decoded]);
  }
  return Object.freeze(Object.fromEntries(members));
}

const INTEGER = /^(?:0|-?[1-9]\d{0,1000})$/;

function decodeMarked(text: string): FactValue | undefined {
  if (text === WITHHELD || text === OTHERS) return NOT_RECORDED;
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
