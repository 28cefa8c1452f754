import { LogEvidence } from '../../broker/keys/destruction/log-evidence.ts';
import { RefusedDecryptions } from '../../broker/keys/destruction/refused-decryptions.ts';

/** Returns the two parts that a destruction needs beside the count. */
export function logEvidenceOf(parts) {
  const refusedDecryptions = new RefusedDecryptions({ clock: Date, ...parts });
  return { refusedDecryptions, logEvidence: new LogEvidence({ ...parts, refusedDecryptions }) };
}
