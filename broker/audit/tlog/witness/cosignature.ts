/** Verifies Ed25519 cosignatures (c2sp.org/tlog-cosignature), by which witnesses attest to consistency. */

import { equalHashes, TlogError } from '../hash.ts';
import { type parseNote, type VerifierKey, verifySignature } from '../note.ts';

/** The file next to `checkpoint` that holds the latest checkpoint cosigned by a quorum. */
export const WITNESSED = 'witnessed';

type Note = ReturnType<typeof parseNote>;

export interface Cosignature {
  /** The witness's timestamp: RFC 3339, UTC. */
  readonly time: string;
  readonly line: Note['signatures'][number];
}

const TIME_BYTES = 8;
/** The end of the year 9999, the latest time that RFC 3339 can express. */
const MAX_SECONDS = 253_402_300_799n;

/** Returns undefined if no signature line names the key. @throws TlogError if one does but is invalid */
export function findCosignature({ text, signatures }: Note, key: VerifierKey): Cosignature | undefined {
  const lines = signatures.filter(
    ({ name, noteKeyId }) => name === key.name && equalHashes(noteKeyId, key.noteKeyId),
  );
  const verified = lines.map((line) => {
    const bytes = Buffer.from(line.signature);
    const seconds = bytes.length < TIME_BYTES ? 0n : bytes.readBigUInt64BE();
    const message = `cosignature/v1\ntime ${seconds}\n${text}`;
    if (seconds > MAX_SECONDS || !verifySignature(message, key, bytes.subarray(TIME_BYTES)))
      throw new TlogError(`the cosignature of ${key.name} is wrong`);
    return { time: new Date(Number(seconds) * 1000).toISOString(), line };
  });
  return verified[0];
}
