/** Reads signature files, and tells one that Lastmile may have written from those of other tools by its form alone. */

import { isUtf8 } from 'node:buffer';
import { ecdsaFromDer } from '../../keys/algorithms.ts';
import { readBinaryFile } from '../input/binary-input.ts';
import type { OutputForm } from '../input/derived-output.ts';
import type { CliContext } from '../shared/context.ts';

/** The broker's limit. An ML-DSA-87 signature has 4627 bytes. */
const MAX_SIGNATURE_BYTES = 5120;

/** Ed25519 and ECDSA as r‖s, then RSA, then ML-DSA. */
const RAW_LENGTHS = [64, 96, 132, 256, 384, 512, 2420, 3309, 4627];
const CURVE_BYTES = [32, 48, 66];
const TEXT_ENCODINGS = ['hex', 'base64', 'base64url'] as const;

/** It is not verified, because the signature of an earlier build no longer fits the file. */
export const SIGNATURE_FORM: OutputForm = {
  noun: 'signature',
  maxBytes: 2 * MAX_SIGNATURE_BYTES + 1,
  matches: (content) => decodings(content).some(isSignature),
};

/** Reverses `encodeResult`, which writes the bytes themselves, or one line of text with its line feed. */
function decodings(content: Buffer): Buffer[] {
  const text = content.toString('latin1');
  const decoded = TEXT_ENCODINGS.flatMap((encoding) => {
    const bytes = Buffer.from(text.trimEnd(), encoding);
    return `${bytes.toString(encoding)}\n` === text ? [bytes] : [];
  });
  return [content, ...decoded];
}

function isSignature(bytes: Buffer): boolean {
  if (CURVE_BYTES.some((size) => ecdsaFromDer(bytes, size) !== undefined)) return true;
  if (!RAW_LENGTHS.includes(bytes.length)) return false;
  return !isText(bytes) && !isOpenPgp(bytes);
}

function isText(bytes: Buffer): boolean {
  return isUtf8(bytes) && !/\p{Cc}/u.test(bytes.toString().replaceAll(/\s/g, ''));
}

/** Recognises one signature packet, as `gpg --detach-sign` writes it (RFC 9580, section 4.2). */
function isOpenPgp(bytes: Buffer): boolean {
  const isVersion = (at: number): boolean => [3, 4, 5, 6].includes(bytes.readUInt8(at));
  const tag = bytes.readUInt8(0);
  if (tag === 0x89) return bytes.readUInt16BE(1) === bytes.length - 3 && isVersion(3);
  if (tag === 0x88 || tag === 0xc2) return bytes.readUInt8(1) === bytes.length - 2 && isVersion(2);
  return false;
}

export function readSignature(context: CliContext, file: string): Promise<Buffer> {
  return readBinaryFile(context, file, 'signature', MAX_SIGNATURE_BYTES);
}
