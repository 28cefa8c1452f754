/** Extracts the Authenticode signatures from the certificate table of a Windows executable (PE). */

import { blockSignatures } from './cms.ts';
import { bytesOf, type FileBytes, readRange, type SignerSignature, UnreadableError } from './reader.ts';

const HEADER_POINTER = 0x3c;
/** The offset of the data directories in the optional header, by its magic: PE32 and PE32+. */
const DIRECTORIES_AT = new Map([
  [0x10b, 96],
  [0x20b, 112],
]);
const CERTIFICATE_TABLE = 4;

/** One bare signature in 65,536 starts with `MZ`, so the pointer to the PE header must be plausible too. */
export function isPe(head: Buffer): boolean {
  if (head.toString('latin1', 0, 2) !== 'MZ' || head.length < HEADER_POINTER + 4) return false;
  return head.readUInt32LE(HEADER_POINTER) <= 0xffff;
}

export function* peSignatures(file: FileBytes): Generator<SignerSignature> {
  const table = certificateTable(file);
  let at = 0;
  while (at < table.length) {
    // WIN_CERTIFICATE: the length includes a header of 8 bytes, and entries are aligned to 8 bytes.
    const length = table.readUInt32LE(at);
    yield* blockSignatures(readRange(bytesOf(table), at + 8, length - 8), 'Authenticode', 'authenticode');
    at += Math.ceil(length / 8) * 8;
  }
}

function certificateTable(file: FileBytes): Buffer {
  const start = readRange(file, HEADER_POINTER, 4).readUInt32LE();
  const header = readRange(file, start, 26);
  const directoriesAt = DIRECTORIES_AT.get(header.readUInt16LE(24));
  if (header.toString('latin1', 0, 4) !== 'PE\0\0' || directoriesAt === undefined) {
    throw new UnreadableError('it has no valid PE header');
  }
  const directories = start + 24 + directoriesAt;
  if (readRange(file, directories - 4, 4).readUInt32LE() <= CERTIFICATE_TABLE) return Buffer.alloc(0);
  const entry = readRange(file, directories + 8 * CERTIFICATE_TABLE, 8);
  return readRange(file, entry.readUInt32LE(), entry.readUInt32LE(4));
}
