/** Formats and parses snapshots of all chain heads, which let a reader start without the earlier entries. */

import { createHash, hash } from 'node:crypto';
import { isCount, TlogError } from '../hash.ts';
import { isBase64urlHash, type SubjectHead } from './heads-map.ts';
import { isLastUse } from './last-use.ts';

/** The log's snapshot directory. Each file is named by its tree size, in decimal. */
export const SNAPSHOTS = 'heads';
const HEADS_PER_LINE = 1024;
const CHECKSUM_BYTES = 65;

export function snapshotPath(size: number): string {
  return `${SNAPSHOTS}/${size}`;
}

/** The inverse of `snapshotPath`. Returns undefined for any path that it would not produce. */
export function parseSnapshotPath(path: string): number | undefined {
  const size = Number(path.slice(SNAPSHOTS.length + 1));
  return isCount(size) && snapshotPath(size) === path ? size : undefined;
}

/** Yields one line at a time, so that the broker can serve requests in between. */
export function* formatSnapshot(size: number, heads: readonly SubjectHead[]): Generator<Buffer> {
  const checksum = createHash('sha256').update(headerOf(size));
  yield Buffer.from(headerOf(size));
  for (let at = 0; at < heads.length; at += HEADS_PER_LINE) {
    const rows = heads.slice(at, at + HEADS_PER_LINE).map(rowOf);
    const line = Buffer.from(`${JSON.stringify(rows)}\n`);
    checksum.update(line);
    yield line;
  }
  yield Buffer.from(`${checksum.digest('hex')}\n`);
}

/** The heads are valid only if the generator finishes. @throws TlogError if damaged or not totalling `size` */
export function* parseSnapshot(size: number, file: Uint8Array): Generator<SubjectHead[]> {
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.length);
  const body = bytes.subarray(0, -CHECKSUM_BYTES);
  const damaged = new TlogError(`the snapshot of the heads at ${size} entries is damaged`);
  let at = headerOf(size).length;
  if (body.toString('utf8', 0, at) !== headerOf(size)) throw damaged;
  if (bytes.toString('utf8', body.length) !== `${hash('sha256', body)}\n`) throw damaged;
  let entries = 0;
  while (at < body.length) {
    const end = bytes.indexOf('\n', at);
    yield rowsIn(bytes.toString('utf8', at, end), damaged).map(([subject, seq, head, leaf, lastUse]) => {
      if (typeof subject !== 'string' || !subject.isWellFormed()) throw damaged;
      if (!isCount(seq) || !isBase64urlHash(head) || !isCount(leaf) || leaf >= size) throw damaged;
      entries += seq + 1;
      if (lastUse === undefined) return { subject, seq, head, leaf };
      if (!isLastUse(lastUse) || lastUse > leaf) throw damaged;
      return { subject, seq, head, leaf, lastUse };
    });
    at = end + 1;
  }
  if (entries !== size) throw damaged;
}

function rowOf({ subject, seq, head, leaf, lastUse }: SubjectHead): (string | number)[] {
  return lastUse === undefined ? [subject, seq, head, leaf] : [subject, seq, head, leaf, lastUse];
}

function headerOf(size: number): string {
  return `lastmile-heads-v1 ${size}\n`;
}

function rowsIn(line: string, damaged: TlogError): unknown[][] {
  try {
    const rows: unknown = JSON.parse(line);
    if (Array.isArray(rows) && rows.every(Array.isArray)) return rows;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw damaged;
}
