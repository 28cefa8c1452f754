/** Checks the files that a tree walk skips: older partial tiles, segments, snapshots, evidence and the archive. */

import { hash } from 'node:crypto';
import { parseEntry } from '../entry/entry-format.ts';
import { bundlePath, requireBundleOf } from '../publish/pruned-prefix.ts';
import { TREE_HEAD } from '../publish/publisher.ts';
import { type Archive, archivePath } from '../retention/archive.ts';
import { readSegmentStartFiles } from '../retention/restore.ts';
import { parseTreeHead } from '../tlog/checkpoint.ts';
import type { Findings } from '../tlog/findings.ts';
import { equalHashes, HASH_BYTES, leafHash, TlogError } from '../tlog/hash.ts';
import { parseSnapshot, parseSnapshotPath, SNAPSHOTS, snapshotPath } from '../tlog/heads/snapshot.ts';
import { MissingError, type PublishedLog, readTile, requireTile } from '../tlog/published.ts';
import { parseTilePath, splitBundle, TILE_WIDTH, type TileName, tileWidth } from '../tlog/tile.ts';
import { isFullBundle, ZSTD_SUFFIX } from '../write/compressed-bundle.ts';
import { EVIDENCE_ENTRY, EVIDENCE_FILE } from '../write/evidence-store.ts';
import { readSegment, SEGMENTS, segmentGeneration } from '../write/segment.ts';
import { filesIn, readIfPresent, type Storage } from '../write/storage.ts';

const EVIDENCE_MARK = Buffer.from(`"operation":"${EVIDENCE_ENTRY.operation}"`);
const TILE_DIRECTORY = /^tile\/(entries|\d{1,2})(\/x\d{3})*(\/\d{3}\.p)?$/;

/** Ignores a file that disappears between listing and reading, because a running broker may remove it. */
export class OtherFiles {
  readonly #storage: Storage;
  readonly #log: PublishedLog;
  readonly #findings: Findings;
  readonly #evidenceEntries: Uint8Array[] = [];
  #evidence: { readonly path: string; readonly digests: ReadonlySet<string> } | undefined;

  constructor(storage: Storage, findings: Findings) {
    this.#storage = storage;
    this.#log = filesIn(storage);
    this.#findings = findings;
  }

  noteEntry(bytes: Uint8Array): void {
    if (Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(EVIDENCE_MARK))
      this.#evidenceEntries.push(bytes);
  }

  /** Checks that the evidence files contain the evidence named by the entries noted since the last call. */
  async checkEvidence(): Promise<void> {
    for (const bytes of this.#evidenceEntries.splice(0))
      await this.#runCheck('evidence', async () => {
        const { kind, operation, credential = '', detail, leaf } = parseEntry(bytes);
        if (kind !== EVIDENCE_ENTRY.kind || operation !== EVIDENCE_ENTRY.operation) return;
        const path = String(detail?.['file']);
        if (this.#evidence?.path !== path) {
          const file = EVIDENCE_FILE.test(path) ? await this.#log.read(path) : undefined;
          if (file === undefined) throw new MissingError(`${path}, which entry ${leaf} names, is missing`);
          const lines = Buffer.from(file)
            .toString('latin1')
            .split('\n')
            .map((line) => line.split(' '));
          const whole = lines.filter(
            ([digest, text = '']) => hash('sha256', Buffer.from(text, 'base64url')) === digest,
          );
          this.#evidence = { path, digests: new Set(whole.map(([digest]) => digest!)) };
        }
        if (!this.#evidence.digests.has(credential))
          throw new TlogError(`${path} does not contain the evidence that entry ${leaf} names`);
      });
  }

  /** Each older partial tile must be a prefix of the current one. Wider ones belong to an unfinished publication. */
  async checkPartials(directory: string, treeSize: number): Promise<void> {
    for (const name of await this.#storage.list(directory)) {
      const path = `${directory}/${name}`;
      if (path.endsWith(ZSTD_SUFFIX) && isFullBundle(path.slice(0, -ZSTD_SUFFIX.length))) continue;
      const tile = parseTilePath(path);
      if (tile !== undefined) await this.#runCheck(path, () => this.#checkPartial(path, tile, treeSize));
      else if (TILE_DIRECTORY.test(path)) await this.checkPartials(path, treeSize);
      else this.#findings.add('file-notice', `${path} is not an audit log file`);
    }
  }

