/** Builds signed files around given signature bytes. test/counterparts/ covers the files of the real tools. */

import { crc32, deflateRawSync } from 'node:zlib';
import { writePackets } from '../../../broker/client/agent/openpgp/packets.ts';
import { encodeDer } from '../../../broker/common/text/der.ts';
import { mpi, uint } from '../../../broker/proto/openpgp-format.ts';
import { windowsExecutable } from '../../counterparts/unsigned-files.ts';

const hex = (text: string) => Buffer.from(text, 'hex');
const u16 = (value: number) => uint(2, value).reverse();
const u32 = (value: number) => uint(4, value).reverse();
const u64 = (value: number) => Buffer.concat([u32(value), u32(0)]);
const prefixed = (...parts: Buffer[]) => Buffer.concat([u32(Buffer.concat(parts).length), ...parts]);

export const NESTED = '060a2b060104018237020401';
export const TIMESTAMP = '060b2a864886f70d010910020e';

/** Encodes a constructed value with an indefinite length. */
export const ber = (tag: number, ...parts: Uint8Array[]) =>
  Buffer.concat([Buffer.of(tag, 0x80), ...parts, hex('0000')]);

/** @param unsigned values of unsigned attributes, by their encoded identifier in hex */
export function signerInfo(signature: Buffer, unsigned: Record<string, Buffer> = {}): Buffer {
  const attributes = Object.entries(unsigned).map(([id, value]) =>
    encodeDer(0x30, hex(id), encodeDer(0x31, value)),
  );
  const rest = attributes.length === 0 ? [] : [encodeDer(0xa1, ...attributes)];
  return encodeDer(0x30, hex('020101300030003000'), encodeDer(4, signature), ...rest);
}

export function signedData(signers: Buffer[], encode = encodeDer, ...pieces: Buffer[]): Buffer {
  const attached = pieces.length === 0 ? [] : [encode(0xa0, encode(0x24, ...pieces))];
  const content = encode(0x30, hex('06092a864886f70d010701'), ...attached);
  const body = encode(0x30, hex('0201013100'), content, encode(0xa0, hex('3000')), encode(0x31, ...signers));
  return encode(0x30, hex('06092a864886f70d010702'), encode(0xa0, body));
}

/** Node's own ZIP writer is experimental, and prints a warning. */
export function zip(files: Record<string, Buffer>, method: 'store' | 'deflate' = 'deflate'): Buffer {
  const version = u16(20);
  const utf8Names = u16(0x800);
  const startOf2020 = hex('00002150');
  const members: Buffer[] = [];
  const records: Buffer[] = [];
  let offset = 0;
  for (const [path, bytes] of Object.entries(files)) {
    const name = Buffer.from(path);
    const data = method === 'store' ? bytes : deflateRawSync(bytes);
    const header = Buffer.concat([
      ...[version, utf8Names, u16(method === 'store' ? 0 : 8), startOf2020],
      ...[u32(crc32(bytes)), u32(data.length), u32(bytes.length), u16(name.length), u16(0)],
    ]);
    const member = Buffer.concat([hex('504b0304'), header, name, data]);
    members.push(member);
    records.push(Buffer.concat([hex('504b0102'), version, header, Buffer.alloc(10), u32(offset), name]));
    offset += member.length;
  }
  const directory = Buffer.concat(records);
  const count = u16(records.length);
  const end = [hex('504b0506'), u32(0), count, count, u32(directory.length), u32(offset), u16(0)];
  return Buffer.concat([...members, directory, ...end]);
}

export function jar(block: Buffer, method?: 'store'): Buffer {
  return zip({ 'META-INF/A.SF': hex('00'), 'META-INF/A.RSA': block }, method);
}

/** @param signatures by the block ID of their scheme */
export function apk(signatures: Record<number, Buffer>): Buffer {
  const pairs = Object.entries(signatures).map(([id, signature]) => {
    const range = Buffer.alloc(Number(id) === 0x7109871a ? 0 : 8);
    const signer = prefixed(prefixed(hex('01')), range, prefixed(prefixed(u32(0x103), prefixed(signature))));
    return Buffer.concat([u64(8 + signer.length), u32(Number(id)), prefixed(signer)]);
  });
  const size = u64(Buffer.concat(pairs).length + 24);
  const block = Buffer.concat([size, ...pairs, size, Buffer.from('APK Sig Block 42')]);
  const archive = zip({ 'AndroidManifest.xml': hex('00') });
  const directory = archive.readUInt32LE(archive.length - 6);
  archive.writeUInt32LE(directory + block.length, archive.length - 6);
  return Buffer.concat([archive.subarray(0, directory), block, archive.subarray(directory)]);
}

export function exe(...blocks: Buffer[]): Buffer {
  const file = windowsExecutable();
  const entries = blocks.map((block) =>
    Buffer.concat([u32(8 + block.length), hex('00020200'), block, Buffer.alloc(-block.length & 7)]),
  );
  Buffer.concat([u32(file.length), u32(Buffer.concat(entries).length)]).copy(file, 0x40 + 24 + 112 + 32);
  return Buffer.concat([file, ...entries]);
}

/** @param tag 268 holds one binary RSA signature, and 278 a list in base64 */
export function rpm(signature: Buffer, tag = 268): Buffer {
  const packet = writePackets([
    { tag: 2, body: Buffer.concat([hex('04000108'), Buffer.alloc(6), mpi(signature)]) },
  ]);
  const store = tag === 278 ? Buffer.from(`${packet.toString('base64')}\0`) : packet;
  const fields = [0x8eade801, 0, 1, store.length, tag, 7, 0, tag === 278 ? 1 : store.length];
  return Buffer.concat([hex('edabeedb'), Buffer.alloc(92), ...fields.map((field) => uint(4, field)), store]);
}
