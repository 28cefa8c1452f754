/** Implements `backup verify`, which checks that a backup is complete, signed and restorable by this version. */

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { parseEntry } from '../../audit/entry/entry-format.ts';
import { type LogReport, type VerifyLogOptions, verifyLog } from '../../audit/tlog/verify/verify-log.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { filesIn } from '../../audit/write/storage.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { headerOf } from '../../common/fs/database-identity.ts';
import { isFileMissing } from '../../common/fs/replace-file.ts';
import { isNewerSchema, STATE_IDS } from '../../state/sqlite/database.ts';
import { sha256OfFile } from '../recovery/snapshots.ts';
import { checkLogFormat } from '../upgrade/log-format.ts';
import {
  type Manifest,
  newerVersionError,
  readManifest,
  STATE_FILE,
  USE_ANOTHER_COPY_HINT,
} from './manifest.ts';
import type { BackupReport } from './reports.ts';

const MAX_LISTED_FILES = 5;

/** Ignores files that the manifest does not list. @throws CliError, or AuditError if the log's format is too new */
export async function verifyBackup(
  directory: string,
  verifierKeys: readonly string[] | undefined,
): Promise<{ readonly manifest: Manifest; readonly report: BackupReport }> {
  const manifest = await readManifest(directory);
  await requireFiles(directory, manifest);
  const header = headerOf(join(directory, STATE_FILE));
  if (header?.applicationId !== STATE_IDS.backup)
    throw damagedBackupError(`${STATE_FILE} is not the state of a backup`);
  if (isNewerSchema(header.userVersion)) {
    throw newerVersionError(manifest.lastmile, `its state has schema ${header.userVersion}`);
  }
  await checkLogFormat(join(directory, 'log'));

  const { origin, createdAt, snapshotEntry, files } = manifest;
  let recorded: unknown;
  const log = await requireValidLog(join(directory, 'log'), USE_ANOTHER_COPY_HINT, {
    verifierKeys,
    onEntry: (leafIndex, bytes) => {
      if (leafIndex !== snapshotEntry) return;
      const { operation, detail } = parseEntry(bytes);
      if (operation === 'Admin.SnapshotState') recorded = detail?.['sha256'];
    },
  });
  if (log.origin !== origin)
    throw damagedBackupError(`its log is ${log.origin}, and its manifest says ${origin}`);
  if (snapshotEntry !== undefined && recorded !== files[STATE_FILE]?.sha256)
    throw damagedBackupError(`its log has no entry ${snapshotEntry} with the digest of ${STATE_FILE}`);
  const isStateSigned = snapshotEntry !== undefined && snapshotEntry < log.checkpointSize;
  return {
    manifest,
    report: {
      origin,
      createdAt,
      entries: log.treeSize,
      prunedBefore: log.prunedBefore,
      files: Object.keys(files).length,
      bytes: Object.values(files).reduce((sum, { bytes }) => sum + bytes, 0),
      signed: log.isSignatureVerified ? (isStateSigned ? 'log and state' : 'log') : 'not checked',
    },
  };
}

/** @throws CliError describing the first invalid or missing item */
export async function requireValidLog(
  directory: string,
  advice: string,
  options: Pick<VerifyLogOptions, 'verifierKeys' | 'onEntry'>,
): Promise<LogReport> {
  const report = await verifyLog({ ...filesIn(new FileStorage(directory)), ...options });
  if (report.isSound) return report;
  const isChanged = report.verdict === 'changed';
  const first = report.findings.find(({ severity }) => severity === (isChanged ? 'problem' : 'missing'));
  throw new CliError(
    isChanged ? EXIT.unverified : EXIT.incomplete,
    `the log in ${directory} does not verify: ${first?.message}`,
    { advice },
  );
}

async function requireFiles(directory: string, { files }: Manifest): Promise<void> {
  const missing: string[] = [];
  const damaged: string[] = [];
  for (const [path, { bytes, sha256 }] of Object.entries(files)) {
    const file = join(directory, path);
    try {
      const stats = await stat(file);
      // Reading a device or a pipe might never finish.
      if (!stats.isFile()) damaged.push(`${path} is not a regular file`);
      else if (stats.size < bytes) missing.push(`${path} has ${stats.size} of ${bytes} bytes`);
      else if (stats.size > bytes || (await sha256OfFile(file)) !== sha256)
        damaged.push(`${path} does not match its digest in the manifest`);
    } catch (error) {
      if (!isFileMissing(error)) throw error;
      missing.push(`${path} is missing`);
    }
  }
  const all = [...damaged, ...missing];
  const said = `${all.slice(0, MAX_LISTED_FILES).join('; ')}${all.length > MAX_LISTED_FILES ? `; and ${all.length - MAX_LISTED_FILES} more` : ''}`;
  if (damaged.length > 0) throw damagedBackupError(said);
  if (missing.length > 0)
    throw new CliError(EXIT.incomplete, `the backup is incomplete: ${said}`, {
      advice: USE_ANOTHER_COPY_HINT,
    });
}

export function damagedBackupError(what: string): CliError {
  return new CliError(EXIT.unverified, `the backup is damaged: ${what}`, { advice: USE_ANOTHER_COPY_HINT });
}
