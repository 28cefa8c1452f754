/** Asks every broker what a count of ciphertexts cannot show: the gaps in its audit log, and refused decryptions. */

import { z } from 'zod';
import { type Gap, verdictOf } from '../../audit/history/verdict.ts';
import type { LogStart } from '../../audit/query/queries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { membersWithout } from '../../state/capabilities/members.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import { REFUSED_DECRYPTION } from '../../state/tables/destruction-marks.ts';
import type { PeerQueries } from '../cluster/peer-queries.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { earliestUse } from '../provenance.ts';
import type { RefusedDecryptions } from './refused-decryptions.ts';

/** `id` is the same at every broker, so that approvers can sign it and the leader can recognise it. */
const COUNT_GAP = z.object({ id: z.string(), reason: z.string() });
export type CountGap = z.infer<typeof COUNT_GAP>;

const EVIDENCE = z.object({ gaps: z.array(COUNT_GAP), refused: REFUSED_DECRYPTION.optional() });
type OwnEvidence = z.infer<typeof EVIDENCE>;

export interface Evidence extends OwnEvidence {
  /** The members of older releases, which cannot answer. While there are any, no peer is asked. */
  readonly tooOld: readonly string[];
}

const TOPIC = {
  name: 'evidence',
  words: 'the gaps in its audit log',
  query: z.object({ name: z.string(), version: z.number() }),
  answer: EVIDENCE,
};
/** Long enough for a peer to scan its entire audit log. */
const ANSWER_MS = 3_600_000;

interface LogEvidenceOptions {
  readonly catalog: Pick<KeyCatalog, 'find'>;
  readonly reader: Pick<LogReader, 'history' | 'origin'>;
  readonly refusedDecryptions: Pick<RefusedDecryptions, 'of'>;
  readonly cluster?: Cluster | undefined;
  readonly peerQueries?: PeerQueries | undefined;
}

export class LogEvidence {
  readonly #options: LogEvidenceOptions;

  constructor(options: LogEvidenceOptions) {
    this.#options = options;
    options.peerQueries?.answer(TOPIC, ({ name, version }, signal) => {
      const found = options.catalog.find(name, version);
      if (found === undefined) throw new Error(`it does not know ${name}@${version}`);
      return this.#own(found, signal);
    });
  }

  /** @throws errors from the audit log; see also `PeerQueries.query` */
  async of(version: KeyVersion, signal: AbortSignal): Promise<Evidence> {
    if (version.purpose !== 'encrypt') return { gaps: [], tooOld: [] };
    const tooOld = membersWithout(this.#options.cluster, 'destruction-holds');
    const atPeers = tooOld.length === 0 ? await this.#atPeers(version, signal) : [];
    const all = [...atPeers, await this.#own(version, signal)];
    const refusals = all.map(({ refused }) => refused);
    return {
      gaps: all.flatMap(({ gaps }) => gaps),
      refused: refusals.find((refused) => refused?.scheduledAt === version.stateSince),
      tooOld,
    };
  }

  async #atPeers({ name, version }: KeyVersion, signal: AbortSignal): Promise<Iterable<OwnEvidence>> {
    const { peerQueries } = this.#options;
    if (peerQueries === undefined) return [];
    const asking = { of: 'listed', limitMs: ANSWER_MS, signal } as const;
    return (await peerQueries.query(TOPIC, { name, version }, asking)).values();
  }

  async #own(version: KeyVersion, signal: AbortSignal): Promise<OwnEvidence> {
    const gaps = await this.ownGaps(version);
    return { gaps, refused: await this.#options.refusedDecryptions.of(version, signal) };
  }

  /** Asks no peer, and so is cheap enough for every poll. */
  async ownGaps(version: KeyVersion): Promise<CountGap[]> {
    const { reader } = this.#options;
    const earliest = earliestUse(version);
    const since = isMisdatedAfter(earliest, await reader.history.start()) ? '' : earliest;
    const { blocking } = verdictOf(await reader.history.gaps({ since }), 'absence');
    // Pruning hides no ciphertext, because it keeps the totals.
    const hiding = blocking.filter(({ cause }) => cause !== 'pruned');
    return hiding.map((gap) => describeGap(reader.origin, gap));
  }
}

/** True if a gap follows entries from `time` or later, but a slow clock gave it an earlier date. */
function isMisdatedAfter(time: string, { restoredAt = '', knownUntil = '', losses = [] }: LogStart): boolean {
  const gaps = [...losses, { since: knownUntil, until: restoredAt }];
  return gaps.some(({ since, until }) => until <= time && time <= since);
}

function describeGap(origin: string, { cause, interval, message }: Gap): CountGap {
  const id = `${origin} before ${interval?.until ?? cause}`;
  if (cause === 'restored') {
    return {
      id,
      reason: `broker ${origin} was restored, and encryptions from before the restore may be missing`,
    };
  }
  if (cause === 'lost') {
    return { id, reason: `the audit log ${origin} has lost entries from this version's lifetime` };
  }
  return { id, reason: `${origin}: ${message}` };
}
