/**
 * Moves a snapshot's content to and from PostgreSQL, one piece per statement.
 *
 * The pieces are rows of `lastmile.snapshot_piece`, and `lastmile.snapshot.content` is empty. A snapshot from before
 * the switch-over is that one value instead. Each transfer has its own session and takes effect in one transaction, so
 * an interrupted upload leaves nothing, and a download does not see a replacement.
 */

import { randomUUID } from 'node:crypto';
import { PIECE_BYTES, type Signed, type SnapshotUpload } from '../journal.ts';
import { ensurePieceTable } from './schema.ts';
import type { Session } from './session.ts';

const PIECE_ROW = 'SELECT content FROM lastmile.snapshot_piece WHERE number = $1';
const PIECE_OF_VALUE = `SELECT substring(content FROM $1::int * ${PIECE_BYTES} + 1 FOR ${PIECE_BYTES}) AS content
  FROM lastmile.snapshot`;
const INSERT_PIECE = 'INSERT INTO lastmile.snapshot_piece (number, content, upload) VALUES ($1, $2, $3)';

/** @throws JournalError */
export async function* downloadSnapshot(session: Session, { signature }: Signed): AsyncIterable<Uint8Array> {
  await session.run('reads', { text: 'BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY' });
  const stored = await session.run('reads', {
    text: 'SELECT length(content) = 0 AS has_rows FROM lastmile.snapshot WHERE signature = $1',
    values: [signature],
  });
  if (stored === undefined) return;
  const text = stored['has_rows'] === true ? PIECE_ROW : PIECE_OF_VALUE;
  for (let number = 0; ; number++) {
    const piece = (await session.run('reads', { text, values: [number] }))?.['content'];
    if (!(piece instanceof Uint8Array) || piece.length === 0) break;
    yield piece;
  }
  await session.run('reads', { text: 'COMMIT' });
}

/** @throws JournalError, or the error of `upload.content` */
export async function uploadSnapshot(session: Session, upload: SnapshotUpload): Promise<void> {
  await ensurePieceTable(session);
  await session.run('writes', { text: 'BEGIN' });
  const id = randomUUID();
  let number = 0;
  for await (const piece of upload.content) {
    await session.run('writes', { text: INSERT_PIECE, values: [number++, piece, id] });
  }
  // This locks the descriptor, so the deletion sees the pieces of every upload that has committed before.
  if (!(await putDescriptor(session, upload))) {
    await session.run('writes', { text: 'ROLLBACK' });
    return;
  }
  await session.run('writes', {
    text: 'DELETE FROM lastmile.snapshot_piece WHERE upload <> $1',
    values: [id],
  });
  await session.run('writes', { text: 'COMMIT' });
}

/** Returns false if the stored snapshot stays. */
async function putDescriptor(
  session: Session,
  { version, statement, replaces }: SnapshotUpload,
): Promise<boolean> {
  const row = await session.run('writes', {
    text: `INSERT INTO lastmile.snapshot VALUES (true, $1, $2, $3, $4, '') ON CONFLICT (one) DO UPDATE
      SET (version, origin, body, signature, content) = ($1, $2, $3, $4, excluded.content)
      WHERE snapshot.version <= $1 OR snapshot.signature = $5 RETURNING version`,
    values: [version, statement.origin, statement.body, statement.signature, replaces?.signature],
  });
  return row !== undefined;
}
