/** Has the broker verify a signature, which an older key version may have made with another algorithm. */

import { createHash, type Hash } from 'node:crypto';
import { schemeOf, signedHashOf } from '../../../hsm-adapters/algorithms.ts';
import { contextOf } from '../../../policy/names/request-context.ts';
import type { Content, LastmileClient } from '../../client/client.ts';
import type { ByteSource } from '../../client/envelope/byte-source.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { type Verdict, verdictOf } from '../../client/verification.ts';
import { optionalVersion } from '../input/arguments.ts';
import {
  algorithmForDigest,
  fitsMessage,
  hashAll,
  largeInputHash,
  signedContent,
  soleAlgorithm,
} from '../input/content.ts';
import type { CONTEXT_OPTIONS } from '../input/context-options.ts';
import type { Answer } from '../runner/answer.ts';
import type { FlagsOf } from '../shared/options.ts';
import { assertVerified, verifiedLine } from '../shared/verdict.ts';

interface Flags extends FlagsOf<typeof CONTEXT_OPTIONS> {
  readonly algorithm?: string | undefined;
  readonly keyVersion?: number | undefined;
  readonly digest?: boolean | undefined;
  readonly der?: boolean | undefined;
}

type Attempt = Content & { readonly algorithm?: string; readonly signatureFormat?: 'raw' };
type Attempts = readonly [Attempt, ...Attempt[]];

export async function verifyOnline(
  client: LastmileClient,
  signed: { readonly key: string; readonly signature: Uint8Array },
  source: ByteSource,
  flags: Flags,
): Promise<Answer> {
  const { key } = signed;
  const signatureFormat = flags.der === true ? 'der' : 'raw';
  const request = { ...signed, ...optionalVersion(flags.keyVersion), signatureFormat } as const;
  const verdict = await firstMatch(await attemptsFor(client, key, source, flags), (attempt) =>
    client.verify({ ...request, ...attempt }, { context: contextOf(flags) }).catch(verdictOf),
  );
  return {
    json: { key, ...verdict },
    text: () => verifiedLine(key, verdict),
    verdict: () => assertVerified('signature', key, verdict),
  };
}

/** Returns one attempt, except for a large input, which needs one for each algorithm of the trusted versions. */
async function attemptsFor(
  client: LastmileClient,
  key: string,
  source: ByteSource,
  flags: Flags,
): Promise<Attempts> {
  const current = await firstAlgorithm(client, key, flags);
  const isDigest = flags.digest === true;
  if (flags.algorithm !== undefined) {
    return [{ algorithm: current, ...(await signedContent(source, current, isDigest)) }];
  }
  if (flags.keyVersion !== undefined) return [await signedContent(source, current, isDigest)];
  if (!isDigest && (await fitsMessage(source))) return [await signedContent(source, current, false)];
  const trusted = new Set([current, ...(await trustedAlgorithms(client, key))]);
  const hashing = [...trusted].filter((algorithm) => signedHashOf(algorithm) !== undefined);
  if (isDigest) {
    const algorithm = (await algorithmForDigest(source, hashing)) ?? current;
    return [await signedContent(source, algorithm, true)];
  }
  const [first = current, ...others] = hashing;
  return await digestAttempts(source, first, others);
}

/** A key without an active version still verifies with its deactivated ones. */
async function firstAlgorithm(client: LastmileClient, key: string, flags: Flags): Promise<string> {
  try {
    return await soleAlgorithm(client, key, flags.keyVersion, flags.algorithm);
  } catch (error) {
    if (flags.keyVersion !== undefined) throw error;
    if (!(error instanceof LastmileError) || error.reason !== 'KEY_UNUSABLE') throw error;
    const [newest] = await trustedAlgorithms(client, key);
    if (newest === undefined) throw error;
    return newest;
  }
}

async function digestAttempts(source: ByteSource, first: string, others: string[]): Promise<Attempts> {
  const hashes = new Map<string, Hash>();
  const hashFor = (algorithm: string): Hash =>
    hashes.getOrInsertComputed(largeInputHash(algorithm), (name) => createHash(name));
  await hashAll(source, [...new Set([first, ...others].map(hashFor))]);
  const attempt = (algorithm: string): Attempt => ({
    algorithm,
    digest: hashFor(algorithm).copy().digest(),
    // `--der` concerns only the ECDSA versions.
    ...(schemeOf(algorithm) !== 'ecdsa' && { signatureFormat: 'raw' }),
  });
  return [attempt(first), ...others.map(attempt)];
}

/** Newest first. */
async function trustedAlgorithms(client: LastmileClient, key: string): Promise<string[]> {
  const { value } = await client.watchKeys({ keys: [key], passive: true }).next();
  const versions = value?.keys[0]?.versions ?? [];
  return versions
    .filter(({ state }) => state === 'active' || state === 'deactivated')
    .toReversed()
    .flatMap(({ algorithms }) => algorithms);
}

async function firstMatch(
  [first, ...others]: Attempts,
  verify: (attempt: Attempt) => Promise<Verdict>,
): Promise<Verdict> {
  let verdict = await verify(first);
  for (const attempt of others) {
    if (verdict.valid) break;
    const next = await verify(attempt).catch(skipDenied);
    if (next?.valid || next?.versionsUntried) verdict = next;
  }
  return verdict;
}

/** The broker's own search also skips an older version that the policy denies. */
function skipDenied(error: unknown): undefined {
  if (error instanceof LastmileError && error.reason === 'POLICY_DENIED') return undefined;
  throw error;
}
