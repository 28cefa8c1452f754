/** Archives old entries and audits the move. Hash tiles stay in the log (docs/guides/audit-retention.md). */

import { hash } from 'node:crypto';
import { SerialWork } from '../../base/serial-work.ts';
import { messageOf } from '../../base/unknown.ts';
import { AuditError, type AuditLog } from '../entry/entry.ts';
import type { Entry } from '../entry/entry-format.ts';
import { parseEntry } from '../entry/entry-format.ts';
import type { HeadsHistory } from '../heads/heads-history.ts';
import { bundlePath, requireBundleOf } from '../publish/pruned-prefix.ts';
import type { Publisher } from '../publish/publisher.ts';
import { allEntries } from '../query/queries.ts';
import type { LogReader } from '../reader/log-reader.ts';
import { snapshotPath } from '../tlog/heads/snapshot.ts';
import { formatPruned, PRUNE_OPERATION, PRUNED, parsePruned } from '../tlog/pruned.ts';
import { requireTile } from '../tlog/published.ts';
import { splitBundle, TILE_WIDTH } from '../tlog/tile.ts';
import { type Compression, parentOf } from '../write/atomic-files.ts';
import type { Clock } from '../write/clock.ts';
import { ZSTD_SUFFIX } from '../write/compressed-bundle.ts';
import { EVIDENCE, EVIDENCE_ENTRY } from '../write/evidence-store.ts';
import { filesIn, type Storage } from '../write/storage.ts';
import { Archive, archivePath, type Seal } from './archive.ts';
import { compressPlainBundles } from './backfill.ts';
import { PrunedSummary } from './pruned-summary.ts';

/** About a million entries. */
const BUNDLES_PER_SEGMENT = 4096;
/** Gives a new broker time to start serving and to load the positions of its sinks. */
const FIRST_ROUND_MS = 60_000;
const INTERVAL_MS = 600_000;
/** How often to check whether an obstacle is gone. A round is too costly for that, and can add an audit entry. */
export const RECHECK_MS = 5_000;
/** Retention works in whole days, so a smaller clock error is harmless. */
const CLOCK_TOLERANCE_MS = 86_400_000;

const NEXT_CHECKPOINT = 'the next checkpoint';

/** Maps a description of each consumer to the first leaf index that it still needs. */
type Holds = Readonly<Record<string, number>>;

/** Why a round did not archive entries that were old enough. */
type Obstacle = { readonly reason: string } & (
  | { readonly cause: 'failed' }
  /** `size` entries must be signed, or be needed by no consumer. */
  | { readonly cause: 'unsigned' | 'held'; readonly size: number }
  /** A round has noticed the end of the obstacle by `untilMs`. */
  | { readonly cause: 'misdated'; readonly untilMs: number }
);

interface RetentionOptions {
  readonly log: Pick<AuditLog, 'origin' | 'append'> & { readonly reader: LogReader; endSegment(): void };
  readonly storage: Storage;
  readonly publisher: Publisher;
  readonly history: HeadsHistory;
  readonly clock: Clock;
  readonly onWarning: (message: string, error: unknown) => void;
}

export class Retention {
  readonly #options: RetentionOptions;
  #settings: { readonly keepMs: number; readonly archive: Archive } | undefined;
  #holds: (() => Promise<Holds>) | undefined;
  #pruningTime = (): number => this.#options.clock.now();
  readonly #rounds = new SerialWork();
  #cancelTimer: (() => void) | undefined;
  #obstacle: Obstacle | undefined;
  /** What the running round has met. The last round's obstacle stays until this one prunes or ends. */
  #met: Obstacle | undefined;
  #nextCheckAt = 0;
  /** Entries before this leaf index are known to be deleted from the directory. */
  #swept = 0;
  /** The setting under which all earlier bundles were compressed. */
  #backfilled: Compression | undefined;
  #hasRun = false;
  #isStopped = false;

  constructor(options: RetentionOptions) {
    this.#options = options;
    options.publisher.pruned.readArchived = async (index) => await this.#settings?.archive.readBundle(index);
  }

  get obstacle(): Obstacle | undefined {
    return this.#obstacle;
  }

