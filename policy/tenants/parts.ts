/**
 * Splits and joins multi-tenant policies. Such a policy is one file with one hash: the platform's part, then each
 * tenant's file verbatim after a line `--- # tenant ID`. It is split before parsing, so an unclosed quote or bracket
 * cannot affect the next part.
 */

import { decodeText, encodingOf, InputFileError } from '../../broker/base/decode.ts';
import { PolicyError } from '../source/source-issue.ts';

/** Small enough that 100 tenants leave space for the platform's part. */
export const MAX_TENANT_BYTES: number = 64 * 1024;

export interface TenantFile {
  /** The id from the separator line. It may not be a declared tenant. */
  readonly tenant: string;
  readonly bytes: Uint8Array;
}

interface PolicyParts {
  readonly platform: Uint8Array;
  readonly files: readonly TenantFile[];
}

const MARK = '--- # tenant ';
const MARK_BYTES = new TextEncoder().encode(MARK);
const NEWLINE = 0x0a;
const RETURN = 0x0d;

/** Returns the separator line that precedes a tenant's file. */
export function tenantSeparator(tenant: string): string {
  return `${MARK}${tenant}`;
}

/** Splits a policy into its parts. They are views of `policy`, or of its UTF-8 form if it is UTF-16. */
export function splitPolicy(policy: Uint8Array): PolicyParts {
  // The parser reports malformed UTF-16.
  const bytes = asUtf8(policy) ?? policy;
  const marks = marksIn(bytes);
  const files = marks.map((at, i) => {
    const start = nextLine(bytes, at);
    const tenant = new TextDecoder().decode(bytes.subarray(at + MARK.length, start)).trimEnd();
    return { tenant, bytes: bytes.subarray(start, marks[i + 1]) };
  });
  return { platform: bytes.subarray(0, marks[0]), files };
}

/**
 * Returns the policy with this tenant's file replaced, or appended if it is new. Other parts are unchanged.
 *
 * @param name the file name to use in an issue
 * @throws PolicyError if the file contains a separator line or is malformed UTF-16
 */
export function withTenantFile(policy: Uint8Array, given: TenantFile, name?: string): Uint8Array {
  const bytes = asUtf8(given.bytes);
  if (bytes === undefined) {
    const message = 'the file is not valid UTF-16 text: save it as UTF-8';
    throw new PolicyError([{ file: name, line: 1, column: 1, path: '', message }]);
  }
  const file = { ...given, bytes };
  const [mark] = marksIn(bytes);
  if (mark !== undefined) {
    const line = new TextDecoder().decode(bytes.subarray(0, mark)).split(/\r\n?|\n/).length;
    const message = `a tenant's file must not contain a line that begins with \`${MARK.trimEnd()}\``;
    throw new PolicyError([{ file: name, line, column: 1, path: '', message }]);
  }
  const { platform, files } = splitPolicy(policy);
  const isThere = files.some(({ tenant }) => tenant === file.tenant);
  const next = isThere ? files.map((one) => (one.tenant === file.tenant ? file : one)) : [...files, file];
  return joinPolicy({ platform, files: next });
}

/** Reverses `splitPolicy`. Adds a final newline to any part that lacks one. */
export function joinPolicy({ platform, files }: PolicyParts): Uint8Array {
  const pieces = [
    platform,
    ...files.flatMap(({ tenant, bytes }) => [new TextEncoder().encode(tenantSeparator(tenant)), bytes]),
  ].flatMap((piece) =>
    piece.length === 0 || piece.at(-1) === NEWLINE ? [piece] : [piece, Uint8Array.of(NEWLINE)],
  );
  const whole = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const piece of pieces) {
    whole.set(piece, at);
    at += piece.length;
  }
  return whole;
}

/** Converts UTF-16 to UTF-8, so that all parts share one encoding. Returns undefined for malformed UTF-16. */
function asUtf8(bytes: Uint8Array): Uint8Array | undefined {
  if (encodingOf(bytes) === 'utf-8') return bytes;
  try {
    return new TextEncoder().encode(decodeText(bytes, 'the file'));
  } catch (error) {
    if (error instanceof InputFileError) return undefined;
    throw error;
  }
}

function marksIn(bytes: Uint8Array): number[] {
  const marks: number[] = [];
  for (let at = 0; at < bytes.length; at = nextLine(bytes, at)) {
    if (bytes[at] === MARK_BYTES[0] && MARK_BYTES.every((byte, i) => bytes[at + i] === byte)) marks.push(at);
  }
  return marks;
}

function nextLine(bytes: Uint8Array, from: number): number {
  let end = from;
  while (end < bytes.length && bytes[end] !== NEWLINE && bytes[end] !== RETURN) end++;
  return Math.min(bytes.length, end + (bytes[end] === RETURN && bytes[end + 1] === NEWLINE ? 2 : 1));
}
