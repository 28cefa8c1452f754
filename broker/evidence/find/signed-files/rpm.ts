/** Extracts the OpenPGP signatures from the signature header of an rpm package. */

import { readPackets } from '../../../client/agent/openpgp/packets.ts';
import { signaturesOf } from './openpgp-signatures.ts';
import { bytesOf, type FileBytes, MIB, readRange, type SignerSignature, UnreadableError } from './reader.ts';

const LEAD_BYTES = 96;
const HEADER_MAGIC = 0x8eade801;
const ENTRY_BYTES = 16;
const MAX_ENTRIES = 256;
/** Tags with one binary signature. */
const BINARY_TAGS = new Map([
  [267, 'DSAHEADER'],
  [268, 'RSAHEADER'],
  [1002, 'SIGPGP'],
  [1005, 'SIGGPG'],
]);
/** From rpm 6: a list of signatures in base64. */
const OPENPGP_TAG = 278;

export function* rpmSignatures(file: FileBytes): Generator<SignerSignature> {
  const intro = readRange(file, LEAD_BYTES, ENTRY_BYTES);
  const entries = intro.readUInt32BE(8);
  if (intro.readUInt32BE() !== HEADER_MAGIC || entries > MAX_ENTRIES) {
    throw new UnreadableError('its signature header is damaged');
  }
  const index = readRange(file, LEAD_BYTES + ENTRY_BYTES, entries * ENTRY_BYTES);
  const store = readRange(file, LEAD_BYTES + ENTRY_BYTES + index.length, intro.readUInt32BE(12));
  for (let at = 0; at < index.length; at += ENTRY_BYTES) {
    const tag = index.readUInt32BE(at);
    const offset = index.readUInt32BE(at + 8);
    const count = index.readUInt32BE(at + 12);
    const name = BINARY_TAGS.get(tag);
    if (name !== undefined) yield* packetSignatures(readRange(bytesOf(store), offset, count, MIB), name);
    if (tag !== OPENPGP_TAG) continue;
    for (const text of store.toString('latin1', offset, offset + MIB).split('\0', count)) {
      yield* packetSignatures(Buffer.from(text, 'base64'), 'OPENPGP');
    }
  }
}

function packetSignatures(bytes: Buffer, place: string): SignerSignature[] {
  try {
    const signatures = signaturesOf(readPackets(bytes));
    if (signatures.length === 0) throw new Error(`${place} has no signature`);
    return signatures.map(({ forms }) => ({ place, forms, verifier: 'rpm' }));
  } catch (cause) {
    throw new UnreadableError((cause as Error).message, { cause });
  }
}
