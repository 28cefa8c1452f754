/**
 * A policy with tenants is still one file with one hash: the platform's text, then each tenant's file as it was written, after
 * a line `--- # tenant ID`. The parts are cut apart before any is parsed, so that no quote or bracket reaches into the next.
 */

import { PolicyError } from '../source/source-issue.ts';

/** A hundred of them leave room in a policy for the platform's own. */
export const MAX_TENANT_BYTES: number = 64 * 1024;

export interface TenantFile {
  /** As it stands in the line: nothing says yet that there is such a tenant. */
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

/** The line before a tenant's file. */
export function markOf(tenant: string): string {
  return `${MARK}${tenant}`;
}

/** Views of `bytes`, not copies. */
export function splitPolicy(bytes: Uint8Array): PolicyParts {
  const marks = marksIn(bytes);
  const files = marks.map((at, i) => {
    const start = nextLine(bytes, at);
    const tenant = new TextDecoder().decode(bytes.subarray(at + MARK.length, start)).trimEnd();
    return { tenant, bytes: bytes.subarray(start, marks[i + 1]) };
  });
  return { platform: bytes.subarray(0, marks[0]), files };
}

/**
 * The policy with this file in the place of its tenant's, or at the end; every other part stays as it is.
 *
 * @param name of the file, for the issue
 * @throws PolicyError when the file has a line that would begin another tenant's
 */
export function withTenantFile(policy: Uint8Array, file: TenantFile, name?: string): Uint8Array {
  const [mark] = marksIn(file.bytes);
  if (mark !== undefined) {
    const line = file.bytes.subarray(0, mark).filter((byte) => byte === NEWLINE).length + 1;
    const message = `a tenant's file has no line that begins with \`${MARK.trimEnd()}\``;
    throw new PolicyError([{ file: name, line, column: 1, path: '', message }]);
  }
  const { platform, files } = splitPolicy(policy);
  const isThere = files.some(({ tenant }) => tenant === file.tenant);
  const next = isThere ? files.map((one) => (one.tenant === file.tenant ? file : one)) : [...files, file];
  return joinPolicy({ platform, files: next });
}

/** The reverse of `splitPolicy`, for parts that came from it. A part that does not end its last line is given the end. */
export function joinPolicy({ platform, files }: PolicyParts): Uint8Array {
  const pieces = [
    platform,
    ...files.flatMap(({ tenant, bytes }) => [new TextEncoder().encode(markOf(tenant)), bytes]),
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

function marksIn(bytes: Uint8Array): number[] {
  const marks: number[] = [];
  for (let at = 0; at < bytes.length; at = nextLine(bytes, at)) {
    if (bytes[at] === MARK_BYTES[0] && MARK_BYTES.every((byte, i) => bytes[at + i] === byte)) marks.push(at);
  }
  return marks;
}

function nextLine(bytes: Uint8Array, from: number): number {
  return bytes.indexOf(NEWLINE, from) + 1 || bytes.length;
}
