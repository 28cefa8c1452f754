/** Parses JSON strictly, rejecting input that different parsers could interpret differently. */

import { jsonMistake } from '../../base/pasted.ts';
import { Failure } from '../../common/errors/failure.ts';

export type JsonValue = string | number | boolean | null | readonly JsonValue[] | JsonObject;
export interface JsonObject {
  readonly [name: string]: JsonValue;
}

interface JsonBounds {
  /** The input's name in error messages, such as `claims`. */
  readonly what: string;
  readonly maxDepth: number;
  /** Reject numbers that are not safe integers, since another parser may round them differently. */
  readonly integers: boolean;
  /** Members of the outermost object that `integers` leaves to the caller, which has better advice. */
  readonly exempt?: readonly string[];
}

/**
 * Parses unambiguous JSON (RFC 8259) into frozen values. Requires UTF-8 without a byte order mark. Rejects lone
 * surrogates (RFC 7493, section 2.1) and duplicate member names, where parsers disagree on which one wins and which
 * `JSON.parse` cannot detect.
 * @throws Failure REQUEST_INVALID, whose message gives a place and never quotes the input
 */
export function parseStrictJson(bytes: Uint8Array, bounds: JsonBounds): JsonValue {
  let text: string;
  try {
    text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch (cause) {
    throw new Failure(
      'REQUEST_INVALID',
      `${bounds.what}: not UTF-8; save it as UTF-8 without a byte-order mark`,
      { cause },
    );
  }
  return new Reader(text, bounds).whole();
}

export function isJsonObject(value: JsonValue | undefined): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

const SPACE = /[ \t\n\r]*/y;
const NUMBER = /-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?/y;
// Control characters must be escaped (RFC 8259, section 7).
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is excluded
const STRING = /"(?:[^"\\\u0000-\u001f]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*"/y;

class Reader {
  readonly #text: string;
  readonly #bounds: JsonBounds;
  #at = 0;

  constructor(text: string, bounds: JsonBounds) {
    this.#text = text;
    this.#bounds = bounds;
  }

  whole(): JsonValue {
    const value = this.#value(1);
    this.#skipSpace();
    if (this.#at !== this.#text.length) throw this.#syntaxError('unexpected data after the value');
    return value;
  }

  #value(depth: number, integers: boolean = this.#bounds.integers): JsonValue {
    if (depth > this.#bounds.maxDepth) throw this.#error('nested too deeply');
    this.#skipSpace();
    switch (this.#text[this.#at]) {
      case '{':
        return this.#object(depth);
      case '[':
        return this.#array(depth);
      case '"':
        return this.#string();
      case 't':
        return this.#word('true', true);
      case 'f':
        return this.#word('false', false);
      case 'n':
        return this.#word('null', null);
      default:
        return this.#number(integers);
    }
  }

  #object(depth: number): JsonObject {
    const found: Record<string, JsonValue> = {};
    this.#at++;
    if (this.#consume('}')) return Object.freeze(found);
    do {
      this.#skipSpace();
      const name = this.#string();
      if (Object.hasOwn(found, name)) throw this.#error('duplicate member name');
      // Assigning this name would set the object's prototype.
      if (name === '__proto__') throw this.#error('`__proto__` cannot be the name of a member');
      if (!this.#consume(':')) throw this.#syntaxError('no colon after a name');
      const isExempt = depth === 1 && this.#bounds.exempt?.includes(name) === true;
      found[name] = this.#value(depth + 1, this.#bounds.integers && !isExempt);
    } while (this.#consume(','));
    if (!this.#consume('}')) throw this.#syntaxError('unterminated object');
    return Object.freeze(found);
  }

  #array(depth: number): readonly JsonValue[] {
    const found: JsonValue[] = [];
    this.#at++;
    if (this.#consume(']')) return Object.freeze(found);
    do found.push(this.#value(depth + 1));
    while (this.#consume(','));
    if (!this.#consume(']')) throw this.#syntaxError('unterminated array');
    return Object.freeze(found);
  }

  #string(): string {
    const value = JSON.parse(this.#match(STRING, 'not a string')) as string;
    if (!value.isWellFormed()) throw this.#error('a string contains a lone surrogate');
    return value;
  }

  #number(integers: boolean): number {
    const value = Number(this.#match(NUMBER, 'not a JSON value'));
    if (integers && !Number.isSafeInteger(value)) {
      throw this.#error('a number is not an integer within ±(2^53 − 1): write it as a string');
    }
    if (!Number.isFinite(value)) throw this.#error('a number is too large');
    // Normalise -0 to 0 so that callers need not handle it.
    return value === 0 ? 0 : value;
  }

  #word<T>(word: string, value: T): T {
    if (!this.#text.startsWith(word, this.#at)) throw this.#syntaxError('not a JSON value');
    this.#at += word.length;
    return value;
  }

  #match(pattern: RegExp, problem: string): string {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text)?.[0];
    if (found === undefined || found === '') throw this.#syntaxError(problem);
    this.#at += found.length;
    return found;
  }

  #consume(character: string): boolean {
    this.#skipSpace();
    if (this.#text[this.#at] !== character) return false;
    this.#at++;
    return true;
  }

  #skipSpace(): void {
    SPACE.lastIndex = this.#at;
    this.#at += SPACE.exec(this.#text)?.[0].length ?? 0;
  }

  /** Prefers a usual mistake to the parser's own view, which is often that of a later character. */
  #syntaxError(problem: string): Failure {
    const mistake = jsonMistake(this.#text);
    if (mistake === undefined) return this.#error(problem);
    return new Failure('REQUEST_INVALID', `${this.#bounds.what} cannot be parsed: ${mistake}`);
  }

  #error(problem: string): Failure {
    return new Failure(
      'REQUEST_INVALID',
      `${this.#bounds.what} cannot be parsed: ${problem}, near character ${this.#at}`,
    );
  }
}
