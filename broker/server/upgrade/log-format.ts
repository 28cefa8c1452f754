/**
 * Maintains the audit log's `format` file: the entry version, the kinds, and the Lastmile version that began writing
 * them. Without it, an older version would mistake unknown entries for corruption.
 */

import { join } from 'node:path';
import { AuditError, ENTRY_VERSION } from '../../audit/entry/entry.ts';
import { ENTRY_KINDS } from '../../audit/entry/entry-format.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { readIfPresent } from '../../audit/write/storage.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { FREEZE_KINDS } from '../../state/freezes.ts';

const FILE = 'format';
/** Includes freeze kinds, because a version that does not know one would list it as active without enforcing it. */
const KINDS: ReadonlySet<string> = new Set([...ENTRY_KINDS, ...FREEZE_KINDS.map((kind) => `freeze:${kind}`)]);

/** Listed among the kinds once a bundle is compressed, so that a build which reads no compressed file refuses the log. */
const COMPRESSED = 'zstd-compressed';

/** True if the file covers all that this version writes. @throws AuditError if the log may have unreadable entries */
export async function checkLogFormat(directory: string): Promise<boolean> {
  const bytes = await readIfPresent(new FileStorage(directory), FILE);
  if (bytes === undefined) return false;
  const [, writer, version, names] =
    /^lastmile (\S+)\nentries (\d+)\nkinds (.+)\n/.exec(Buffer.from(bytes).toString()) ?? [];
  if (names === undefined)
    throw new AuditError(
      'AUDIT_UNAVAILABLE',
      `${join(directory, FILE)} does not say which format the log has: restore it from a backup, or move it away if no newer version has run here`,
    );
  const kinds = names.split(' ').filter((kind) => kind !== COMPRESSED);
  const unknown = [
    ...(Number(version) > ENTRY_VERSION ? [`entries of version ${version}`] : []),
    ...kinds.filter((kind) => !KINDS.has(kind)).map((kind) => `entries of kind ${kind}`),
  ];
  if (unknown.length > 0)
    throw new AuditError(
      'AUDIT_UNAVAILABLE',
      `the log was written by Lastmile ${writer}, with ${unknown.join(' and ')}, which ${VERSION} does not know: run ${writer} or a later version`,
    );
  return Number(version) === ENTRY_VERSION && kinds.length === KINDS.size;
}

/** Call this with the state lock held, before writing the first entry. */
export async function claimLogFormat(directory: string): Promise<void> {
  if (await checkLogFormat(directory)) return;
  await writeFormat(directory, await isLogCompressed(directory));
}

/** True if the log or its archive may have compressed files. */
export async function isLogCompressed(directory: string): Promise<boolean> {
  return Buffer.from((await readIfPresent(new FileStorage(directory), FILE)) ?? []).includes(
    ` ${COMPRESSED}`,
  );
}

/** Call this after `claimLogFormat`, before writing the first compressed file. */
export async function claimCompressedFormat(directory: string): Promise<void> {
  await writeFormat(directory, true);
}

async function writeFormat(directory: string, isCompressed: boolean): Promise<void> {
  const kinds = isCompressed ? [...KINDS, COMPRESSED] : [...KINDS];
  await replaceFile(
    join(directory, FILE),
    `lastmile ${VERSION}\nentries ${ENTRY_VERSION}\nkinds ${kinds.join(' ')}\n`,
  );
}
