// The log's reading side: entries by place or by question, and the receipts, proofs and files that prove them.

import { AuditError } from '../entry/entry.ts';
import type { VersionUse, VersionUses } from '../entry/version-use.ts';
import { joinSums, type PrunedSums, sumsOf } from '../publish/pruned-sums.ts';
import type { PublishSchedule } from '../publish/publish-schedule.ts';
import type { Publisher, SignedCheckpoint } from '../publish/publisher.ts';
import { Search, type SearchOptions } from '../query/index/search.ts';
import type { LoggedEntry, Questions } from '../query/questions.ts';
import { encodeBase64, TlogError } from '../tlog/hash.ts';
import { KEY_LIST_OPERATION, keyListIn } from '../tlog/key-list.ts';
import { consistencyProof, inclusionProof, treeRoot } from '../tlog/proof.ts';
import { MissingError, PrunedError } from '../tlog/published.ts';
import { nodesFromTiles, type ReadNode, TILE_WIDTH } from '../tlog/tile.ts';
import { formatTlogProof } from '../tlog/tlog-proof.ts';
import { WITNESSED } from '../tlog/witness/cosignature.ts';
import { durableEntries, type EntryFilter, type EntryPage, readEntriesFrom } from './durable-entries.ts';
import type { LogIndex } from './log-index.ts';

// A quarter of a million entries: a second or two, of which no turn of the event loop has more than one bundle.
const MAX_BUNDLES_PER_PAGE = 1000;

/** Where checkpoints get their cosignatures. */
interface Cosigning {
  /** The newest checkpoint that a quorum of witnesses has cosigned. */
  readonly witnessed: SignedCheckpoint | undefined;
  /** Such a checkpoint of at least `size` entries, which are signed already; undefined when there is none in time. */
  covering(size: number): Promise<SignedCheckpoint | undefined>;
}

/** All that read reject with AUDIT_INCONSISTENT when a file that they need was taken away. */
export class LogReader implements VersionUses {
  readonly #publisher: Publisher;
  readonly #index: LogIndex;
  readonly #schedule: Pick<PublishSchedule, 'checkpointCovering'>;
  #keyLists: readonly string[] = [];
  #cosigning: Cosigning | undefined;
  #inherited: PrunedSums = sumsOf(undefined);

  constructor(publisher: Publisher, index: LogIndex, schedule: Pick<PublishSchedule, 'checkpointCovering'>) {
    this.#publisher = publisher;
    this.#index = index;
    this.#schedule = schedule;
  }

  /** First line of checkpoints. */
  get origin(): string {
    return this.#publisher.origin;
  }

  /** Entries before this leaf index were taken out of the log by retention; 0: none. */
  get prunedBefore(): number {
    return this.#publisher.prunedBefore;
  }

  /** Durable entries. */
  get size(): number {
    return this.#publisher.durableSize;
  }

  /**
   * The newest checkpoint; `fresh`: one that covers everything durable at the time of the call. Undefined when none was
   * ever signed.
   */
  async getCheckpoint({ fresh = false } = {}): Promise<SignedCheckpoint | undefined> {
    if (fresh && this.size > 0) return await this.#schedule.checkpointCovering(this.size);
    return this.#publisher.checkpoint;
  }

  setCosigning(cosigning: Cosigning | undefined): void {
    this.#cosigning = cosigning;
  }

