/** Represents a call to a replicated method as data, and serialises it for journal records. */

import type { RowsClass } from '../sqlite/database.ts';
import { journalParameters } from './journal-parameters.ts';
import { nameOfPort } from './ports.ts';

export interface Call {
  readonly port: string;
  readonly method: string;
  readonly parameters: readonly unknown[];
}

export type CallOf<T> = {
  [K in keyof T]: T[K] extends (...parameters: infer P) => unknown
    ? { readonly port: string; readonly method: K; readonly parameters: Readonly<P> }
    : never;
}[keyof T];

export function callOf<T extends object, K extends keyof T & string>(
  Rows: RowsClass<T>,
  method: K,
  ...parameters: T[K] extends (...parameters: infer P) => unknown ? P : never
): Call {
  return { port: nameOfPort(Rows), method, parameters };
}

export function isCallOf<T extends object, K extends keyof T & string>(
  call: Call,
  Rows: RowsClass<T>,
  method: K,
): call is Call & Extract<CallOf<T>, { readonly method: K }> {
  return call.method === method && call.port === nameOfPort(Rows);
}

/**
 * Encodes lists and non-JSON values as tagged arrays. Iterables become lists, and undefined properties are omitted.
 * @throws TypeError for a function, a symbol or a class instance, which would not survive a round trip
 */
export function encodeCall({ port, method, parameters }: Call): string {
  return JSON.stringify([port, method, tagged(journalParameters(port, method, parameters))]);
}

/** @throws if `text` is not the output of `encodeCall` */
export function decodeCall(text: string): Call {
  const [port, method, list] = JSON.parse(text) as readonly unknown[];
  const parameters = untagged(list);
  if (typeof port !== 'string' || typeof method !== 'string' || !Array.isArray(parameters))
    throw new TypeError('not a call');
  return { port, method, parameters };
}

function tagged(value: unknown): unknown {
  if (value === undefined) return ['undefined'];
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value;
  if (typeof value === 'number') return Number.isFinite(value) ? value : ['number', String(value)];
  if (typeof value === 'bigint') return ['bigint', String(value)];
  if (value instanceof Uint8Array)
    return ['bytes', Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64')];
  if (typeof value === 'object' && Symbol.iterator in value && !(value instanceof Map))
    return ['list', ...Array.from(value as Iterable<unknown>, tagged)];
  if (typeof value !== 'object' || ![Object.prototype, null].includes(Object.getPrototypeOf(value)))
    throw new TypeError('a parameter of a replicated step must be plain data');
  return Object.fromEntries(
    Object.entries(value).flatMap(([name, member]) => (member === undefined ? [] : [[name, tagged(member)]])),
  );
}

function untagged(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (!Array.isArray(value))
    return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, untagged(member)]));
  const [kind, text] = value as [unknown, string];
  switch (kind) {
    case 'list':
      return value.slice(1).map(untagged);
    case 'undefined':
      return undefined;
    case 'number':
      return Number(text);
    case 'bigint':
      return BigInt(text);
    case 'bytes':
      return Buffer.from(text, 'base64');
    default:
      throw new TypeError('unknown type tag in a call');
  }
}
