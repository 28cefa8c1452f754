/** Finds the key version behind an OpenPGP key, and creates signature packets with it. */

import type { Hash } from 'node:crypto';
import { requestIdClaiming } from '../../../proto/file-claim.ts';
import { buildCertification } from '../../../proto/openpgp-certification.ts';
import {
  hashedPart,
  keyMaterial,
  SIGNING_HASHES,
  signatureBody,
  trailerOf,
  uint,
} from '../../../proto/openpgp-format.ts';
import type { WatchedKey, WatchedVersion } from '../../client.ts';
import type { Agent } from '../core/agent.ts';
import { lookUpKey } from '../core/key-lookup.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { type Packet, TAG } from './packets.ts';
import { type CertifiedKey, isNamed } from './public-keys.ts';

interface Candidate extends WatchedVersion {
  readonly watched: WatchedKey;
}

export interface Match extends Candidate {
  readonly publicKey: CertifiedKey;
}

/** Lists the versions that the settings allow: active ones first, and then the newest. */
export async function candidates(agent: Agent, settings: Settings): Promise<Candidate[]> {
  const key = settings.text('key');
  const pinned = settings.text('key-version') && settings.count('key-version');
  const keys = await agent.call(`openpgp: read ${key ?? 'the keys'}`, async (client) => {
    if (key !== undefined) return [await lookUpKey(client, key, {})];
    const { value } = await client.watchKeys({ passive: true }).next();
    if (value?.leftOff !== 0)
      throw new UsageError('there are too many keys to search: set LASTMILE_OPENPGP_KEY');
    return value.keys;
  });
  return keys
    .flatMap((watched) => watched.versions.map((version) => ({ ...version, watched })))
    .filter(({ version }) => !pinned || version === pinned)
    .sort((a, b) => Number(b.state === 'active') - Number(a.state === 'active') || b.version - a.version);
}

export function isKeyOf({ jwks }: WatchedVersion, { body }: Packet): boolean {
  return jwks.some((jwk) => keyMaterial(jwk)?.equals(body.subarray(5)));
}

/** Pairs `keys` with the versions of one key, in the order of `candidates`. @throws UsageError if there is none */
export async function matches(
  agent: Agent,
  settings: Settings,
  keys: readonly CertifiedKey[],
): Promise<Match[]> {
  const paired = (await candidates(agent, settings)).flatMap((one) =>
    keys.filter((key) => isKeyOf(one, key)).map((publicKey) => ({ ...one, publicKey })),
  );
  const user = settings.text('local-user');
  const found = paired.filter((one) => !user || user === one.watched.key || isNamed(one.publicKey, user));
  const names = [...new Set(found.map(({ watched }) => watched.key))];
  if (names.length === 1) return found;
  const file = settings.required('public-key');
  if (names.length > 1) throw new UsageError(`${file} matches ${names.join(' and ')}: name one of them`);
  if (paired.length > 0) throw new UsageError(`\`${user}\` names none of this workload's keys in ${file}`);
  const version = ['version', ...settings.list('key-version')].join(' ');
  throw new UsageError(
    `${file} matches no ${version} of ${settings.text('key') ?? "this workload's keys"}: it is for another key, or for a suspended, compromised or destroyed version`,
  );
}

/** Users need a version's certificate before it signs anything else. */
export function activationAdvice({ key, needs }: WatchedKey, version: number): string {
  return `create its certificate with --key-version ${version}, publish it, and then have an operator ${needs ? 'confirm' : 'activate'} ${key}@${version}`;
}

/** Signs with one version at one time, so that the digest stays the same during a wait for approval. */
export class Signer {
  readonly #agent: Agent;
  readonly #version: Candidate;
  readonly #algorithm: string;
  readonly #time: number;
  readonly publicKey: Packet;
  readonly hash: string;

  /** @param version without a `publicKey`, it gets one that is created at `time` @throws UsageError */
  constructor(agent: Agent, version: Candidate & Partial<Match>, time: number, hash: string | undefined) {
    const { watched, algorithms, jwks, state } = version;
    const name = `${watched.key}@${version.version}`;
    const usable = algorithms.filter((one) => SIGNING_HASHES.get(one) !== undefined);
    if (usable.length === 0)
      throw new UsageError(
        `${name} is for ${algorithms.join(', ')}: OpenPGP needs RS256/384/512 or ES256/384/512`,
      );
    if (jwks.length > 1)
      throw new UsageError(
        `${name} has a different key pair on each token: use a replicated key, or one token`,
      );
    if (jwks.length === 0) throw new Error(`${name} cannot sign: its state is ${state}`);
    const hashes = usable.flatMap((one) => SIGNING_HASHES.get(one) ?? []);
    this.hash = hash?.toUpperCase().replace('-', '') ?? hashes[0]!;
    if (!hashes.includes(this.hash))
      throw new UsageError(`${name} signs with ${hashes.join(' or ')}, not ${hash}`);
    this.publicKey = version.publicKey ?? {
      tag: TAG.key,
      body: Buffer.concat([Buffer.of(4), uint(4, time), keyMaterial(jwks[0]!)!]),
    };
    if (time < this.publicKey.body.readUInt32BE(1))
      throw new UsageError('the OpenPGP key is newer than the signing time: check the clock and --time');
    this.#agent = agent;
    this.#version = version;
    this.#algorithm = usable[hashes.indexOf(this.hash)]!;
    this.#time = time;
  }

  /** @param content the unfinished hash of what is signed @param fileSha256 goes to the audit log as a claim */
  async sign(
    type: number,
    content: Hash,
    subpackets: readonly Buffer[],
    fileSha256?: Buffer,
  ): Promise<Packet> {
    const { watched, version, state } = this.#version;
    if (state === 'pre-activation')
      throw new Error(`${watched.key}@${version} is not active yet, and can only certify its own user IDs`);
    const hashed = hashedPart(this.publicKey, type, this.hash, this.#time, subpackets);
    return this.#signDigest(hashed, content.update(trailerOf(hashed)).digest(), fileSha256);
  }

  /** Creates the self-signature of a user ID. A prepared version can too. */
  async certify(userId: Buffer, subpackets: readonly Buffer[]): Promise<Packet> {
    const { watched, version, state } = this.#version;
    const algorithm = this.#algorithm;
    const fields = { publicKey: this.publicKey.body, userId, signedAt: this.#time, subpackets };
    if (state !== 'pre-activation') {
      // A digest also works with every subpacket of an imported certificate.
      const { hashed, digest } = buildCertification(fields, algorithm);
      return this.#signDigest(hashed, digest);
    }
    const { signature } = await this.#agent.call(
      `openpgp: certify ${watched.key}@${version}`,
      (client, options) =>
        client.certifyOpenPgp({ key: watched.key, version, algorithm, ...fields }, options),
    );
    return { tag: TAG.signature, body: Buffer.from(signature) };
  }

  async #signDigest(hashed: Buffer, digest: Buffer, fileSha256?: Buffer): Promise<Packet> {
    const pinned = { key: this.#version.watched.key, version: this.#version.version };
    const { signature } = await this.#agent.call(
      `openpgp: sign with ${pinned.key}@${pinned.version}`,
      (client, options) => client.sign({ ...pinned, algorithm: this.#algorithm, digest }, options),
      fileSha256 && { requestId: requestIdClaiming(fileSha256) },
    );
    return { tag: TAG.signature, body: signatureBody(hashed, digest, signature) };
  }
}
