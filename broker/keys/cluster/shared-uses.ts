/**
 * Aggregates key usage across a cluster by querying peers, since each has its own audit log and connections. The totals
 * of a former member's final log stand in for its answers.
 */

import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import type { VersionUse, VersionUses } from '../../audit/entry/version-use.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Blocker } from '../blockers/blocker.ts';
import { type CountedLog, outstandingAcross } from '../consumers/digest-matching.ts';
import { DIGEST_PAGE, type DigestPage, DigestPages, PAGE_QUERY } from '../consumers/digest-pages.ts';
import { type ExposureSubject, exposedDataKeysOf } from '../consumers/exposed-data-keys.ts';
import type { KeyConsumers } from '../consumers/key-consumers.ts';
import {
  combineOutstanding,
  type LoggedUses,
  type Outstanding,
  outstandingOf,
  partOfOutstanding,
  type UncountedMember,
} from '../consumers/outstanding-ciphertexts.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { earliestUse } from '../provenance.ts';
import { type FormerUses, finalLogBlocker, formerReadGaps, uncountedMembers } from './former-uses.ts';
import type { PeerQueries } from './peer-queries.ts';
import {
  type FinalTotals,
  MAX_WORKLOADS,
  OUTSTANDING_PART,
  parseFinalTotals,
  type ReadGap,
  summed,
  USE_SUMS,
} from './usage-format.ts';

const UNAWARE = {
  name: 'unaware',
  words: 'which of its workloads know the next version',
  query: z.object({ key: z.string(), version: z.number(), since: z.number() }),
  answer: z.object({ workloads: z.array(z.string()), hasOthers: z.boolean() }),
};
const SIGNERS = {
  name: 'signers',
  words: 'which of its workloads sign with the previous version',
  query: UNAWARE.query,
  answer: z.array(z.string()),
};
const USES = {
  name: 'uses',
  words: 'its uses of the key',
  query: z.object({ key: z.string(), versions: z.array(z.number()) }),
  answer: USE_SUMS,
};
const OUTSTANDING = {
  name: 'outstanding',
  words: 'its outstanding ciphertexts for the version',
  // `exposure` asks for `exposed` too. Without `readsShared`, release 0.9.0 would also list shared keys as a row.
  query: z.object({
    name: z.string(),
    version: z.number(),
    exposure: z.object({ isRsa: z.boolean() }).optional(),
    readsShared: z.boolean().optional(),
  }),
  answer: OUTSTANDING_PART.extend({ exposed: z.number().optional(), logSize: z.number() }),
};
const EXPOSED = { ...OUTSTANDING, answer: z.object({ exposed: z.number() }) };
const DIGESTS = {
  name: 'digests',
  words: OUTSTANDING.words,
  query: PAGE_QUERY.extend({ origin: z.string() }),
  // Null from the brokers with another origin.
  answer: DIGEST_PAGE.nullable(),
};

const ANSWER_MS = 8000;
/** Long enough for a peer to scan its entire audit log. */
const COUNT_MS = 3_600_000;

export type Peers = Pick<PeerQueries, 'answer' | 'query'>;
type OwnLog = LoggedUses & VersionUses & { readonly origin: string; readonly size: number };

/** For a standalone broker, which may still have former members. */
export const NO_PEERS: Peers = { answer: () => undefined, query: async () => new Map<string, never>() };

export class SharedUses {
  readonly #peerQueries: Peers;
  readonly #reader: OwnLog;
  readonly #pages: DigestPages;
  readonly #former: FormerUses;

  constructor(
    peerQueries: Peers,
    consumers: Pick<KeyConsumers, 'unawareOf' | 'signersOf'>,
    reader: OwnLog,
    former: FormerUses,
  ) {
    this.#former = former;
    this.#peerQueries = peerQueries;
    this.#reader = reader;
    this.#pages = new DigestPages(reader);
    peerQueries.answer(UNAWARE, ({ key, version, since }) => {
      const { workloads, hasOthers } = consumers.unawareOf(key, version, since);
      return { workloads: workloads.slice(0, MAX_WORKLOADS), hasOthers };
    });
    peerQueries.answer(SIGNERS, ({ key, version, since }) =>
      consumers.signersOf(key, version, since).slice(0, MAX_WORKLOADS),
    );
    peerQueries.answer(USES, async ({ key, versions }) =>
      summed((await reader.versionUses(key)).filter(({ version }) => versions.includes(version))),
    );
    peerQueries.answer(OUTSTANDING, async ({ exposure, ...query }, signal) => {
      const version = { name: query.name, version: query.version };
      const logSize = reader.size;
      const part = await partOfOutstanding(reader, version, signal, MAX_WORKLOADS);
      return {
        ...part,
        ...(exposure && { exposed: await exposedDataKeysOf(reader, { ...version, ...exposure }, signal) }),
        logSize,
      };
    });
    peerQueries.answer(DIGESTS, (query, signal) =>
      query.origin === reader.origin ? this.#pages.page(query, signal) : null,
    );
  }

