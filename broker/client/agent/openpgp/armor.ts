/** Reads and writes OpenPGP's ASCII armor (RFC 9580, section 6). */

import { pastedPemBlocks } from '../../../common/text/pem.ts';
import { uint } from '../../../proto/openpgp-format.ts';
import { type Packet, readPackets, writePackets } from './packets.ts';

/** Includes the optional CRC-24, without which rpm and older GnuPG reject a block. */
export function armor(label: 'SIGNATURE' | 'PUBLIC KEY BLOCK', packets: readonly Packet[]): string {
  const bytes = writePackets(packets);
  const lines = bytes.toString('base64').replace(/.{1,64}/g, '$&\n');
  return `-----BEGIN PGP ${label}-----\n\n${lines}=${checksum(bytes)}\n-----END PGP ${label}-----\n`;
}

function checksum(bytes: Buffer): string {
  let crc = 0xb704ce;
  for (const byte of bytes) {
    crc ^= byte << 16;
    for (let bit = 0; bit < 8; bit++) crc = (crc << 1) ^ (crc & 0x800000 ? 0x1864cfb : 0);
  }
  return uint(3, crc).toString('base64');
}

/**
 * Returns the packets of all blocks, which may be indented or among other text.
 * @param complete for a file that is written again, which would lose a skipped block and hide a wrong checksum
 * @throws Error
 */
export function dearmor(text: string, { complete = false } = {}): Packet[] {
  const blocks = pastedPemBlocks(text.replaceAll('\u00a0', ' ')).filter(({ label }) =>
    label.startsWith('PGP '),
  );
  if (complete && (text.replace(/^[ \t]*#.*/gm, '').match(/END\sPGP\s/g) ?? []).length > blocks.length)
    throw new Error('a block has no valid BEGIN line: copy it again');
  return blocks.flatMap(({ label, body }) => {
    if (body === undefined) throw new Error(`the ${label} has no END line`);
    // Headers have a colon, and the padding and the checksum start with an equals sign.
    const base64 = body.replace(/^.*:.*$/gm, '').split('=')[0]!;
    const stray = /[^A-Za-z0-9+/\s]/u.exec(base64);
    if (stray)
      throw new Error(`the ${label} has ${JSON.stringify(stray[0])}, which is not base64: copy it again`);
    const bytes = Buffer.from(base64, 'base64');
    const stated = /=([A-Za-z0-9+/]{4})\s*$/.exec(body)?.[1];
    if (complete && stated !== undefined && stated !== checksum(bytes))
      throw new Error(`the ${label} does not match its checksum: copy it again`);
    return readPackets(bytes);
  });
}