  async #checkPartial(path: string, tile: TileName, treeSize: number): Promise<void> {
    const level = tile.level === 'entries' ? 0 : tile.level;
    const width = tileWidth(treeSize, level, tile.index);
    if (tile.width >= width) return;
    const [bytes, wider] = [await this.#log.read(path), await readTile(this.#log, { ...tile, level, width })];
    if (bytes === undefined || wider === undefined) return;
    const hashes = tile.level === 'entries' ? Buffer.concat(splitBundle(bytes).map(leafHash)) : bytes;
    if (!equalHashes(hashes, wider.subarray(0, tile.width * HASH_BYTES)))
      throw new TlogError('it is not a prefix of the wider tile');
  }

  async checkSnapshots(prunedBefore: number): Promise<void> {
    for (const name of await this.#storage.list(SNAPSHOTS)) {
      const size = parseSnapshotPath(`${SNAPSHOTS}/${name}`);
      // The tree walk has already checked the snapshot at the first retained entry.
      if (size === undefined || size === prunedBefore) continue;
      const bytes = await this.#log.read(snapshotPath(size));
      if (bytes !== undefined)
        await this.#runCheck(`${snapshotPath(size)}, which may be removed`, () =>
          Array.from(parseSnapshot(size, bytes)),
        );
    }
  }

  /** @returns the number of entries in the segments beyond the tree head */
  async checkSegments(): Promise<number> {
    const runs: { readonly first: number; readonly end: number }[] = [];
    for (const name of (await this.#storage.list(SEGMENTS)).sort()) {
      const path = `${SEGMENTS}/${name}`;
      if (segmentGeneration(name) === undefined) continue;
      const read = async () => readSegment((await this.#log.read(path)) ?? new Uint8Array());
      await this.#runCheck(path, async () => {
        // Retry once. A running broker may overwrite preallocated zeros after we read them, then write further batches.
        const { batches, tornBytes } = await read().catch(read);
        for (const { firstLeaf, entries } of batches)
          runs.push({ first: firstLeaf, end: firstLeaf + entries.length });
        if (tornBytes > 0)
          this.#findings.add(
            'file-notice',
            `${path} ends with an incomplete batch of ${tornBytes} bytes, which is normal after a crash`,
          );
      });
    }
    // Read the tree head after the segments, so that it covers any segment removed in the meantime.
    const head = await this.#log.read(TREE_HEAD);
    const treeSize =
      head && (await this.#runCheck(TREE_HEAD, () => parseTreeHead(Buffer.from(head).toString()).treeSize));
    if (treeSize === undefined) return 0;
    let size = treeSize;
    for (const { first, end } of runs.sort((a, b) => a.first - b.first)) {
      if (first > size)
        this.#findings.add('missing-file', `${SEGMENTS}: entries ${size} to ${first - 1} are missing`);
      size = Math.max(size, end);
    }
    return size - treeSize;
  }

  /** Returns the number of intact entries. The oldest segments may be deleted, but a later gap is a finding. */
  async checkArchive(archive: Archive, { prunedBefore }: { readonly prunedBefore: number }): Promise<number> {
    const segments = (await archive.segments()).filter((first) => first < prunedBefore);
    const begin = segments[0] ?? prunedBefore;
    if (begin > 0) this.#findings.add('file-notice', `the archive no longer has the entries before ${begin}`);
    // The `log.prune` entry for a segment's start may itself be archived.
    const read = async (path: string) => {
      const tile = parseTilePath(path);
      const isArchived =
        tile?.level === 'entries' && tile.width === TILE_WIDTH && tile.index * TILE_WIDTH < prunedBefore;
      return await (isArchived ? archive.readBundle(tile.index) : this.#log.read(path));
    };
    let entries = 0;
    for (const [i, first] of segments.entries()) {
      await this.#runCheck('the archive', async () => {
        if ((await archive.seal(first)) === undefined)
          throw new MissingError(`${archivePath(first, 'seal')} is missing`);
        if (first > 0) await readSegmentStartFiles({ ...this.#log, read }, archive, first);
      });
      for (
        let index = Math.ceil(first / TILE_WIDTH);
        index < (segments[i + 1] ?? prunedBefore) / TILE_WIDTH;
        index++
      ) {
        const path = archivePath(first, bundlePath(index));
        await this.#runCheck(`${path} of the archive`, async () => {
          const bundle = await readIfPresent(archive.storage, path);
          if (bundle === undefined) throw new MissingError('it is missing');
          requireBundleOf(await requireTile(this.#log, { level: 0, index, width: TILE_WIDTH }), bundle, 'it');
          entries += TILE_WIDTH;
        });
      }
    }
    return entries;
  }

  async #runCheck<T>(name: string, check: () => T | Promise<T>): Promise<T | undefined> {
    try {
      return await check();
    } catch (error) {
      if (!(error instanceof TlogError)) throw error;
      this.#findings.add(
        error instanceof MissingError ? 'missing-file' : 'file',
        `${name}: ${error.message}`,
      );
      return undefined;
    }
  }
}
