// Implements the read side of the log: entry lookups, queries, receipts, proofs and published files.

import { AuditError } from '../entry/entry.ts';
import type { VersionUse, VersionUses } from '../entry/version-use.ts';
import { OwnHistory } from '../history/own-history.ts';
import { joinSums, type PrunedSums, sumsOf } from '../publish/pruned-sums.ts';
import type { PublishSchedule } from '../publish/publish-schedule.ts';
import type { Publisher, SignedCheckpoint } from '../publish/publisher.ts';
import type { Block } from '../query/index/block.ts';
import { Search, type SearchOptions } from '../query/index/search.ts';
import type { LoggedEntry, LogQueries } from '../query/queries.ts';
import { TlogError } from '../tlog/hash.ts';
import { KEY_LIST_OPERATION, keyListIn } from '../tlog/key-list.ts';
import { consistencyProof, inclusionProof, treeRoot } from '../tlog/proof.ts';
import { MissingError, PrunedError } from '../tlog/published.ts';
import { nodesFromTiles, type ReadNode, TILE_WIDTH } from '../tlog/tile.ts';
import { formatTlogProof } from '../tlog/tlog-proof.ts';
import { WITNESSED } from '../tlog/witness/cosignature.ts';
import { durableEntries, type EntryFilter, type EntryPage, readEntriesFrom } from './durable-entries.ts';
import type { LogIndex } from './log-index.ts';

// About 250,000 entries, which take a second or two. Each event loop turn processes at most one bundle.
const MAX_BUNDLES_PER_PAGE = 1000;

interface Cosigning {
  /** The latest checkpoint that a quorum of witnesses has cosigned. */
  readonly witnessed: SignedCheckpoint | undefined;
  /** Waits for cosignatures on `size` entries, which must already be signed. Returns undefined on timeout. */
  covering(size: number): Promise<SignedCheckpoint | undefined>;
}

/** Read methods reject with AUDIT_INCONSISTENT if a required file is missing. */
export class LogReader implements VersionUses {
  readonly history: OwnHistory = new OwnHistory(this);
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

  get origin(): string {
    return this.#publisher.origin;
  }

  get prunedBefore(): number {
    return this.#publisher.prunedBefore;
  }

  /** Number of durable entries. */
  get size(): number {
    return this.#publisher.durableSize;
  }

  /** Number of published entries. */
  get treeSize(): number {
    return this.#publisher.treeSize;
  }

  /** With `fresh`, covers all entries that were durable at the call. Undefined if none was ever signed. */
  async getCheckpoint({ fresh = false } = {}): Promise<SignedCheckpoint | undefined> {
    if (fresh && this.size > 0) return await this.#schedule.checkpointCovering(this.size);
    return this.#publisher.checkpoint;
  }

  setCosigning(cosigning: Cosigning | undefined): void {
    this.#cosigning = cosigning;
  }

