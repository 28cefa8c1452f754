/** Holds a monitor's resumable state, computed from a log's entries. It does not grow with their number. */

import type { Findings } from '../findings.ts';
import { decodeBase64, leafHash } from '../hash.ts';
import { Chains, type ChainsState, readFields } from '../heads/chains.ts';
import { snapshotPath } from '../heads/snapshot.ts';
import { KEY_LIST_OPERATION, keyListIn } from '../key-list.ts';
import { type Pruned, readPruned, verifyPruneEntry } from '../pruned.ts';
import { MissingError, type PublishedLog, requireTile } from '../published.ts';
import { splitBundle, splitTile, TILE_WIDTH, tileWidth } from '../tile.ts';
import { TreeEdge } from '../tree-edge.ts';
import { EntryTimes } from './entry-times.ts';

/** Times are in the entry format. */
interface Facts {
  keyLists: readonly string[];
  /** Entries that were pruned before the monitor could read them. */
  unread: number;
  /** `EntryTimes.latest`. */
  newestTime: string;
  /** Leaf index of the last `log.open`. */
  openedAt: number;
  isClosed: boolean;
  firstUse?: string;
  lastUse?: string;
}

/** JSON-serializable. */
export interface RecomputedState {
  readonly size: number;
  /** The partial tiles, base64. */
  readonly edge: readonly { readonly level: number; readonly bytes: string }[];
  readonly chains: ChainsState;
  readonly facts: Facts;
}

const PREFETCH_FILES = 8;
const dropTile = (): void => undefined;

export class RecomputedLog {
  readonly edge: TreeEdge;
  readonly chains: Chains;
  readonly facts: Facts;
  /** Covers only the entries that this instance has read. */
  readonly times: EntryTimes;

  constructor(
    edge: TreeEdge = new TreeEdge(),
    chains: Chains = new Chains(),
    facts: Facts = { keyLists: [], unread: 0, newestTime: '', openedAt: 0, isClosed: false },
  ) {
    this.edge = edge;
    this.chains = chains;
    this.facts = facts;
    this.times = new EntryTimes(facts.newestTime);
  }

  static from({ size, edge, chains, facts }: RecomputedState): RecomputedLog {
    const tiles: Uint8Array[] = [];
    for (const { level, bytes } of edge) tiles[level] = decodeBase64(bytes);
    return new RecomputedLog(TreeEdge.from(size, tiles), Chains.from(chains), facts);
  }

  get state(): RecomputedState {
    const edge = this.edge.partialTiles().map(({ level, bytes }) => ({ level, bytes: bytes.toBase64() }));
    return { size: this.edge.size, edge, chains: this.chains.state, facts: this.facts };
  }

  /**
   * Returns a copy. Trust it and the findings only if its root matches a signed checkpoint.
   * @throws MissingError, TlogError
   */
  async extendedTo(size: number, log: PublishedLog, findings: Findings): Promise<RecomputedLog> {
    const next = new RecomputedLog(this.edge.clone(), this.chains.clone(), { ...this.facts });
    try {
      await next.#read(size, log, findings);
    } catch (error) {
      const pruned = error instanceof MissingError ? await readPruned(log) : undefined;
      if (pruned === undefined || pruned.size <= next.edge.size || pruned.recordedAt >= size) throw error;
      await next.#skipPruned(pruned, log);
      await next.#read(size, log, findings, pruned);
    }
    return next;
  }

  async #read(size: number, log: PublishedLog, findings: Findings, pruned?: Pruned): Promise<void> {
    for await (const bundle of tilesBetween(log, 'entries', this.edge.size, size)) {
      for (const entry of splitBundle(bundle).slice(this.edge.size % TILE_WIDTH)) {
        if (this.edge.size === pruned?.recordedAt) verifyPruneEntry(pruned, entry);
        this.#add(entry, findings);
      }
    }
  }

  async #skipPruned({ size, entries }: Pruned, log: PublishedLog): Promise<void> {
    const from = this.edge.size;
    for await (const tile of tilesBetween(log, 0, from, size))
      for (const hash of splitTile(tile, TILE_WIDTH).slice(this.edge.size % TILE_WIDTH))
        this.edge.append(hash, dropTile);
    for (const [leaf, entry] of entries) if (leaf >= from) this.#keepKeyList(entry);
    const snapshot = await log.read(snapshotPath(size));
    if (snapshot === undefined) throw new MissingError(`${snapshotPath(size)} is missing`);
    this.chains.resume(size, snapshot);
    this.facts.unread += size - from;
  }

  #add(bytes: Uint8Array, findings: Findings): void {
    const { edge, facts } = this;
    const leaf = edge.size;
    const hash = leafHash(bytes);
    edge.append(hash, dropTile);
    const entry = readFields(bytes);
    if (entry?.leaf !== leaf) {
      findings.add('entry', 'not an entry of version 1 with this leaf index', leaf);
      return;
    }
    this.chains.check(entry, hash.toString('base64url'), leaf, findings);
    const { kind, operation, time } = entry;
    this.times.add(time, leaf);
    facts.newestTime = this.times.latest;
    facts.isClosed = kind === 'log' && operation === 'log.close';
    if (kind === 'key-use') {
      if (facts.firstUse === undefined || time < facts.firstUse) facts.firstUse = time;
      if (facts.lastUse === undefined || time > facts.lastUse) facts.lastUse = time;
    } else if (operation === KEY_LIST_OPERATION) this.#keepKeyList(bytes);
    else if (operation === 'log.open') facts.openedAt = leaf;
  }

  #keepKeyList(entry: Uint8Array): void {
    this.facts.keyLists = this.facts.keyLists.concat(keyListIn(entry) ?? []);
  }
}

/** Yields the tiles or entry bundles that cover the leaves [`from`, `size`), in order. */
async function* tilesBetween(
  log: PublishedLog,
  level: 0 | 'entries',
  from: number,
  size: number,
): AsyncGenerator<Uint8Array> {
  const reading: Promise<[PromiseSettledResult<Uint8Array>]>[] = [];
  let index = Math.floor(from / TILE_WIDTH);
  while (index * TILE_WIDTH < size || reading.length > 0) {
    for (; index * TILE_WIDTH < size && reading.length < PREFETCH_FILES; index++)
      reading.push(
        Promise.allSettled([requireTile(log, { level, index, width: tileWidth(size, 0, index) })]),
      );
    const [result] = await reading.shift()!;
    if (result.status === 'rejected') throw result.reason;
    yield result.value;
  }
}