  /**
   * A checkpoint of at least `size` durable entries, with the cosignatures of a quorum if the log has witnesses and they
   * answer in time. Otherwise it has the log's signature alone: the verifier's policy says whether that is enough.
   *
   * @throws AuditError when it cannot be signed
   */
  async witnessedCheckpoint(size: number = this.size): Promise<SignedCheckpoint> {
    await this.#schedule.checkpointCovering(size);
    // Asked for again after the wait, during which the key that signed may have been retired.
    return (await this.#cosigning?.covering(size)) ?? (await this.#schedule.checkpointCovering(size));
  }

  /** The log's key lists, oldest first, as `loadKeyLists` found them. Receipts carry them. */
  get keyLists(): readonly string[] {
    return this.#keyLists;
  }

  /** Reads them from the entries. */
  async loadKeyLists(): Promise<readonly string[]> {
    const lists: string[] = [];
    let before: number | undefined;
    do {
      const filter = { kind: 'log', operation: KEY_LIST_OPERATION, before };
      const page = await this.queryPage(filter, undefined);
      lists.push(...page.entries.flatMap(({ bytes }) => keyListIn(bytes) ?? []));
      before = page.continueBefore;
    } while (before !== undefined);
    this.#keyLists = lists.reverse();
    return this.#keyLists;
  }

  /** The entry's exact bytes; undefined when there is no such entry (yet). */
  async getEntry(leafIndex: number): Promise<Uint8Array | undefined> {
    if (!this.#has(leafIndex)) return undefined;
    const inMemory =
      this.#publisher.unpublishedEntries(leafIndex, leafIndex + 1)[0] ??
      this.#publisher.pruned.current?.entries.get(leafIndex);
    if (inMemory !== undefined) return inMemory;
    const bundle = await reading(this.#publisher.readEntries(Math.floor(leafIndex / TILE_WIDTH)));
    return bundle[leafIndex % TILE_WIDTH];
  }

  /** c2sp.org/tlog-proof@v1 for the entry, against a signed checkpoint; undefined when there is no such entry (yet). */
  async getReceipt(leafIndex: number): Promise<string | undefined> {
    if (!this.#has(leafIndex)) return undefined;
    const { note, treeSize } = await this.witnessedCheckpoint(leafIndex + 1);
    const extra = this.#keyLists.length === 0 ? undefined : Buffer.from(this.#keyLists.join(''));
    return formatTlogProof({
      extra,
      leafIndex,
      hashes: await this.#prove(leafIndex, treeSize),
      checkpoint: note,
    });
  }

  /**
   * Inclusion of a leaf, or consistency with an earlier size, in the tree of `treeSize` (0: the newest checkpoint's, or
   * without one the newest published tree's). @throws TlogError when there is no such tree or leaf
   */
  async getProof(
    of: { readonly leafIndex: number } | { readonly fromSize: number },
    treeSize = 0,
  ): Promise<{ hashes: Uint8Array[]; treeSize: number }> {
    const size =
      treeSize === 0 ? (this.#publisher.checkpoint?.treeSize ?? this.#publisher.treeSize) : treeSize;
    if (size > this.#publisher.treeSize) throw new TlogError('the log has no published tree of that size');
    if ('leafIndex' in of) return { hashes: await this.#prove(of.leafIndex, size), treeSize: size };
    return { hashes: await reading(consistencyProof(of.fromSize, size, this.nodes())), treeSize: size };
  }

  /** A tile, an entry bundle, `checkpoint`, `witnessed` or `treehead` by its path; undefined when there is no such file. */
  async readPublished(path: string): Promise<Uint8Array | undefined> {
    const witnessed = this.#cosigning?.witnessed;
    if (path === WITNESSED) return witnessed && Buffer.from(witnessed.note);
    return await reading(this.#publisher.readPublished(path));
  }

  /** Pages and counts of durable entries. */
  questions(options: SearchOptions = {}): Questions {
    const search = this.#search(options);
    return {
      page: (filter, request) => reading(search.page(filter, request)),
      count: (filter, by, range) => reading(search.count(filter, by, range)),
    };
  }

  /** See `SearchIndex.rebuild`. */
  rebuildIndex(from: number, isOver: () => boolean): Promise<number | undefined> {
    return reading(this.#index.search.rebuild(durableEntries(this.#publisher), from, isOver));
  }

  /** See `SearchIndex.forgetPruned`. */
  forgetPruned(): Promise<void> {
    return reading(this.#index.search.forgetPruned(durableEntries(this.#publisher)));
  }

  /** Durable entries, newest first. */
  async query(filter: EntryFilter, signal?: AbortSignal): Promise<LoggedEntry[]> {
    return [...(await this.queryPage(filter, signal, Number.POSITIVE_INFINITY)).entries];
  }

  /** Likewise, but after so many entry bundles it ends, and says where to go on. */
  async queryPage(
    { limit, before, isVisible, ...filter }: EntryFilter,
    signal: AbortSignal | undefined,
    maxBundles: number = MAX_BUNDLES_PER_PAGE,
  ): Promise<EntryPage> {
    const request = { limit, before, isVisible, maxBundles, maxBytes: Number.POSITIVE_INFINITY };
    const { entries, rest } = await reading(this.#search({ signal }).page(filter, request));
    return { entries, continueBefore: rest?.before };
  }

  #search(options: SearchOptions): Search {
    return new Search(this.#index.search, durableEntries(this.#publisher), options);
  }

  /**
   * Durable entries from a leaf index on, oldest first; pruned ones from the archive.
   * @param onGap for who can do without those that the archive lacks: of them only what the log keeps for good is read.
   * `end` is the leaf index after them.
   * @throws when a bundle cannot be read
   */
  read(fromLeaf: number, onGap?: (end: number) => void): AsyncIterable<LoggedEntry> {
    return readEntriesFrom(this.#publisher, fromLeaf, onGap);
  }

  /** Root hash, base64, of the first `size` durable entries. */
  async rootAt(size: number): Promise<string> {
    if (size >= this.#publisher.treeSize) return this.unpublishedRoot(size);
    return encodeBase64(await reading(treeRoot(size, this.nodes())));
  }

  /** Likewise, without a turn of the event loop, for a size that is at least the published one. */
  unpublishedRoot(size: number): string {
    return encodeBase64(this.#publisher.rootAhead(size));
  }

  /** Totals of the logs that this one follows after a restore: they count like those of pruned entries. */
  inherit(sums: PrunedSums): void {
    this.#inherited = sums;
  }

  /** Of the ciphertexts of a key's version, those whose entries are pruned; undefined: none. */
  prunedCiphertexts(key: string, version: number): PrunedSums['ciphertexts'][string] | undefined {
    return joinSums(this.#inherited, sumsOf(this.#publisher.pruned.current)).ciphertexts[`${key}@${version}`];
  }

  /** The exact bytes of durable entries from this one on, as many as one read gives: for copying, which need not parse them. */
  async entryBytesFrom(leafIndex: number): Promise<readonly Uint8Array[]> {
    if (leafIndex >= this.#publisher.treeSize) return this.#publisher.unpublishedEntries(leafIndex);
    const bundle = await reading(this.#publisher.readEntries(Math.floor(leafIndex / TILE_WIDTH)));
    return bundle.slice(leafIndex % TILE_WIDTH);
  }

  async versionUses(key: string): Promise<readonly VersionUse[]> {
    return [...this.#inherited.uses.filter((use) => use.key === key), ...this.#index.versionUses(key)];
  }

  #has(leafIndex: number): boolean {
    return Number.isSafeInteger(leafIndex) && leafIndex >= 0 && leafIndex < this.size;
  }

  async #prove(leafIndex: number, treeSize: number): Promise<Uint8Array[]> {
    return await reading(inclusionProof(leafIndex, treeSize, this.nodes()));
  }

  /** The published tree, for a series of proofs. It keeps the tiles that it reads. */
  nodes(): ReadNode {
    return nodesFromTiles((level, index) => reading(this.#publisher.readTile(level, index)));
  }
}

async function reading<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (cause) {
    throw cause instanceof MissingError ? missingFrom(cause) : cause;
  }
}

/** Absence, which may be a copy's or a disk's fault, is not called a change. */
export function missingFrom(cause: MissingError): AuditError {
  if (cause instanceof PrunedError)
    return new AuditError(
      'CONFLICT',
      `${cause.message}, and the broker's archive does not have what is needed of them`,
      cause,
    );
  return new AuditError(
    'AUDIT_INCONSISTENT',
    `the audit log lacks something: ${cause.message}: bring it back from a copy`,
    cause,
  );
}
