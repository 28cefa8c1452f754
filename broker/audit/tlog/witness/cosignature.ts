/** Cosignatures (c2sp.org/tlog-cosignature, Ed25519): a witness says that a checkpoint extends all that it has seen of a log. */

import { equalHashes, TlogError } from '../hash.ts';
import { type parseNote, type VerifierKey, verifySignature } from '../note.ts';

/** Path, beside `checkpoint`, of the newest checkpoint that a quorum of witnesses has cosigned. */
export const WITNESSED = 'witnessed';

type Note = ReturnType<typeof parseNote>;

export interface Cosignature {
  /** By the witness's clock: RFC 3339, UTC. */
  readonly time: string;
  readonly line: Note['signatures'][number];
}

const TIME_BYTES = 8;
/** The end of the year 9999, and of RFC 3339. */
const MAX_SECONDS = 253_402_300_799n;

/**
 * The cosignature that a witness has on a checkpoint; undefined when no line names its key.
 * @throws TlogError when a line names its key and does not verify
 */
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
