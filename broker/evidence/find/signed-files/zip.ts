/**
 * Reads a ZIP archive's directory and single entries (PKWARE's APPNOTE, section 4.3). Node's ZIP API is experimental,
 * and hides the directory's offset, which locates an APK's signatures.
 */

import { crc32, inflateRawSync } from 'node:zlib';
import { bytesOf, type FileBytes, MIB, readRange, UnreadableError } from './reader.ts';

const LOCAL_HEADER = 0x04034b50;
const DIRECTORY_HEADER = 0x02014b50;
const ZIP64_END = 0x06064b50;
const END = 'PK\x05\x06';
const END_BYTES = 22;
/** The ZIP64 end record and its locator. */
const ZIP64_END_BYTES = 56 + 20;
const MAX_COMMENT_BYTES = 0xffff;
const IN_ZIP64_FIELD = 0xffffffff;
const STORED = 0;
const DEFLATED = 8;
const ENCRYPTED_FLAG = 1;
const MAX_DIRECTORY_BYTES = 64 * MIB;
const MAX_ENTRY_BYTES = MIB;

interface ZipDirectory {
  readonly start: number;
  readonly length: number;
  /** The length of a prefix, such as a launch script, that the archive's offsets do not count. */
  readonly shift: number;
}

export interface ZipEntry {
  readonly name: string;
  /** The unpacked size, which may be false. It is 2^32 - 1 if only the ZIP64 field has it. */
  readonly statedSize: number;
  readonly isEncrypted: boolean;
  /** Whether the entry is stored or deflated. */
  readonly hasKnownMethod: boolean;
  /** @throws UnreadableError if the entry is damaged, encrypted or too large */
  content(): Buffer;
}

/** Returns the offset of the end record in `tail`, if the record and its comment end exactly there. */
export function exactZipEnd(tail: Buffer): number | undefined {
  const at = tail.lastIndexOf(END, -END_BYTES, 'latin1');
  if (at < 0 || at + END_BYTES > tail.length) return undefined;
  return at + END_BYTES + tail.readUInt16LE(at + 20) === tail.length ? at : undefined;
}

export function zipDirectory(file: FileBytes): ZipDirectory {
  const tailStart = Math.max(0, file.size - ZIP64_END_BYTES - END_BYTES - MAX_COMMENT_BYTES);
  const tail = readRange(file, tailStart, file.size - tailStart);
  const at = tail.lastIndexOf(END, -END_BYTES, 'latin1');
  if (at < 0) throw new UnreadableError('it has no directory, so it may be cut off');
  const zip64 = at - ZIP64_END_BYTES;
  const isZip64 = zip64 >= 0 && tail.readUInt32LE(zip64) === ZIP64_END;
  const length = isZip64 ? Number(tail.readBigUInt64LE(zip64 + 40)) : tail.readUInt32LE(at + 12);
  const stated = isZip64 ? Number(tail.readBigUInt64LE(zip64 + 48)) : tail.readUInt32LE(at + 16);
  const start = tailStart + (isZip64 ? zip64 : at) - length;
  // In a truncated archive, the last end record may be that of an archive inside it.
  const mayHavePrefix = exactZipEnd(tail) === at && readRange(file, 0, 4).readUInt32LE() !== LOCAL_HEADER;
  if (start !== stated && !mayHavePrefix) throw new UnreadableError('it is cut off or damaged');
  return { start, length, shift: start - stated };
}

export function* zipEntries(file: FileBytes, { start, length, shift }: ZipDirectory): Generator<ZipEntry> {
  const directory = readRange(file, start, length, MAX_DIRECTORY_BYTES);
  let at = 0;
  while (at < directory.length) {
    const header = directory.subarray(at);
    if (header.readUInt32LE() !== DIRECTORY_HEADER) throw new UnreadableError('its directory is damaged');
    const nameEnd = 46 + header.readUInt16LE(28);
    const extraEnd = nameEnd + header.readUInt16LE(30);
    const name = header.toString('utf8', 46, nameEnd);
    yield {
      name,
      statedSize: header.readUInt32LE(24),
      isEncrypted: (header.readUInt16LE(8) & ENCRYPTED_FLAG) !== 0,
      hasKnownMethod: [STORED, DEFLATED].includes(header.readUInt16LE(10)),
      content: () => contentOf(file, header, header.subarray(nameEnd, extraEnd), shift),
    };
    at += extraEnd + header.readUInt16LE(32);
  }
}

function contentOf(file: FileBytes, header: Buffer, extra: Buffer, shift: number): Buffer {
  let taken = 0;
  const [, packedBytes = 0, offset = 0] = [24, 20, 42].map((field) => {
    const value = header.readUInt32LE(field);
    return value === IN_ZIP64_FIELD ? Number(zip64Field(extra).readBigUInt64LE(8 * taken++)) : value;
  });
  const local = readRange(file, shift + offset, 30);
  const start = shift + offset + local.length + local.readUInt16LE(26) + local.readUInt16LE(28);
  const packed = readRange(file, start, packedBytes, MAX_ENTRY_BYTES);
  const content = header.readUInt16LE(10) === STORED ? packed : inflated(packed);
  if (crc32(content) !== header.readUInt32LE(16)) throw new UnreadableError('an entry has a wrong checksum');
  return content;
}

function zip64Field(extra: Buffer): Buffer {
  let at = 0;
  while (extra.readUInt16LE(at) !== 1) at += 4 + extra.readUInt16LE(at + 2);
  return readRange(bytesOf(extra), at + 4, extra.readUInt16LE(at + 2));
}

/** The limit applies to the output, because the stated size may be false. */
function inflated(packed: Buffer): Buffer {
  try {
    return inflateRawSync(packed, { maxOutputLength: MAX_ENTRY_BYTES });
  } catch (cause) {
    throw new UnreadableError(`an entry is damaged or expands beyond ${MAX_ENTRY_BYTES / MIB} MiB`, {
      cause,
    });
  }
}
