/** Extracts the signatures from OpenPGP signature files, clear-signed text and armored certificates. */

import { encodingOf } from '../../../base/decode.ts';
import { dearmor } from '../../../client/agent/openpgp/armor.ts';
import { canonicalText } from '../../../client/agent/openpgp/clear-text.ts';
import { type Packet, readPackets, readSignature, TAG } from '../../../client/agent/openpgp/packets.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { textIn } from '../../shared/der-items.ts';

interface OpenPgpSignature {
  /** The signature as a token may have returned it. There are several, because OpenPGP strips leading zeros. */
  readonly forms: readonly Buffer[];
  readonly content: Buffer | undefined;
}

/** In hex: a packet header, version 4, a document's signature type, and the key and hash algorithms. */
const BINARY = /^(?:88..|89....|c2..(?:..)?)040[01](?:01|11|13|16)0[289ab]/;
const CLEAR_SIGNED =
  /^-----BEGIN PGP SIGNED MESSAGE-----.*?\n[ \t\r]*\n(.*?)(?<=\n)(-----BEGIN PGP SIGNATURE-----.*)/s;

/** Returns undefined for a file in another format. @throws CliError if it is damaged */
export function openPgpSignatures(file: Buffer, name: string): OpenPgpSignature[] | undefined {
  const isBinary = BINARY.test(file.toString('hex', 0, 8));
  const text = isBinary ? '' : (textIn(file, name) ?? '');
  if (!isBinary && !/^[ \t]*-----BEGIN PGP /m.test(text)) return undefined;
  try {
    if (isBinary) return signaturesOf(readPackets(file));
    if (!text.includes('-----BEGIN PGP SIGNED MESSAGE-----')) return signaturesOf(dearmor(text));
    // Signed text need not be UTF-8, so keep its bytes, unless the file was saved as UTF-16.
    const exact = (encodingOf(file) === 'utf-8' ? file : Buffer.from(text)).toString('latin1');
    const fromFirstAscii = exact.replace(/^[\x80-\xff]+/, '');
    return fromFirstAscii.split(/(?<=\n)(?=-----BEGIN PGP SIGNED MESSAGE-----)/).flatMap((message) => {
      // Without a signature block, the expression would take quadratic time to fail.
      const match = message.includes('\n-----BEGIN PGP SIGNATURE-----') ? CLEAR_SIGNED.exec(message) : null;
      const [, signed, block = message] = match ?? [];
      const content = signed === undefined ? undefined : canonicalText(signed.replace(/(?<=^|\n)- /g, ''));
      return signaturesOf(dearmor(block), content);
    });
  } catch (error) {
    throw new CliError(EXIT.usage, `${name}: ${(error as Error).message}`);
  }
}

export function signaturesOf(packets: readonly Packet[], text?: Buffer): OpenPgpSignature[] {
  return packets
    .filter(({ tag }) => tag === TAG.signature)
    .map(({ body }) => {
      const { integers, trailer } = readSignature(body);
      const longest = integers.reduce((most, { length }) => Math.max(most, length), 0);
      const padded = (zeros: number): Buffer =>
        Buffer.concat(
          integers.slice(0, 2).flatMap((one) => [Buffer.alloc(longest + zeros - one.length), one]),
        );
      return { forms: [0, 1, 2, 3, 4].map(padded), content: text && Buffer.concat([text, trailer]) };
    });
}
