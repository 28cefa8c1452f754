/** Unpacks a ZIP archive of evidence or roots in memory. */

import { bytesOf, UnreadableError } from '../find/signed-files/reader.ts';
import { type ZipEntry, zipDirectory, zipEntries } from '../find/signed-files/zip.ts';
import { type EvidenceFile, MAX_EVIDENCE_BYTES } from './attestation.ts';
import { unusable } from './refusals.ts';

const IN_ZIP64_FIELD = 0xffffffff;
const UNPACK = 'unpack the archive yourself, and give the files that you need';
/** Folders, and the metadata that macOS adds. Windows PowerShell separates folders with backslashes. */
const NO_FILE = /[/\\]$|(?:^|[/\\])(?:__MACOSX[/\\]|\._)/;

/** A malformed or large file in an archive is damaged evidence if it has such a name. Otherwise it is unrelated. */
export const EVIDENCE_NAME: RegExp = /\.(?:pem|crt|cer|p7b|p7c|pkc)$/i;

export function isArchive(bytes: Buffer): boolean {
  return ['504b0304', '504b0506'].includes(bytes.toString('hex', 0, 4));
}

/** Unpacks one file at a time, so that the caller's limits stop a bomb. Names are `ARCHIVE/PATH`. @throws CliError */
export function* archivedFiles(archive: string, bytes: Buffer): Generator<EvidenceFile> {
  const file = bytesOf(bytes);
  for (const entry of unpacking(archive, () => [...zipEntries(file, zipDirectory(file))])) {
    if (NO_FILE.test(entry.name)) continue;
    if (isLarge(entry) && !EVIDENCE_NAME.test(entry.name)) continue;
    const name = `${archive}/${entry.name}`;
    checkSupported(name, entry);
    yield { name, bytes: unpacking(name, entry.content) };
  }
}

/** Some tools put even a small size in the ZIP64 field. The limits then apply to the unpacked file. */
function isLarge({ statedSize }: ZipEntry): boolean {
  return statedSize > MAX_EVIDENCE_BYTES && statedSize !== IN_ZIP64_FIELD;
}

function checkSupported(name: string, entry: ZipEntry): void {
  if (entry.isEncrypted) throw unusable(name, 'is encrypted', UNPACK);
  if (!entry.hasKnownMethod) throw unusable(name, 'is compressed with a method other than deflate', UNPACK);
  if (/\.zip$/i.test(name)) throw unusable(name, 'is an archive inside an archive', UNPACK);
}

function unpacking<T>(name: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof UnreadableError) throw unusable(name, `cannot be unpacked: ${error.message}`);
    // Buffer throws a RangeError for a field beyond the end of a structure.
    if (error instanceof RangeError) throw unusable(name, 'cannot be unpacked: it is cut off or damaged');
    throw error;
  }
}
