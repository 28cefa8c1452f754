/** Refuses fields that a method does not know, which JavaScript and protobuf would both drop silently. */

import { editDistance } from '../base/edit-distance.ts';
import { invalidRequest, type LastmileError } from './transport/errors.ts';

/** The known fields of an object. A nested table describes the field's own object, or those of its list. */
export interface Fields {
  readonly [name: string]: true | Fields;
}

/** One object that a method takes. */
export interface Argument {
  readonly fields: Fields;
  /** The fields of the method's other object, and how a message says that one belongs there. */
  readonly other?: { readonly fields: Fields; readonly place: string };
  /** The fields of results. A complete set in the argument comes from a spread result, and is no mistake. */
  readonly results?: readonly (readonly string[])[];
}

/** The names that other libraries use, in lower case without separators, and ours in order of preference. */
const OTHER_NAMES: readonly (readonly [theirs: RegExp, ours: readonly string[]])[] = [
  [/^(aad|ad|additional(authenticated)?data|authdata)$/, ['associatedData']],
  [/^context$/, ['encryptionContext']],
  [/^(data|input|payload|text|value|message|plaintext)$/, ['plaintext', 'ciphertext', 'message', 'payload']],
  [/^(ciphertextblob|wrapped)$/, ['ciphertext']],
  [/^(keyid|keyname|name)$/, ['key']],
  [/^keyversion$/, ['version']],
  [/^(alg|(signing|encryption|mac)algorithm)$/, ['algorithm']],
  [/^hash$/, ['digest']],
  [/^(hmac|tag|sig|signature)$/, ['mac', 'signature']],
  [/^(timeout(ms)?|deadline)$/, ['deadlineMs']],
  [/^abortsignal$/, ['signal']],
  [/^idempotencykey$/, ['requestId']],
  [/^(expiresin|ttl|lifetime)$/, ['lifetimeSeconds']],
  [/^(address|endpoint|host|url)$/, ['target']],
];

const MAX_NAME_LENGTH = 64;

/** Leaves values of the wrong type to the other checks. @throws LastmileError REQUEST_INVALID */
export function checkFields(method: string, value: unknown, argument: Argument): void {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return;
  if (Array.isArray(value)) {
    for (const item of value) checkFields(method, item, argument);
    return;
  }
  checkObject(method, value, argument);
}

function checkObject(method: string, value: object, argument: Argument): void {
  // Methods also read inherited fields, so those count.
  for (const name in value) {
    const known = Object.hasOwn(argument.fields, name) ? argument.fields[name] : undefined;
    if (known === true) continue;
    const field: unknown = Reflect.get(value, name);
    if (field === undefined || belongsToClass(name, value, field)) continue;
    if (known !== undefined) checkFields(`${method}.${name}`, field, { fields: known });
    else if (!isOfResult(name, value, argument)) throw unknownField(method, name, argument);
  }
}

/** A class such as a protobufjs message has enumerable methods, and `$type`. */
function belongsToClass(name: string, value: object, field: unknown): boolean {
  if (Object.hasOwn(value, name)) return false;
  return typeof field === 'function' || name === '$type';
}

function isOfResult(name: string, value: object, { results = [] }: Argument): boolean {
  return results.some((fields) => fields.includes(name) && fields.every((field) => field in value));
}

function unknownField(method: string, given: string, argument: Argument): LastmileError {
  const name = given.slice(0, MAX_NAME_LENGTH).replace(/[^ -~]/g, '?');
  return invalidRequest(`\`${method}\` does not know the field \`${name}\`: ${hint(name, argument)}`);
}

function hint(name: string, { fields, other }: Argument): string {
  const known = Object.keys(fields);
  const meant = nearest(name, known);
  const misplaced = other && nearest(name, Object.keys(other.fields));
  if (other === undefined || misplaced === undefined) {
    return meant === undefined ? `it takes ${known.join(', ')}` : `did you mean \`${meant}\`?`;
  }
  const there = `\`${misplaced}\` ${other.place}`;
  return meant === undefined ? `did you mean ${there}?` : `did you mean \`${meant}\`, or ${there}?`;
}

function nearest(name: string, known: readonly string[]): string | undefined {
  const plain = name.replace(/[-_]/g, '').toLowerCase();
  const [closest] = known
    .map((field) => ({ field, distance: editDistance(plain, field.toLowerCase()) }))
    .sort((a, b) => a.distance - b.distance);
  if (closest !== undefined && closest.distance <= plain.length / 4) return closest.field;
  const ours = OTHER_NAMES.filter(([theirs]) => theirs.test(plain)).flatMap(([, names]) => names);
  return ours.find((field) => known.includes(field));
}