  /** False while an obstacle would be unknown, because no round has finished since the start. */
  get isChecked(): boolean {
    return this.#hasRun || this.#settings === undefined;
  }

  /** When the obstacle is next checked, in milliseconds since the epoch. */
  get nextCheckAt(): number {
    return this.#nextCheckAt;
  }

  /** Starts a round now if the last one failed. */
  retry(): void {
    if (this.#obstacle?.cause === 'failed') this.#runAfter(0);
  }

  /** Sets the retention period and the archive, which also serves reads of pruned entries. Undefined stops pruning. */
  configure(settings: { readonly keepMs: number; readonly archive: Storage } | undefined): void {
    this.#settings = settings && { keepMs: settings.keepMs, archive: new Archive(settings.archive) };
    this.#obstacle = undefined;
    this.#runAfter(0);
  }

  /** Applies to new bundles at once, and to the log's earlier ones in the next round. Undefined changes no file. */
  setCompression(compression: Compression | undefined): void {
    this.#options.publisher.files.compression = compression;
    this.#runAfter(0);
  }

  /**
   * Starts running rounds periodically and after each `configure`.
   * @param holds called before each segment
   * @param pruningTime returns the time at which the age of entries is measured
   */
  start(holds: () => Promise<Holds>, pruningTime: () => number = this.#pruningTime): void {
    this.#pruningTime = pruningTime;
    this.#holds = holds;
    this.#runAfter(FIRST_ROUND_MS);
  }

  /** Stops a running round before its next file, because another broker process may now own the log. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  /** Runs one round, after any that is in progress. Never rejects; errors appear in `obstacle`. */
  run(): Promise<void> {
    return this.#rounds.enqueue(async () => {
      this.#met = undefined;
      await this.#round().catch((error: unknown) => {
        if (this.#isStopped) return;
        this.#met = failureObstacle(error, this.#options.publisher.durableSize);
        this.#options.onWarning('old entries of the audit log could not be archived', error);
      });
      this.#obstacle = this.#met;
      this.#hasRun = true;
      await this.#backfill();
    });
  }

  async #backfill(): Promise<void> {
    const { storage, publisher, onWarning } = this.#options;
    const { compression } = publisher.files;
    if (compression === undefined || compression === this.#backfilled) return;
    try {
      await compressPlainBundles(
        storage,
        publisher,
        () => !this.#isStopped && compression === publisher.files.compression,
        onWarning,
      );
      this.#backfilled = compression;
    } catch (error) {
      if (!this.#isStopped) onWarning('old entries of the audit log could not be compressed', error);
    }
  }

  #runAfter(ms: number): void {
    this.#cancelTimer?.();
    const isIdle = this.#settings === undefined && this.#options.publisher.files.compression === undefined;
    if (this.#holds === undefined || isIdle || this.#isStopped) return;
    const { clock } = this.#options;
    const canRecheck = this.#obstacle !== undefined && 'size' in this.#obstacle;
    const delay = canRecheck ? Math.min(ms, RECHECK_MS) : ms;
    this.#nextCheckAt = clock.now() + delay;
    this.#cancelTimer = clock.after(delay, () => this.#runIfDue(ms - delay));
  }

  /** A round is due early once its obstacle is gone. */
  async #runIfDue(remainingMs: number): Promise<void> {
    const timer = this.#cancelTimer;
    // If the check fails, the next regular round reports the error.
    const isGone = await this.#isObstacleGone().catch(() => false);
    // A reload has scheduled another round meanwhile.
    if (timer !== this.#cancelTimer || this.#isStopped) return;
    if (isGone) this.#obstacle = undefined;
    else if (remainingMs > 0) return this.#runAfter(remainingMs);
    await this.run();
    if (timer === this.#cancelTimer) this.#runAfter(INTERVAL_MS);
  }

  async #isObstacleGone(): Promise<boolean> {
    const obstacle = this.#obstacle;
    if (obstacle?.cause === 'unsigned') {
      return (this.#options.publisher.checkpoint?.treeSize ?? 0) >= obstacle.size;
    }
    if (obstacle?.cause !== 'held') return false;
    const holds = (await this.#holds?.()) ?? {};
    return Object.values(holds).every((leaf) => leaf >= obstacle.size);
  }

  async #round(): Promise<void> {
    const settings = this.#settings;
    if (settings === undefined) return;
    const { archive, keepMs } = settings;
    const { log, publisher } = this.#options;
    // Round to whole days, so that a segment holds a day's entries rather than one interval's.
    const firstDay = new Date(this.#pruningTime() - keepMs).toISOString().slice(0, 10);
    // Files written to an empty mount point would be hidden, from backups too, once the volume is mounted again.
    if (publisher.prunedBefore > 0 && (await archive.origin()) === undefined)
      throw new Error(
        `the archive has no origin file, although entries were archived before: is it mounted? To start a new archive, write ${log.origin} into that file`,
      );
    await archive.claim(log.origin, () => this.#requireRunning(), publisher.files.compression);
    do await this.#sweep();
    while (settings === this.#settings && (await this.#pruneSegment(archive, firstDay)));
    await this.#moveEvidence(archive, firstDay);
  }

  /** @returns false if there was nothing to prune */
  async #pruneSegment(archive: Archive, firstDay: string): Promise<boolean> {
    const { log, storage, publisher, history } = this.#options;
    const before = publisher.pruned.current;
    const archived = await this.#archiveBundles(archive, firstDay);
    if (archived === undefined) return false;
    const { seal, body } = archived;
    const { first, end, from, to } = seal;
    // These two files let the log start at this segment again, even if all earlier segments are deleted.
    if (before !== undefined) {
      await archive.put(archivePath(first, PRUNED), before.bytes);
      await archive.put(archivePath(first, snapshotPath(first)), await storage.read(snapshotPath(first)));
    }
    await archive.putSeal(seal);
    await history.saveSnapshotAt(end);
    this.#requireRunning();
    // Rotate the write-ahead segment. A quiet broker can use one for months, and it also contains the pruned entries.
    log.endSegment();
    const { leafIndex } = await log.append({
      kind: 'log',
      subject: 'lastmile',
      operation: PRUNE_OPERATION,
      decision: 'allow',
      detail: { first, size: end, from, to, sha256: hash('sha256', body) },
    });
    await log.reader.witnessedCheckpoint(leafIndex + 1);
    const bytes = formatPruned(end, leafIndex, body);
    await publisher.files.write([{ path: PRUNED, bytes }]);
    publisher.pruned.current = parsePruned(bytes);
    this.#obstacle = this.#met;
    return true;
  }

  /** Archives the entry bundles that are signed, not held, and older than `firstDay`, if there are any. */
  async #archiveBundles(
    archive: Archive,
    firstDay: string,
  ): Promise<{ seal: Seal; body: Uint8Array } | undefined> {
    const { storage, publisher, clock } = this.#options;
    const holds = Object.entries({
      [NEXT_CHECKPOINT]: publisher.checkpoint?.treeSize ?? 0,
      ...(await this.#holds?.()),
    });
    const first = publisher.prunedBefore;
    // After a restore, later segments exist. Stop at the next, since segments must not overlap.
    const next = (await archive.segments()).find((begin) => begin > first) ?? Number.POSITIVE_INFINITY;
    const most = Math.min(publisher.treeSize, next, first + BUNDLES_PER_SEGMENT * TILE_WIDTH);
    let prunedSummary: PrunedSummary | undefined;
    let [end, from, to] = [first, firstDay, ''];
    this.#met = undefined;
    for (; end + TILE_WIDTH <= most; end += TILE_WIDTH) {
      const path = bundlePath(end / TILE_WIDTH);
      const bundle = await requireTile(filesIn(storage), {
        level: 'entries',
        index: end / TILE_WIDTH,
        width: TILE_WIDTH,
      });
      requireBundleOf(await publisher.readTile(0, end / TILE_WIDTH), bundle, path);
      const entries = splitBundle(bundle).map((bytes) => ({ bytes, entry: parseEntry(bytes) }));
      this.#met = futureDateObstacle(
        entries.map(({ entry }) => entry),
        firstDay,
        clock.now(),
      );
      if (entries.some(({ entry }) => entry.time >= firstDay)) break;
      const hold = holds.find(([, leaf]) => leaf < end + TILE_WIDTH);
      if (hold !== undefined) {
        this.#met = holdObstacle(hold, end + TILE_WIDTH);
        break;
      }
      await archive.putOnce(archivePath(first, path), bundle);
      prunedSummary ??= new PrunedSummary(publisher.pruned.current);
      for (const { entry, bytes } of entries) {
        prunedSummary.add(entry, bytes);
        if (entry.time < from) from = entry.time;
        if (entry.time > to) to = entry.time;
      }
    }
    return prunedSummary && { seal: { first, end, from, to }, body: prunedSummary.body() };
  }

  /** Deletes the files that the `pruned` file covers. A crash can leave files only from the last segment. */
  async #sweep(): Promise<void> {
    const { log, storage, publisher, history } = this.#options;
    const end = publisher.prunedBefore;
    if (this.#swept === end) return;
    const first = Math.max(this.#swept, end - BUNDLES_PER_SEGMENT * TILE_WIDTH);
    const changed = new Set<string>();
    for (let leaf = first; leaf < end; leaf += TILE_WIDTH) {
      this.#requireRunning();
      const full = bundlePath(leaf / TILE_WIDTH);
      const partials = (await storage.list(`${full}.p`)).map((width) => `${full}.p/${width}`);
      for (const path of [full, full + ZSTD_SUFFIX, ...partials]) {
        if ((await storage.identify(path)) === undefined) continue;
        await storage.remove(path);
        changed.add(parentOf(path));
      }
    }
    for (const directory of changed) await storage.syncDirectory(directory);
    await history.removeBefore(end);
    await log.reader.purgePruned();
    this.#swept = end;
  }

  /** Evidence files are written in day order, so all before the first that a retained entry names can move. */
  async #moveEvidence(archive: Archive, firstDay: string): Promise<void> {
    const { log, storage } = this.#options;
    const old = (await storage.list(EVIDENCE)).filter((name) => /^\d/.test(name) && name < firstDay);
    if (old.length === 0) return;
    let neededDay = firstDay;
    for await (const { entry } of allEntries(log.reader.queries(), EVIDENCE_ENTRY, { oldestFirst: true })) {
      neededDay = String(entry.detail?.['file'])
        .slice(EVIDENCE.length + 1)
        .slice(0, 10);
      break;
    }
    for (const name of old.filter((one) => one < neededDay)) {
      const path = `${EVIDENCE}/${name}`;
      await archive.putOnce(path, await storage.read(path));
      await storage.remove(path);
    }
  }

  #requireRunning(): void {
    if (this.#isStopped) throw new Error('the audit log is closed');
  }
}

function holdObstacle([holder, leaf]: readonly [string, number], size: number): Obstacle {
  const cause = holder === NEXT_CHECKPOINT ? 'unsigned' : 'held';
  return { cause, size, reason: `${holder} needs the entries from ${leaf} on` };
}

function failureObstacle(error: unknown, size: number): Obstacle {
  const reason = messageOf(error);
  const isUnsigned =
    error instanceof AuditError && ['TOKEN_UNREACHABLE', 'KEY_UNUSABLE'].includes(error.reason);
  return isUnsigned ? { cause: 'unsigned', size, reason } : { cause: 'failed', reason };
}

/**
 * Reports an entry from the future if a later entry is due, or if it is ahead by more than the retention period.
 * Earlier entries that are due prove no delay: they wait for the rest of their bundle even if every date is right.
 */
function futureDateObstacle(
  entries: readonly Pick<Entry, 'leaf' | 'time'>[],
  firstDay: string,
  now: number,
): Obstacle | undefined {
  const lastDue = entries.findLastIndex(({ time }) => time < firstDay);
  const retentionMs = now - Date.parse(firstDay);
  const ahead = entries.find(({ time }, index) => {
    const aheadMs = Date.parse(time) - now;
    if (aheadMs <= CLOCK_TOLERANCE_MS) return false;
    return index < lastDue || aheadMs > retentionMs;
  });
  if (ahead === undefined) return undefined;
  const reason = `entry ${ahead.leaf} is dated ${ahead.time}, which blocks archiving of all later entries`;
  return { cause: 'misdated', reason, untilMs: Date.parse(ahead.time) };
}