  /** Queries live peers only. A stopped broker has no connections, and its consumers are in the replicated state. */
  async unawareOf(key: string, version: number, since: number) {
    const asking = { of: 'live', limitMs: ANSWER_MS } as const;
    return [...(await this.#peerQueries.query(UNAWARE, { key, version, since }, asking)).values()];
  }

  async signersOf(key: string, version: number, since: number): Promise<readonly string[]> {
    const asking = { of: 'listed', limitMs: ANSWER_MS } as const;
    return [...(await this.#peerQueries.query(SIGNERS, { key, version, since }, asking)).values()].flat();
  }

  /** Returns the former members that may have used the version, and whose uses no count includes. */
  async uncounted(
    version: Pick<KeyVersion, 'createdAt' | 'provenance'>,
  ): Promise<readonly UncountedMember[]> {
    return uncountedMembers(await this.#former.list(), earliestUse(version));
  }

  /** Returns the periods in which former members may have served reads of the version. */
  readGaps(version: KeyVersion): Promise<ReadGap[]> {
    return formerReadGaps(this.#former, version);
  }

  /** Returns why a step that relies on all of the version's uses must wait for a former member's log, if it must. */
  async awaitedLog(version: Pick<KeyVersion, 'createdAt'>): Promise<Blocker | undefined> {
    const uncounted = uncountedMembers(await this.#former.list(), version.createdAt);
    const awaited = uncounted.find(({ isAwaited }) => isAwaited);
    return awaited && finalLogBlocker(awaited.origin);
  }

  /**
   * Pass `live` only if an undercount is harmless. Otherwise check `awaitedLog` too.
   * @throws see `PeerQueries.query`
   */
  async usesAtPeers(versions: readonly KeyVersion[], of: 'listed' | 'live'): Promise<readonly VersionUse[]> {
    const key = versions[0]?.name;
    if (key === undefined) return [];
    const query = { key, versions: versions.map(({ version }) => version) };
    const answers = await this.#peerQueries.query(USES, query, { of, limitMs: ANSWER_MS });
    const former = versions.flatMap((version) => this.#finalTotals(version)).map(({ uses }) => uses);
    // A generation is a position in the peer's log, so it has no meaning here.
    return [...answers.values(), ...former].flat().map((sum) => ({ ...sum, key, generation: -1, token: '' }));
  }

  /** Counts in every broker's audit log, including this one's. @throws see `PeerQueries.query` and `outstandingOf` */
  async outstanding(subject: KeyVersion, signal: AbortSignal): Promise<Outstanding> {
    const { name, version, purpose } = subject;
    if (purpose !== 'encrypt') return combineOutstanding([]);
    const asking = { of: 'listed', limitMs: COUNT_MS, signal } as const;
    const others = await this.#peerQueries.query(OUTSTANDING, { name, version, readsShared: true }, asking);
    // Ask after the query, which skips a member that is removed meanwhile.
    const uncounted = await this.uncounted(subject);
    const former = this.#finalTotals(subject).map(({ outstanding }) => ({ part: outstanding }));
    // The count of a single log is more exact, because it can also subtract from pruned entries.
    const isOnlyLog = this.#peerQueries === NO_PEERS && former.length + uncounted.length === 0;
    if (isOnlyLog) return await outstandingOf(this.#reader, subject, signal);
    const query = { countId: randomUUID(), name, version, logSize: this.#reader.size };
    const own: CountedLog = {
      part: await partOfOutstanding(this.#reader, { name, version }, signal),
      readPage: (from) => this.#pages.page({ ...query, from }, signal),
    };
    const peers = [...others].map(
      ([origin, { logSize, ...part }]): CountedLog => ({
        part,
        readPage: (from) => this.#pageAtPeer({ ...query, origin, logSize, from }, signal),
      }),
    );
    const counted = await outstandingAcross([own, ...peers, ...former]);
    return uncounted.length === 0 ? counted : { ...counted, uncounted };
  }

  /** Sums `exposedDataKeysOf` over the peers and the final logs. @throws see `PeerQueries.query` */
  async exposedAtPeers({ name, version, isRsa }: ExposureSubject, signal: AbortSignal): Promise<number> {
    const asking = { of: 'listed', limitMs: COUNT_MS, signal } as const;
    const answers = await this.#peerQueries.query(EXPOSED, { name, version, exposure: { isRsa } }, asking);
    const parts = [...answers.values(), ...this.#finalTotals({ name, version })];
    return parts.reduce((sum, { exposed }) => sum + exposed, 0);
  }

  async #pageAtPeer(query: z.infer<typeof DIGESTS.query>, signal: AbortSignal): Promise<DigestPage> {
    const { origin } = query;
    const asking = { of: 'listed', only: [origin], limitMs: COUNT_MS, signal } as const;
    const page = (await this.#peerQueries.query(DIGESTS, query, asking)).get(origin);
    if (!page) {
      throw new Failure('CONFLICT', `broker ${origin} left the cluster during the count: try again`, {
        because: 'changed-concurrently',
      });
    }
    return page;
  }

  #finalTotals({ name, version }: Pick<KeyVersion, 'name' | 'version'>): FinalTotals[] {
    return this.#former.totals(name, version).map(parseFinalTotals);
  }
}
