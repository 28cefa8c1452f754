/**
 * Reads the checksum list that one approval covers under `covers: manifest`. Use N of the approval belongs to line N,
 * so the count of uses also ensures that each file is signed once.
 */

import { isUtf8 } from 'node:buffer';
import { hash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { escapeHidden } from '../../../policy/names/display-text.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';

/** Every proof holds the whole list, so their total size grows with the square of its length. */
export const MAX_MANIFEST_FILES = 2000;
export const MAX_MANIFEST_BYTES: number = 512 * 1024;
/** Control, format and line-separator characters would let one name look like several lines. */
const LINE = /^((?:[0-9a-f]{32}){2,4}) {2}([^\p{C}\p{Zl}\p{Zp}]+)$/u;

export class ManifestError extends Error {
  override readonly name = 'ManifestError';
}

export interface Manifest {
  /** What approvers sign. The list itself is the request's attachment. */
  readonly content: {
    readonly kind: 'manifest';
    readonly sha256: string;
    readonly bytes: number;
    readonly files: number;
  };
  /** The file names in line order. They are the requester's own claim. */
  readonly names: readonly string[];
  /** Returns the numbers, from 1, of the lines that list this input. A message is listed by its SHA-256. */
  linesOf(input: DigestedContent): readonly number[];
  /** Like `linesOf`, for a file's own digest. */
  linesOfDigest(digest: Buffer): readonly number[];
}

const byBytes = new WeakMap<Uint8Array, Manifest>();
const byDigest = new LRUCache<string, Manifest>({ max: 16 });

/** Accepts only lines of `HEX  NAME`, as `sha256sum`, `sha384sum` and `sha512sum` write them. @throws ManifestError */
export function parseManifest(bytes: Uint8Array): Manifest {
  return byBytes.getOrInsertComputed(bytes, () => {
    const sha256 = hash('sha256', bytes, 'base64url');
    const manifest = byDigest.get(sha256) ?? parse(bytes, sha256);
    byDigest.set(sha256, manifest);
    return manifest;
  });
}

function parse(bytes: Uint8Array, sha256: string): Manifest {
  if (bytes.length > MAX_MANIFEST_BYTES) throw new ManifestError('the list is over 512 KiB: split it');
  const lines = Buffer.from(bytes).toString().split('\n');
  const afterLastLine = lines.pop();
  const endsWithLineFeed = afterLastLine === '' && lines.length > 0;
  if (!endsWithLineFeed || !isUtf8(bytes))
    throw new ManifestError('the list must be UTF-8 text that ends with a line feed');
  if (lines.length > MAX_MANIFEST_FILES)
    throw new ManifestError(
      `the list has ${lines.length} files, and the limit is ${MAX_MANIFEST_FILES}: split it`,
    );
  const names = new Set<string>();
  const numbers = new Map<string, number[]>();
  for (const [i, line] of lines.entries()) {
    const [, hex = '', name] = LINE.exec(line) ?? [];
    if (name === undefined)
      throw new ManifestError(
        `line ${i + 1} of the list is not a lower-case hex digest, two spaces and a name without invisible characters: ${escapeHidden(line.slice(-200))}`,
      );
    if (names.has(name)) throw new ManifestError(`the list names \`${name.slice(-200)}\` twice`);
    names.add(name);
    numbers.getOrInsert(lineKey(Buffer.from(hex, 'hex')), []).push(i + 1);
  }
  return {
    content: { kind: 'manifest', sha256, bytes: bytes.length, files: lines.length },
    names: [...names],
    linesOf: (input) => numbers.get(`${input.kind === 'digest' ? input.bytes : 32} ${input.sha256}`) ?? [],
    linesOfDigest: (digest) => numbers.get(lineKey(digest)) ?? [],
  };
}

/** An audit entry records a SHA-256 digest as it is, and a longer one by its SHA-256. */
function lineKey(digest: Buffer): string {
  const logged = digest.length === 32 ? digest.toString('base64url') : hash('sha256', digest, 'base64url');
  return `${digest.length} ${logged}`;
}
