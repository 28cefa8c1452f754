/** Prepares the input and the algorithm for signing or verification. */

import { createHash, type Hash } from 'node:crypto';
import { HASH_BYTES, type HashName, schemeOf, signedHashOf } from '../../../hsm-adapters/algorithms.ts';
import type { Content, LastmileClient } from '../../client/client.ts';
import type { ByteSource } from '../../client/envelope/byte-source.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { MAX_MESSAGE_BYTES } from '../../evidence/shared/message-limit.ts';
import { binaryValue } from './binary-input.ts';

/** Returns the message itself up to 1 MiB, and otherwise its locally computed digest. */
export async function signedContent(
  source: ByteSource,
  algorithm: string,
  isDigest: boolean,
): Promise<Content> {
  if (isDigest) return { digest: await givenDigest(source, algorithm) };
  if (await fitsMessage(source)) return { message: await source.read(MAX_MESSAGE_BYTES) };
  const digest = createHash(largeInputHash(algorithm));
  await hashAll(source, [digest]);
  return { digest: digest.digest() };
}

export async function fitsMessage(source: ByteSource): Promise<boolean> {
  return (await source.peek(MAX_MESSAGE_BYTES + 1)).length <= MAX_MESSAGE_BYTES;
}

/** @throws CliError if the algorithm takes no digest */
export function largeInputHash(algorithm: string): HashName {
  const hash = signedHashOf(algorithm);
  if (hash !== undefined) return hash;
  throw new CliError(EXIT.usage, `the input is above 1 MiB, and ${algorithm} signs whole messages`, {
    advice: 'sign a digest of it as the message, or use an ECDSA or RSA key',
  });
}

/** Reads the input once, into each of the hashes. */
export async function hashAll(source: ByteSource, hashes: readonly Hash[]): Promise<void> {
  await source.lendRest((piece) => {
    for (const hash of hashes) hash.update(piece);
  });
}

/** Returns the one of `algorithms` whose digests are as long as the input, which stays unread. */
export async function algorithmForDigest(
  source: ByteSource,
  algorithms: readonly string[],
): Promise<string | undefined> {
  const { length } = binaryValue(await source.peek(MAX_MESSAGE_BYTES), 'the input', 'digest');
  return algorithms.find((algorithm) => HASH_BYTES[largeInputHash(algorithm)] === length);
}

async function givenDigest(source: ByteSource, algorithm: string): Promise<Buffer> {
  const hash = signedHashOf(algorithm);
  if (hash === undefined) throw new CliError(EXIT.usage, `${algorithm} signs messages, not digests`);
  const content = await source.read(MAX_MESSAGE_BYTES);
  const digest = binaryValue(content, 'the input', 'digest');
  if (digest.length === HASH_BYTES[hash]) return digest;
  const expected = `a digest for ${algorithm} has ${HASH_BYTES[hash]} bytes`;
  if (digest !== content) {
    throw new CliError(EXIT.usage, `${expected}, this input is the hex or base64 of ${digest.length}`, {
      advice: `hash the file with ${hash}sum; a key with \`anyDigest\` takes another hash only in binary`,
    });
  }
  // The broker decides whether an ECDSA key accepts the other hashes.
  if (schemeOf(algorithm) === 'ecdsa' && Object.values<number>(HASH_BYTES).includes(digest.length)) {
    return digest;
  }
  throw new CliError(EXIT.usage, `${expected}, this input has ${digest.length}`);
}

export async function soleAlgorithm(
  client: LastmileClient,
  key: string,
  version: number | undefined,
  given: string | undefined,
): Promise<string> {
  if (given !== undefined) return given;
  const { algorithms } = await client.getPublicKey({
    key,
    all: true,
    passive: true,
    ...(version === undefined ? {} : { version }),
  });
  if (algorithms.length === 1) return algorithms[0]!;
  throw new CliError(EXIT.usage, `\`${key}\` has more than one algorithm`, {
    advice: `choose with --algorithm: ${algorithms.join(', ')}`,
  });
}
