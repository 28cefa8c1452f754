/** Serves Transit's "export key" for public keys. OpenBao reads the public key of an external key there. */

import type { CallOptions, LastmileClient, WatchedKey, WatchedVersion } from '../../client.ts';
import { lookUpKey } from '../core/key-lookup.ts';
import { type Aliases, keyInPath } from './key-names.ts';
import { Parameters, Refusal } from './parameters.ts';
import { describeKey, latestVersion, listedVersions } from './read-key.ts';
import type { Route } from './routes.ts';

const PREFIX = '/v1/transit/export/';
const PUBLIC_KEY_PATH = /^public-key\/([\w%./-]+?)(?:\/(latest|v?\d+))?\/?(?:\?(.*))?$/;
const FORMATS = ['der', 'pem', 'raw'] as const;
type Format = (typeof FORMATS)[number];

/** @returns undefined if the URL is no export @throws Refusal */
export function exportRoute(url: string, aliases: Aliases): Route | undefined {
  if (!url.startsWith(PREFIX)) return undefined;
  const [, name, wanted, query] = PUBLIC_KEY_PATH.exec(url.slice(PREFIX.length)) ?? [];
  if (name === undefined) {
    throw new Refusal(`unsupported path: only public keys are exported, at ${PREFIX}public-key/KEY`, 404);
  }
  const parameters = new Parameters(Object.fromEntries(new URLSearchParams(query)), ['format']);
  const format = parameters.choice('format', FORMATS);
  return {
    methods: ['GET'],
    parameters: [],
    async run({ client, options: { signal } }) {
      const limits = signal ? { signal } : {};
      // Unlike "read key", this acknowledges no next version: OpenBao exports before it signs, but never follows a rotation.
      const watched = await lookUpKey(client, keyInPath(name, aliases), limits);
      const keys: Record<number, string> = {};
      for (const version of selectVersions(watched, wanted)) {
        keys[version.version] = await encode(client, watched.key, version, format, limits);
      }
      return { name: watched.key, type: describeKey(watched).type, keys };
    },
  };
}

/** Refuses with 400, as Vault does. OpenBao's client reads 404 as an empty success. */
function selectVersions(watched: WatchedKey, wanted: string | undefined): readonly WatchedVersion[] {
  const { key, versions } = watched;
  const listed = listedVersions(watched);
  if (wanted === undefined) {
    if (listed.length === 0) throw new Refusal(`${key} has no version whose public key is still trusted`);
    return listed;
  }
  if (wanted === 'latest') {
    const latest = latestVersion(listed);
    if (latest === undefined) throw new Refusal(`${key} has no active version: name a version`);
    return [latest];
  }
  const number = Number(wanted.replace('v', ''));
  const found = versions.find(({ version }) => version === number);
  if (found === undefined) throw new Refusal(`${key} has no version ${number}`);
  if (!listed.includes(found)) {
    throw new Refusal(`${key}@${number} is ${found.state}, and its public key is no longer trusted`);
  }
  return [found];
}

async function encode(
  client: LastmileClient,
  key: string,
  { version, jwks }: WatchedVersion,
  format: Format | undefined,
  limits: CallOptions,
): Promise<string> {
  const [jwk] = jwks;
  if (jwk === undefined) throw new Refusal(`${key}@${version} has no public key`);
  // One public key would reject the other tokens' signatures.
  if (jwks.length > 1) {
    throw new Refusal(
      `${key}@${version} has ${jwks.length} key pairs, one on each token: use a key that is replicated, or on one token`,
    );
  }
  const raw = rawPublicKey(jwk);
  const chosen = format ?? (raw === undefined ? 'pem' : 'raw');
  if (chosen === 'raw') {
    if (raw === undefined) {
      throw new Refusal('only Ed25519 and ML-DSA keys have a raw format: use der or pem');
    }
    return raw.toString('base64');
  }
  const { pem } = await client.getPublicKey({ key, version, passive: true }, limits);
  return chosen === 'pem' ? pem : pem.replace(/-----[A-Z ]+-----|\s/g, '');
}

function rawPublicKey(jwk: WatchedVersion['jwks'][number]): Buffer | undefined {
  if (jwk['kty'] === 'OKP') return Buffer.from(String(jwk['x']), 'base64url');
  if (jwk['kty'] === 'AKP') return Buffer.from(String(jwk['pub']), 'base64url');
  return undefined;
}
