/** Parses the JSON body of a Transit request, and refuses the parameters that an endpoint does not implement. */

import { decodeText, InputFileError } from '../../../base/decode.ts';

/** A request that the agent refuses without asking the broker to use a key. */
export class Refusal extends Error {
  readonly status: number;

  constructor(message: string, status = 400) {
    super(message);
    this.status = status;
  }
}

/** Values that ask for nothing. Client libraries send them for the features that their caller does not use. */
const NEUTRAL: readonly unknown[] = [false, 'false', 0, '0', ''];
/** hvac and node-vault copy these arguments of their own into the body. As in Vault, the path names the key. */
const IGNORED = ['name', 'requestOptions'];
/** For any other parameter, an empty string means that it is absent. */
const MAY_BE_EMPTY = ['plaintext', 'input'];

type JsonObject = Readonly<Record<string, unknown>>;

/** Accepts numbers and booleans as strings too, because the Vault CLI sends every value as a string. */
export class Parameters {
  readonly #values: Map<string, unknown>;

  /** @throws Refusal, as every method does */
  constructor(body: Buffer | JsonObject, implemented: readonly string[]) {
    const object = Buffer.isBuffer(body) ? parseObject(textOf(body) || '{}', 'the body') : body;
    const given = Object.entries(object).filter(
      ([name, value]) =>
        value !== null && !IGNORED.includes(name) && (value !== '' || MAY_BE_EMPTY.includes(name)),
    );
    const unknown = given.find(([name, value]) => !implemented.includes(name) && !NEUTRAL.includes(value));
    if (unknown !== undefined)
      throw new Refusal(
        `the parameter \`${unknown[0].slice(0, 64)}\` is not supported: use only ${implemented.join(', ')}`,
      );
    this.#values = new Map(given);
  }

  has(name: string): boolean {
    return this.#values.has(name) && !NEUTRAL.includes(this.#values.get(name));
  }

  objects(name: string, limit: number): readonly JsonObject[] {
    const list = this.#values.get(name);
    if (Array.isArray(list) && list.length > limit)
      throw new Refusal(`\`${name}\` has ${list.length} items: send at most ${limit} in one request`);
    if (Array.isArray(list) && list.length > 0 && list.every(isObject)) return list;
    throw new Refusal(`\`${name}\` must be a list of 1 to ${limit} objects`);
  }

  /** Parses an item of a batch. The `inherited` parameters default to those of this request. */
  item(object: JsonObject, implemented: readonly string[], inherited: readonly string[]): Parameters {
    const item = new Parameters(object, implemented);
    for (const name of inherited)
      if (!item.#values.has(name) && this.#values.has(name)) item.#values.set(name, this.#values.get(name));
    return item;
  }

  /** Parses an object of strings, which the Vault CLI sends as JSON text. */
  pairs(name: string): Record<string, string> | undefined {
    const value = this.#values.get(name);
    if (value === undefined) return undefined;
    const object = typeof value === 'string' ? parseObject(value, `\`${name}\``) : value;
    if (isObject(object) && Object.values(object).every((each) => typeof each === 'string'))
      return object as Record<string, string>;
    throw new Refusal(`\`${name}\` must be an object of strings, such as {"customer": "42"}`);
  }

  text(name: string): string | undefined {
    const value = this.#values.get(name);
    if (typeof value === 'object') throw new Refusal(`\`${name}\` must not be a list or an object`);
    return value?.toString();
  }

  choice<T extends string>(name: string, choices: readonly T[]): T | undefined {
    const text = this.text(name) as T | undefined;
    if (text === undefined || choices.includes(text)) return text;
    throw new Refusal(`\`${name}\` must be one of ${choices.join(', ')}`);
  }

  /** Returns `key_version`. 0 selects the active version. */
  version(): number {
    const text = this.text('key_version') ?? '0';
    if (/^\d{1,9}$/.test(text)) return Number(text);
    throw new Refusal('`key_version` must be a version number, or 0 for the active version');
  }

  bytes(name: string): Buffer {
    const bytes = this.optionalBytes(name);
    if (bytes === undefined) throw new Refusal(`\`${name}\` is missing: give it in base64`);
    return bytes;
  }

  optionalBytes(name: string): Buffer | undefined {
    const value = this.#values.get(name);
    if (typeof value === 'string') return decode(name, value, 'base64');
    if (value !== undefined) throw new Refusal(`\`${name}\` must be a base64 string`);
    return undefined;
  }

  /** Parses `vault:vVERSION:DATA`, the form of signatures, HMACs and ciphertexts. */
  versioned(name: string, encoding: Encoding = 'base64'): { version: number; bytes: Buffer } {
    const [, version, data] = /^vault:v([1-9]\d{0,8}):(.+)$/s.exec(this.text(name) ?? '') ?? [];
    if (data === undefined) throw new Refusal(`\`${name}\` must have the form vault:vVERSION:BASE64`);
    return { version: Number(version), bytes: decode(name, data, encoding) };
  }
}

export type Encoding = 'base64' | 'base64url';

function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function textOf(body: Buffer): string {
  try {
    return decodeText(body, 'the body');
  } catch (error) {
    throw error instanceof InputFileError ? new Refusal(error.message) : error;
  }
}

function parseObject(text: string, what: string): JsonObject {
  try {
    const parsed: unknown = JSON.parse(text);
    if (isObject(parsed)) return parsed;
  } catch {
    // The parser's message quotes the body, which may hold a plaintext.
  }
  throw new Refusal(`${what} must be a JSON object`);
}

/** Node skips invalid characters, so compare the round trip. Line breaks are allowed, because base64(1) writes them. */
function decode(name: string, text: string, encoding: Encoding): Buffer {
  const bytes = Buffer.from(text, encoding);
  const canonical = bytes.toString(encoding);
  if (canonical === text || canonical === text.replace(/[\r\n]/g, '')) return bytes;
  throw new Refusal(`\`${name}\` is not valid ${encoding}`);
}
