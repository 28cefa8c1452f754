/** Reads the published test vectors, whose format is in docs/reference/cryptography.md. */

import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export const VECTORS_PATH = fileURLToPath(
  new URL('../../../deploy/test-vectors/ciphertexts.json', import.meta.url),
);

export interface VectorKey {
  readonly name: string;
  readonly version: 1;
  readonly algorithm: 'A256GCM' | 'RSA-OAEP-256';
  readonly key: string;
}

export interface Vector {
  readonly name: string;
  readonly format: 'direct' | 'transit' | 'recovery-record' | 'envelope';
  readonly input: readonly (string | number)[];
  readonly context?: Readonly<Record<string, string>> | undefined;
  readonly associatedData?: string | undefined;
  readonly passcode?: string | undefined;
  readonly refuseAesEnvelopeV3?: boolean | undefined;
  readonly plaintext?: string | undefined;
  readonly plaintextSha256?: string | undefined;
  readonly invalid?: string | undefined;
}

export interface VectorFile {
  readonly keys: readonly VectorKey[];
  readonly vectors: readonly Vector[];
}

export const readVectors = (): VectorFile => JSON.parse(readFileSync(VECTORS_PATH, 'utf8'));

export const fromHex = (text = ''): Buffer => Buffer.from(text, 'hex');

export function inputOf({ input }: Vector): Buffer {
  return Buffer.concat(input.map((part) => (typeof part === 'number' ? Buffer.alloc(part) : fromHex(part))));
}

/** Reverses `inputOf`, and writes each long run of zero bytes as its length. */
export function encodeInput(bytes: Buffer): Vector['input'] {
  const parts = bytes.toString('latin1').split(/(\0{64,})/);
  return parts
    .map((part, i) => (i % 2 === 1 ? part.length : Buffer.from(part, 'latin1').toString('hex')))
    .filter((part) => part !== '');
}
