/** Defines the options for an encryption context and for ciphertexts that Lastmile did not produce. */

import { InvalidArgumentError } from 'commander';
import { type EncryptionContext, encryptionContextProblem } from '../../base/context-limits.ts';
import { hasLostBytes } from '../../base/decode.ts';
import type { DecryptInput } from '../../client/client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { positiveInteger } from './arguments.ts';

export interface EncryptionFlags {
  readonly associatedData?: string;
  readonly encryptionContext?: EncryptionContext;
}

export interface RawFlags {
  readonly raw?: boolean;
  readonly keyVersion?: number;
  readonly ivBytes?: string;
}

export function encryptionContextOptions(description: string) {
  return { '--encryption-context <name=value>': { help: `${description} (repeatable)`, parse: addPair } };
}

function addPair(text: string, earlier: EncryptionContext = {}): EncryptionContext {
  const [, name, value = ''] = /^([^=]*)=(.*)$/s.exec(text) ?? [];
  if (name === undefined) throw new InvalidArgumentError('expected NAME=VALUE, such as customer=acme');
  const pairs = { ...earlier, [name]: value };
  const problem = Object.hasOwn(earlier, name) ? 'the name is given twice' : encryptionContextProblem(pairs);
  if (problem !== undefined) throw new InvalidArgumentError(problem);
  return pairs;
}

/** Parses new associated data. A decryption skips this check, so that stored ciphertexts still open. */
export function newAssociatedData(text: string): string {
  // Node replaces every invalid byte alike, so different values would become equal.
  if (hasLostBytes(text)) throw new InvalidArgumentError('it is not valid UTF-8: convert it with `iconv`');
  return text;
}

/** Returns the request fields that a ciphertext authenticates. */
export function authenticatedFields({ associatedData = '', encryptionContext }: EncryptionFlags): {
  readonly associatedData: Uint8Array;
  readonly encryptionContext?: EncryptionContext;
} {
  return { associatedData: Buffer.from(associatedData), ...(encryptionContext && { encryptionContext }) };
}

export function aesV3Options(purpose: string) {
  return {
    '--allow-aes-envelope-v3': `${purpose} envelopes of version 3 under an AES key, which can be forged`,
    '--refuse-aes-envelope-v3': 'has no effect',
  };
}

export const RAW_OPTIONS = {
  '--raw': 'read data that Lastmile did not encrypt: AES-GCM IV, ciphertext and tag, or one RSA-OAEP block',
  '--key-version <n>': { help: 'with --raw, the key version that decrypts', parse: positiveInteger },
  '--iv-bytes <n>': {
    help: 'with --raw, the length of the IV (default: 12)',
    choices: ['12', '13', '14', '15', '16'],
  },
} as const;

export function checkRawOptions(flags: RawFlags): void {
  if (flags.raw && flags.keyVersion === undefined)
    throw new CliError(EXIT.usage, '--raw needs --key-version, because the data does not name its key');
  if (!flags.raw && (flags.keyVersion ?? flags.ivBytes) !== undefined)
    throw new CliError(EXIT.usage, '--key-version and --iv-bytes need --raw');
}

/** Returns the request fields for a raw record. Without an IV, the broker takes the first 12 bytes of an AES record. */
export function rawFields(record: Uint8Array, flags: RawFlags): Pick<DecryptInput, 'ciphertext' | 'raw'> {
  const iv = record.subarray(0, Number(flags.ivBytes ?? 0));
  return { ciphertext: record.subarray(iv.length), raw: { version: flags.keyVersion!, iv } };
}