  /**
   * Covers at least `size` entries. Lacks cosignatures if witnesses do not respond in time; the verifier's policy
   * decides.
   * @throws AuditError if the checkpoint cannot be signed
   */
  async witnessedCheckpoint(size: number = this.size): Promise<SignedCheckpoint> {
    await this.#schedule.checkpointCovering(size);
    // Fetch the checkpoint again after waiting, because its key may have been retired in the meantime.
    return (await this.#cosigning?.covering(size)) ?? (await this.#schedule.checkpointCovering(size));
  }

  /** The key lists from the last `loadKeyLists`, oldest first. Receipts include them. */
  get keyLists(): readonly string[] {
    return this.#keyLists;
  }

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

  /** Returns the entry's exact bytes, or undefined if it does not exist yet. */
  async getEntry(leafIndex: number): Promise<Uint8Array | undefined> {
    if (!this.#has(leafIndex)) return undefined;
    const inMemory =
      this.#publisher.unpublishedEntries(leafIndex, leafIndex + 1)[0] ??
      this.#publisher.pruned.current?.entries.get(leafIndex);
    if (inMemory !== undefined) return inMemory;
    const bundle = await mapMissingError(this.#publisher.readEntries(Math.floor(leafIndex / TILE_WIDTH)));
    return bundle[leafIndex % TILE_WIDTH];
  }

  /** Returns a c2sp.org/tlog-proof@v1, or undefined if the entry does not exist yet. */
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
   * Returns an inclusion proof for `leafIndex`, or a consistency proof from `fromSize`.
   * @param treeSize 0 selects the latest checkpoint, or the latest published tree if there is no checkpoint
   * @throws TlogError if there is no such tree or leaf
   */
  async getProof(
    of: { readonly leafIndex: number } | { readonly fromSize: number },
    treeSize = 0,
  ): Promise<{ hashes: Uint8Array[]; treeSize: number }> {
    const size =
      treeSize === 0 ? (this.#publisher.checkpoint?.treeSize ?? this.#publisher.treeSize) : treeSize;
    if (size > this.#publisher.treeSize) throw new TlogError('the log has no published tree of that size');
    if ('leafIndex' in of) return { hashes: await this.#prove(of.leafIndex, size), treeSize: size };
    return {
      hashes: await mapMissingError(consistencyProof(of.fromSize, size, this.nodes())),
      treeSize: size,
    };
  }

  /** Reads a tile, an entry bundle, `checkpoint`, `witnessed` or `treehead` by path. */
  async readPublished(path: string): Promise<Uint8Array | undefined> {
    const witnessed = this.#cosigning?.witnessed;
    if (path === WITNESSED) return witnessed && Buffer.from(witnessed.note);
    return await mapMissingError(this.#publisher.readPublished(path));
  }

  queries(options: SearchOptions = {}): LogQueries {
    const search = this.#search(options);
    return {
      page: (filter, request) => mapMissingError(search.page(filter, request)),
      count: (filter, by, range) => mapMissingError(search.count(filter, by, range)),
    };
  }

  /** Returns an index block with every entry of it that is durable now. */
  indexBlock(number: number): Promise<Block> {
    this.#index.indexPending();
    return mapMissingError(this.#index.search.block(durableEntries(this.#publisher), number));
  }

  rebuildIndex(from: number, isOver: () => boolean): Promise<number | undefined> {
    return mapMissingError(this.#index.search.rebuild(durableEntries(this.#publisher), from, isOver));
  }

  purgePruned(): Promise<void> {
    return mapMissingError(this.#index.search.purgePruned(durableEntries(this.#publisher)));
  }

  /** Returns the matching durable entries, newest first. */
  async query(filter: EntryFilter, signal?: AbortSignal): Promise<LoggedEntry[]> {
    return [...(await this.queryPage(filter, signal, Number.POSITIVE_INFINITY)).entries];
  }

  /** Like `query`, but stops after `maxBundles` entry bundles and returns where to continue. */
  async queryPage(
    { limit, from, before, isVisible, ...filter }: EntryFilter,
    signal: AbortSignal | undefined,
    maxBundles: number = MAX_BUNDLES_PER_PAGE,
  ): Promise<EntryPage> {
    const request = { limit, from, before, isVisible, maxBundles, maxBytes: Number.POSITIVE_INFINITY };
    const { entries, rest } = await mapMissingError(this.#search({ signal }).page(filter, request));
    return { entries, continueBefore: rest?.before };
  }

  #search(options: SearchOptions): Search {
    return new Search(this.#index.search, durableEntries(this.#publisher), options);
  }

  /**
   * Yields durable entries from `fromLeaf`, oldest first. Pruned entries come from the archive.
   * @param onGap if given, a bundle missing from the archive is not an error, and only its permanently retained entries
   * are yielded. `end` is the leaf index after the gap.
   * @throws if a bundle cannot be read
   */
  read(fromLeaf: number, onGap?: (end: number) => void): AsyncIterable<LoggedEntry> {
    return readEntriesFrom(this.#publisher, fromLeaf, onGap);
  }

  /** Returns the base64 root hash of the first `size` durable entries. */
  async rootAt(size: number): Promise<string> {
    if (size >= this.#publisher.treeSize) return this.unpublishedRoot(size);
    return (await mapMissingError(treeRoot(size, this.nodes()))).toBase64();
  }

  /** Synchronous `rootAt`, for a `size` no smaller than the published tree. */
  unpublishedRoot(size: number): string {
    return this.#publisher.pendingRootAt(size).toBase64();
  }

  /** Sets the totals of the logs that a restore replaced. They count like those of pruned entries. */
  inherit(sums: PrunedSums): void {
    this.#inherited = sums;
  }

  prunedCiphertexts(key: string, version: number): PrunedSums['ciphertexts'][string] | undefined {
    return joinSums(this.#inherited, sumsOf(this.#publisher.pruned.current)).ciphertexts[`${key}@${version}`];
  }

  /** Returns as many durable entries as one read provides, unparsed for the exporters. */
  async entryBytesFrom(leafIndex: number): Promise<readonly Uint8Array[]> {
    if (leafIndex >= this.#publisher.treeSize) return this.#publisher.unpublishedEntries(leafIndex);
    const bundle = await mapMissingError(this.#publisher.readEntries(Math.floor(leafIndex / TILE_WIDTH)));
    return bundle.slice(leafIndex % TILE_WIDTH);
  }

  async versionUses(key: string): Promise<readonly VersionUse[]> {
    return [...this.#inherited.uses.filter((use) => use.key === key), ...this.#index.versionUses(key)];
  }

  /** Returns the keys for which `versionUses` lists one of the operations. */
  keysUsedFor(operations: readonly string[]): string[] {
    const inherited = this.#inherited.uses.filter(({ operation }) => operations.includes(operation));
    return [...new Set([...inherited.map(({ key }) => key), ...this.#index.keysUsedFor(operations)])];
  }

  #has(leafIndex: number): boolean {
    return Number.isSafeInteger(leafIndex) && leafIndex >= 0 && leafIndex < this.size;
  }

  async #prove(leafIndex: number, treeSize: number): Promise<Uint8Array[]> {
    return await mapMissingError(inclusionProof(leafIndex, treeSize, this.nodes()));
  }

  /** Returns a node reader for the published tree. It caches tiles, so reuse it for a series of proofs. */
  nodes(): ReadNode {
    return nodesFromTiles((level, index) => mapMissingError(this.#publisher.readTile(level, index)));
  }
}

async function mapMissingError<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (cause) {
    throw cause instanceof MissingError ? missingDataError(cause) : cause;
  }
}

/** Reports a missing file as missing rather than as tampering, since a bad copy or a disk fault can cause it. */
export function missingDataError(cause: MissingError): AuditError {
  if (cause instanceof PrunedError)
    return new AuditError(
      'CONFLICT',
      `${cause.message}, and the broker's archive does not have the required entries`,
      cause,
    );
  return new AuditError(
    'AUDIT_INCONSISTENT',
    `the audit log is incomplete: ${cause.message}: restore it from a copy`,
    cause,
  );
}
