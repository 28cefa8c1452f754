/** Signs JWTs whose header identifies the key, and selects the key version that has a certificate. */

import type { X509Certificate } from 'node:crypto';
import { statSync } from 'node:fs';
import { dirname } from 'node:path';
import { publicKeyOfJwk } from '../../../base/jwk.ts';
import type { SignedJwt, SignJwtInput, WatchedKey, WatchedVersion } from '../../client.ts';
import type { Agent } from '../core/agent.ts';
import { acknowledgeNext, lookUpKey } from '../core/key-lookup.ts';
import { UsageError } from '../core/settings.ts';
import { chainOf, fileOf, readCertificates, validityProblem } from '../pkcs11/certificates.ts';

export function jwtPart(jwt: string, part: 0 | 1): Record<string, unknown> {
  return JSON.parse(Buffer.from(jwt.split('.')[part]!, 'base64url').toString());
}

export async function signJwt(agent: Agent, input: SignJwtInput, artefact: string): Promise<SignedJwt> {
  return await agent.call(
    `token: sign with ${input.key}`,
    (client, options) => client.signJwt(input, options),
    { context: { artefact } },
  );
}

/** @throws if a signature could come from any of several key pairs, which no certificate or bound token can follow */
export async function singleKeyPair(agent: Agent, key: string): Promise<WatchedKey> {
  const watched = await agent.call(`token: read ${key}`, (client, options) =>
    lookUpKey(client, key, options),
  );
  if ((watched.versions.findLast(({ state }) => state === 'active')?.jwks.length ?? 0) <= 1) return watched;
  throw new Error(`${key} has a different key pair on each token: use a replicated key, or a single token`);
}

/** Returns the newest active version that has a valid certificate in the file or folder `path`. */
export async function certifiedVersion(
  agent: Agent,
  key: string,
  path: string,
): Promise<{ version: number; certificate: Buffer }> {
  const isFolder = statSync(path, { throwIfNoEntry: false })?.isDirectory();
  if (isFolder === undefined) throw new UsageError(`--client-certificate: ${path} does not exist`);
  const warn = (message: string): void => void (message.includes(path) && agent.log(`token: ${message}`));
  const certificates = (await readCertificates(isFolder ? path : dirname(path), warn)).filter(
    (one) => isFolder || fileOf(one) === path,
  );
  const certificateOf = ({ jwks: [jwk] }: WatchedVersion): X509Certificate | undefined => {
    const [found] = jwk ? chainOf(publicKeyOfJwk(jwk), certificates) : [];
    const problem = found && validityProblem(found);
    if (problem) warn(`the certificate in ${fileOf(found)} ${problem}`);
    return problem ? undefined : found;
  };
  const watched = await singleKeyPair(agent, key);
  for (const one of watched.versions.filter(({ state }) => state === 'active').reverse()) {
    const certificate = certificateOf(one)?.raw;
    if (certificate === undefined) continue;
    const next = watched.versions.findLast(({ state }) => state === 'active' || state === 'pre-activation')!;
    if (certificateOf(next)) await acknowledgeNext(agent.client, watched, {});
    else warn(`register a certificate for ${key}@${next.version}, and add it to ${path}`);
    return { version: one.version, certificate };
  }
  throw new Error(
    `${path} has no valid certificate (.pem, .crt, .cer or .der) of an active version of ${key}`,
  );
}
