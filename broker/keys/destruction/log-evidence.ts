/** Asks every broker what a count of ciphertexts cannot show: the gaps in its audit log, and reads, served or refused. */

import { z } from 'zod';
import { type Gap, verdictOf } from '../../audit/history/verdict.ts';
import type { LogStart } from '../../audit/query/queries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { REFUSED_DECRYPTION } from '../../state/tables/destruction-rows.ts';
import { stateStamp } from '../../state/tables/key-rows.ts';
import type { Peers } from '../cluster/shared-uses.ts';
import { READ_GAP, type ReadGap } from '../cluster/usage-format.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { earliestUse } from '../provenance.ts';
import { isSecret, LOGGED_READS, type ReadSources, searchReads } from './read-search.ts';
import { type ReadHistory, successorOf } from './recent-reads.ts';
import type { RefusedDecryptions } from './refused-decryptions.ts';

/** `id` is the same at every broker, so that approvers can sign it and the leader can recognise it. */
const COUNT_GAP = z.object({ id: z.string(), reason: z.string() });
export type CountGap = z.infer<typeof COUNT_GAP>;

const EVIDENCE = z.object({
  gaps: z.array(COUNT_GAP),
  refused: REFUSED_DECRYPTION.optional(),
  reads: LOGGED_READS.extend({ gaps: z.array(READ_GAP) }),
});
type OwnEvidence = z.infer<typeof EVIDENCE>;

export interface Evidence extends Omit<OwnEvidence, 'reads'> {
  readonly readHistory: ReadHistory;
}

const TOPIC = {
  name: 'evidence',
  words: 'the gaps in its audit log',
  query: z.object({ name: z.string(), version: z.number() }),
  answer: EVIDENCE,
};
/** Long enough for a peer to scan its entire audit log. */
const ANSWER_MS = 3_600_000;

interface LogEvidenceOptions extends ReadSources {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions'>;
  readonly reader: ReadSources['reader'] & Pick<LogReader, 'history'>;
  readonly refusedDecryptions: Pick<RefusedDecryptions, 'of'>;
  readonly peerQueries: Peers;
}

export class LogEvidence {
  readonly #options: LogEvidenceOptions;

  constructor(options: LogEvidenceOptions) {
    this.#options = options;
    options.peerQueries.answer(TOPIC, ({ name, version }, signal) => {
      const found = options.catalog.find(name, version);
      if (found === undefined) throw new Error(`it does not know ${name}@${version}`);
      return this.#own(found, signal);
    });
  }

  /** @throws errors from the audit log; see also `PeerQueries.query` */
  async of(version: KeyVersion, signal: AbortSignal): Promise<Evidence> {
    const { catalog, reader } = this.#options;
    const successor = successorOf(catalog, version);
    if (!isSecret(version)) return { gaps: [], readHistory: { successor, logs: [], gaps: [] } };
    const answers = new Map(await this.#atPeers(version, signal));
    answers.set(reader.origin, await this.#own(version, signal));
    const all = [...answers.values()];
    const refusals = all.map(({ refused }) => refused);
    return {
      gaps: all.flatMap(({ gaps }) => gaps),
      refused: refusals.find((refused) => refused?.scheduledAt === stateStamp(version)),
      readHistory: {
        successor,
        logs: all.map(({ reads }) => reads),
        gaps: all.flatMap(({ reads }) => reads.gaps),
      },
    };
  }

  #atPeers({ name, version }: KeyVersion, signal: AbortSignal): Promise<ReadonlyMap<string, OwnEvidence>> {
    const asking = { of: 'listed', limitMs: ANSWER_MS, signal } as const;
    return this.#options.peerQueries.query(TOPIC, { name, version }, asking);
  }

  async #own(version: KeyVersion, signal: AbortSignal): Promise<OwnEvidence> {
    const { catalog, refusedDecryptions } = this.#options;
    const logged = await searchReads(this.#options, version, successorOf(catalog, version), signal);
    // Look for gaps after the search, because retention may prune meanwhile.
    const reads = { ...logged, gaps: await this.#ownReadGaps(version) };
    const gaps = await this.ownGaps(version);
    return { gaps, reads, refused: await refusedDecryptions.of(version, signal) };
  }

  async #ownReadGaps(version: KeyVersion): Promise<ReadGap[]> {
    const { origin, history } = this.#options.reader;
    const start = await history.start();
    return (await this.#lifetimeGaps(version)).map((gap) => describeReadGap(origin, gap, start));
  }

  /** Asks no peer, and so is cheap enough for every poll. */
  async ownGaps(version: KeyVersion): Promise<CountGap[]> {
    // Pruning hides no ciphertext, because it keeps the totals.
    const hiding = (await this.#lifetimeGaps(version)).filter(({ cause }) => cause !== 'pruned');
    return hiding.map((gap) => describeGap(this.#options.reader.origin, gap));
  }

  async #lifetimeGaps(version: KeyVersion): Promise<readonly Gap[]> {
    const { reader } = this.#options;
    const earliest = earliestUse(version);
    const since = isMisdatedAfter(earliest, await reader.history.start()) ? '' : earliest;
    return verdictOf(await reader.history.gaps({ since }), 'absence').blocking;
  }
}

function describeReadGap(origin: string, gap: Gap, { restoredAt = '', knownUntil = '' }: LogStart): ReadGap {
  const until = gap.interval?.until;
  if (gap.cause === 'pruned') {
    const reason = `the audit log ${origin} is pruned up to ${until ?? 'now'}`;
    // The ID has no date, because each round of pruning would void its approval.
    return { id: `${origin} pruned`, reason, until, isPruned: true };
  }
  const { id, reason } = describeGap(origin, gap);
  if (gap.cause !== 'restored') return { id, reason, until };
  return {
    id,
    reason: `broker ${origin} was restored, and lacks the reads from before the restore`,
    // A slow clock may have dated the restore.
    until: knownUntil > restoredAt ? knownUntil : restoredAt,
  };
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
      reason: `broker ${origin} was restored, and uses from before the restore may be missing`,
    };
  }
  if (cause === 'lost') {
    return { id, reason: `the audit log ${origin} has lost entries from this version's lifetime` };
  }
  return { id, reason: `${origin}: ${message}` };
}
