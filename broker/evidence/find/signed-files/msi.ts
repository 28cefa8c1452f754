/** Extracts the Authenticode signatures from a Windows Installer package, which is a compound file (MS-CFB). */

import { blockSignatures } from './cms.ts';
import {
  bytesOf,
  type FileBytes,
  MAX_BLOCK_BYTES,
  readRange,
  type SignerSignature,
  UnreadableError,
} from './reader.ts';

const SIGNATURE_NAME = '\x05DigitalSignature\0';
const END_OF_CHAIN = 0xfffffffe;
const NO_ENTRY = 0xffffffff;
const ENTRY_BYTES = 128;
const MINI_SECTOR_BYTES = 64;
/** Shorter streams are stored in the root entry's stream. */
const MINI_STREAM_CUTOFF = 4096;

export function* msiSignatures(file: FileBytes): Generator<SignerSignature> {
  const header = readRange(file, 0, 512);
  const streamAt = streamsOf(file, header);
  const directory = streamAt(header.readUInt32LE(48));
  const entry = signatureEntry(directory);
  if (entry === undefined) return;
  const start = entry.readUInt32LE(116);
  if (entry.readUInt32LE(120) >= MINI_STREAM_CUTOFF) {
    yield* blockSignatures(streamAt(start), 'Authenticode', 'authenticode');
    return;
  }
  const miniStream = bytesOf(streamAt(directory.readUInt32LE(116)));
  const miniTable = streamAt(header.readUInt32LE(60));
  const block = chain(
    start,
    (sector) => readRange(miniStream, sector * MINI_SECTOR_BYTES, MINI_SECTOR_BYTES),
    (sector) => miniTable.readUInt32LE(4 * sector),
  );
  yield* blockSignatures(block, 'Authenticode', 'authenticode');
}

/** Returns a function that reads the stream that starts in a sector. */
function streamsOf(file: FileBytes, header: Buffer): (start: number) => Buffer {
  const sectorBytes = 2 ** header.readUInt16LE(30);
  if (sectorBytes !== 512 && sectorBytes !== 4096) throw new UnreadableError('its header is damaged');
  const read = (sector: number) => readRange(file, (sector + 1) * sectorBytes, sectorBytes);
  // The DIFAT lists the sectors of the allocation table. It starts in the header, and each further sector links to the next.
  const more = chain(
    header.readUInt32LE(68),
    (sector) => read(sector).subarray(0, -4),
    (sector) => read(sector).readUInt32LE(sectorBytes - 4),
  );
  const difat = Buffer.concat([header.subarray(76), more]);
  const next = (sector: number) => {
    const tableSector = difat.readUInt32LE(4 * Math.floor((4 * sector) / sectorBytes));
    return read(tableSector).readUInt32LE((4 * sector) % sectorBytes);
  };
  return (start) => chain(start, read, next);
}

/** The size limit also ends a chain that loops. */
function chain(start: number, read: (sector: number) => Buffer, next: (sector: number) => number): Buffer {
  const sectors: Buffer[] = [];
  let bytes = 0;
  for (let sector = start; sector < END_OF_CHAIN; sector = next(sector)) {
    const content = read(sector);
    bytes += content.length;
    if (bytes > MAX_BLOCK_BYTES) throw new UnreadableError('a stream in it loops or is too large');
    sectors.push(content);
  }
  return Buffer.concat(sectors);
}

/** Searches only the tree of the root's children, because an embedded package has its own signature. */
function signatureEntry(directory: Buffer): Buffer | undefined {
  // Iterating a set visits the members that are added meanwhile, each once.
  const ids = new Set([directory.readUInt32LE(76)]);
  for (const id of ids) {
    if (id === NO_ENTRY) continue;
    const entry = readRange(bytesOf(directory), id * ENTRY_BYTES, ENTRY_BYTES);
    if (entry.toString('utf16le', 0, 64).startsWith(SIGNATURE_NAME)) return entry;
    ids.add(entry.readUInt32LE(68)).add(entry.readUInt32LE(72));
  }
  return undefined;
}
