/** Converts a caller's value to the bytes to sign, and refuses one that JSON would empty or replace with `null`. */

import { types } from 'node:util';
import { binary, checkedString, isRecord, mustBe } from './arguments.ts';
import { invalidRequest, LastmileError } from './errors.ts';

const MAX_PATH_LENGTH = 128;

/** Returns bytes unchanged, encodes a string as UTF-8, and serialises any other value as JSON. @throws LastmileError */
export function checkedPayload(value: unknown, name: string): Uint8Array {
  const bytes = typeof value === 'string' ? Buffer.from(checkedString(value, name)) : binary(value);
  return bytes ?? Buffer.from(losslessJson(value, name));
}

function losslessJson(value: unknown, name: string): string {
  const paths = new Map<unknown, string>();
  // JSON.stringify has already applied `toJSON` to `item`.
  function check(this: object, key: string, item: unknown): unknown {
    const parent = paths.get(this);
    const isProperty = parent !== undefined && !Array.isArray(this);
    if (item === undefined && isProperty) return item;
    const step = isProperty ? `.${key}` : `[${key}]`;
    const path = parent === undefined ? name : parent + step;
    if (item === null && types.isDate(Reflect.get(this, key))) throw lost(path, 'an invalid Date');
    if (!isKept(item)) throw lost(path, kindOf(item));
    if (typeof item === 'object') paths.set(item, path);
    return item;
  }
  try {
    return JSON.stringify(value, check);
  } catch (error) {
    throw error instanceof LastmileError ? error : mustBe(name, 'serializable as JSON, without cycles');
  }
}

function isKept(item: unknown): boolean {
  const plain = types.isBoxedPrimitive(item) ? Object(item).valueOf() : item;
  if (typeof plain === 'number') return Number.isFinite(plain);
  if (typeof plain === 'string' || typeof plain === 'boolean') return true;
  return plain === null || Array.isArray(plain) || isRecord(plain);
}

/** Never quotes a value that could be a secret. */
function kindOf(item: unknown): string {
  if (item === undefined || typeof item === 'number') return String(item);
  return `of type ${Object(item).constructor?.name}`;
}

function lost(path: string, kind: string): LastmileError {
  const shown = path.slice(0, MAX_PATH_LENGTH).replace(/[^ -~]/g, '?');
  return invalidRequest(
    `\`${shown}\` is ${kind}, which JSON would lose: give a string, a finite number, a boolean, null, an array or a plain object`,
  );
}
