import { NO_FORMER_MEMBERS } from '../../../broker/keys/cluster/former-uses.ts';
import { NO_PEERS, SharedUses } from '../../../broker/keys/cluster/shared-uses.ts';
import { LogEvidence } from '../../../broker/keys/destruction/log-evidence.ts';
import { RefusedDecryptions } from '../../../broker/keys/destruction/refused-decryptions.ts';
import { scheduleClock } from '../key-use/schedule-clock.ts';

/** The uses of a broker that has never had peers. */
export function standaloneUses(reader?): SharedUses {
  return new SharedUses(NO_PEERS, undefined, reader, NO_FORMER_MEMBERS);
}

/** Returns the parts that tell a destruction what still needs a version. */
export function logEvidenceOf(given) {
  const parts = { clock: scheduleClock(), peerQueries: NO_PEERS, ...given };
  const refusedDecryptions = new RefusedDecryptions(parts);
  const logEvidence = new LogEvidence({ ...parts, refusedDecryptions });
  return { refusedDecryptions, logEvidence, clock: parts.clock, sharedUses: standaloneUses(parts.reader) };
}
