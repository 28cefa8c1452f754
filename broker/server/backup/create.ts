/** Implements `backup create`. It copies the state before the log, so a restore can replay changes made in between. */

import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { copyFile, mkdir, open, rm, stat } from 'node:fs/promises';
import { dirname, join, sep } from 'node:path';
import { CHECKPOINT, TREE_HEAD } from '../../audit/publish/publisher.ts';
import { parseTreeHead } from '../../audit/tlog/checkpoint.ts';
import { TlogError } from '../../audit/tlog/hash.ts';
import { snapshotPath } from '../../audit/tlog/heads/snapshot.ts';
import { PRUNED, parsePruned } from '../../audit/tlog/pruned.ts';
import { requireTile } from '../../audit/tlog/published.ts';
import { tilePath, tilesOf } from '../../audit/tlog/tile.ts';
import { WITNESSED } from '../../audit/tlog/witness/cosignature.ts';
import { isFullBundle, ZSTD_SUFFIX } from '../../audit/write/compressed-bundle.ts';
import { lockDirectory } from '../../audit/write/directory-lock.ts';
import { EVIDENCE, EVIDENCE_FILE } from '../../audit/write/evidence-store.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { SEGMENTS } from '../../audit/write/segment.ts';
import { filesIn, readIfPresent, type Storage } from '../../audit/write/storage.ts';
import { lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { createFile, isFileMissing, syncDirectory } from '../../common/fs/replace-file.ts';
import { UnfinishedFiles } from '../../common/fs/unfinished-files.ts';
import { statePath } from '../../common/state-files/names.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { type LastmileConfig, loadBackupConfig } from '../config/config.ts';
import { becomeServiceUser, brokerMay, serviceUserFor } from '../config/service-user.ts';
import { BACKUP_LOG_MARKER } from '../recovery/restored.ts';
import { SNAPSHOT_FILE, sha256OfFile, writeSnapshot } from '../recovery/snapshots.ts';
import { recordBackup } from '../status/last-backup.ts';
import { carriedFiles, pathsIn } from './carried-files.ts';
import { FORMAT, MANIFEST, type Manifest, STATE_FILE } from './manifest.ts';
import type { BackupReport, CreateOptions } from './reports.ts';
import { backUpSealedPins } from './sealed-pins.ts';
import { verifyBackup } from './verify.ts';

/** A failure or a signal removes the directory; SIGKILL leaves it without a manifest. */
export async function createBackup(options: CreateOptions): Promise<BackupReport> {
  const { configPath, directory, snapshot } = options;
  const config = loadBackupConfig(configPath);
  requireOutsideData(config, directory);
  requireParent(directory);
  await backUpAsServiceUser(config, options);
  using unfinished = new UnfinishedFiles();
  await unfinished
    .create(directory, () => mkdir(directory, { mode: 0o700 }))
    .catch((cause: unknown) => {
      if ((cause as NodeJS.ErrnoException).code !== 'EEXIST') throw cause;
      throw new CliError(EXIT.usage, `${directory} exists, and a backup never overwrites anything`, {
        advice: 'name a new directory',
        cause,
      });
    });
  try {
    const createdAt = new Date().toISOString();
    const copy = new BackupWriter(directory);
    await backUpSealedPins(config, copy);
    const snapshotEntry = await (snapshot === undefined
      ? copyStopped(config, copy)
      : copyServing(config, copy, snapshot));
    const { origin } = config.audit;
    await copy.finish({ format: FORMAT, lastmile: VERSION, createdAt, origin, snapshotEntry });
    const { report } = await verifyBackup(directory, undefined);
    await recordBackup(config.state, createdAt);
    return report;
  } catch (cause) {
    await rm(directory, { recursive: true, force: true });
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(EXIT.failed, `the log cannot be copied: ${cause.message}`, {
      advice: `if it was pruned just then, run this again; otherwise ${lastmile`audit fsck --directory ${config.audit.directory}`}`,
      cause,
    });
  }
}

/**
 * Gives up root if the broker is unprivileged, because a link in its data could make root copy any file.
 * @throws CliError if the broker's user cannot write the backup
 */
export async function backUpAsServiceUser(
  config: LastmileConfig,
  { directory, loadCredentials }: CreateOptions,
): Promise<void> {
  const user = serviceUserFor(config);
  if (user === undefined) return;
  const parent = existsSync(directory) ? directory : dirname(directory);
  if (!brokerMay(config, 'write', parent)) {
    throw new CliError(
      EXIT.usage,
      `this command runs as user id ${user.uid}, who cannot write to ${parent}`,
      {
        advice: 'make that user the owner of the directory that holds the backups',
      },
    );
  }
  // Only root can read the client profile.
  await loadCredentials?.();
  becomeServiceUser(config);
}

/** The parent is never created, because a backup under an unmounted path would stay on the host that it protects. */
export function requireParent(directory: string): void {
  const parent = dirname(directory);
  if (existsSync(parent)) return;
  throw new CliError(EXIT.failed, `${parent} does not exist, or this user cannot reach it`, {
    advice: 'mount or create the directory that holds the backups',
  });
}

export function requireOutsideData(config: LastmileConfig, directory: string): void {
  for (const own of [config.state, config.audit.directory])
    if (directory.startsWith(own + sep))
      throw new CliError(EXIT.usage, `${directory} is inside ${own}, and would be lost with it`, {
        advice: 'name a directory on another disk',
      });
}

async function copyServing(
  config: LastmileConfig,
  copy: BackupWriter,
  snapshot: NonNullable<CreateOptions['snapshot']>,
): Promise<number> {
  const { file, leafIndex } = await snapshot();
  // Validate the name: it came through a gateway, and the file is deleted afterwards.
  if (!SNAPSHOT_FILE.test(file))
    throw new CliError(EXIT.failed, "the broker's response does not name a state snapshot");
  const source = join(config.state, file);
  using unfinished = new UnfinishedFiles();
  unfinished.add(source);
  await copy
    .state((target) => copyFile(source, target))
    .catch((cause: unknown) => {
      if (!isFileMissing(cause)) throw cause;
      throw new CliError(
        EXIT.failed,
        `the broker's snapshot is not in ${config.state}: the broker uses a different state directory, or another backup has started`,
        {
          advice: "run this on the broker's machine with its lastmile.yaml, one backup at a time",
          cause,
        },
      );
    })
    .finally(() => rm(source, { force: true }));
  await copyLogAndFiles(config, copy, []);
  return leafIndex;
}

async function copyStopped(config: LastmileConfig, copy: BackupWriter): Promise<undefined> {
  const file = statePath(config.state, 'database');
  // Check first, because opening would create the database.
  await stat(file);
  using _lock = lockDirectory(config.audit.directory);
  using opened = new DisposableStack();
  const store = opened.adopt(new StateStore(file, 'as it is'), (open) => open.close());
  await copy.state((target) => writeSnapshot(store, target));
  // Include the segments, since entries left unpublished by a crash were already acknowledged.
  await copyLogAndFiles(config, copy, await pathsIn(new FileStorage(config.audit.directory), SEGMENTS));
  return undefined;
}

/** @param more additional paths in the log's directory */
async function copyLogAndFiles(
  config: LastmileConfig,
  copy: BackupWriter,
  more: readonly string[],
): Promise<void> {
  const log = new FileStorage(config.audit.directory);
  // In this order, each file is covered by the next even while the log grows.
  const pruned = await copy.ifPresent('log', log, PRUNED);
  for (const path of [WITNESSED, CHECKPOINT]) await copy.ifPresent('log', log, path);
  const head = await copy.ifPresent('log', log, TREE_HEAD);
  if (head === undefined) throw new TlogError(`it has no ${TREE_HEAD}`);
  const prunedBefore = pruned === undefined ? 0 : parsePruned(pruned).size;
  for (const tile of tilesOf(parseTreeHead(Buffer.from(head).toString()).treeSize, prunedBefore)) {
    const path = tilePath(tile);
    const bytes = await requireTile(filesIn(log), tile);
    const isCompressed = isFullBundle(path) && (await log.identify(path)) === undefined;
    // Pruning may have removed the file since it was read.
    if (!(isCompressed && (await copy.ifPresent('log', log, path + ZSTD_SUFFIX))))
      await copy.put(`log/${path}`, bytes);
  }
  const evidence = (await pathsIn(log, EVIDENCE)).filter((path) => EVIDENCE_FILE.test(path));
  for (const path of ['format', snapshotPath(prunedBefore), ...evidence, ...more])
    await copy.ifPresent('log', log, path);
  await copy.put(
    `log/${BACKUP_LOG_MARKER}`,
    Buffer.from('This log is part of a backup. No broker writes to it.\n'),
  );
  // Copy these after the log, so that every file that its entries refer to is included.
  const state = new FileStorage(config.state);
  for (const path of await carriedFiles(state)) await copy.ifPresent('state', state, path);
}

class BackupWriter {
  readonly #directory: string;
  readonly #files: Manifest['files'] = {};
  readonly #directories = new Set<string>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  async state(write: (target: string) => Promise<void>): Promise<void> {
    const target = await this.#place(STATE_FILE);
    await write(target);
    await using handle = await open(target);
    await handle.sync();
    this.#files[STATE_FILE] = { bytes: (await handle.stat()).size, sha256: await sha256OfFile(target) };
  }

  async ifPresent(part: 'log' | 'state', storage: Storage, path: string): Promise<Uint8Array | undefined> {
    const bytes = await readIfPresent(storage, path);
    if (bytes !== undefined) await this.put(`${part}/${path}`, bytes);
    return bytes;
  }

  async put(path: string, bytes: Uint8Array): Promise<void> {
    await using handle = await open(await this.#place(path), 'wx', 0o600);
    await handle.writeFile(bytes);
    await handle.sync();
    this.#files[path] = { bytes: bytes.length, sha256: hash('sha256', bytes) };
  }

  /** Syncs everything before writing the manifest, so that it lists only durable files. */
  async finish(about: Omit<Manifest, 'files'>): Promise<void> {
    for (const directory of this.#directories) await syncDirectory(join(this.#directory, directory));
    await createFile(
      join(this.#directory, MANIFEST),
      `${JSON.stringify({ ...about, files: this.#files }, null, 1)}\n`,
    );
    await syncDirectory(dirname(this.#directory));
  }

  async #place(path: string): Promise<string> {
    const place = join(this.#directory, path);
    if (!this.#directories.has(dirname(path))) await mkdir(dirname(place), { recursive: true, mode: 0o700 });
    for (let above = dirname(path); above !== '.'; above = dirname(above)) this.#directories.add(above);
    return place;
  }
}
