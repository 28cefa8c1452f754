/** Finds the key version behind an OpenPGP key, and creates signature packets with it. */

import type { Hash } from 'node:crypto';
import { requestIdClaiming } from '../../../proto/file-claim.ts';
import type { WatchedKey, WatchedVersion } from '../../client.ts';
import type { Agent } from '../core/agent.ts';
import { lookUpKey } from '../core/key-lookup.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { mpi, type Packet, SUBPACKET, subpacket, TAG, trailerOf, uint } from './packets.ts';
import { type CertifiedKey, fingerprint, isNamed, keyMaterial } from './public-keys.ts';

export const HASH_IDS: Readonly<Record<string, number>> = { SHA512: 10, SHA384: 9, SHA256: 8 };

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
    `${file} matches no ${version} of ${settings.text('key') ?? "this workload's keys"}: it is for another key, or for a compromised or destroyed version`,
  );
}

/** A version signs its own certificate, so it must be active first. */
export function activationAdvice({ key, needs }: WatchedKey, version: number): string {
  return `have an operator ${needs ? 'confirm' : 'activate'} ${key}@${version}, and create its certificate once it is active`;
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
    const usable = algorithms.filter((one) => /^[RE]S\d+$/.test(one));
    if (usable.length === 0)
      throw new UsageError(
        `${name} is for ${algorithms.join(', ')}: OpenPGP needs RS256/384/512 or ES256/384/512`,
      );
    if (jwks.length > 1)
      throw new UsageError(
        `${name} has a different key pair on each token: use a replicated key, or one token`,
      );
    if (state === 'pre-activation')
      throw new Error(`${name} cannot sign yet: ${activationAdvice(watched, version.version)}`);
    if (jwks.length === 0) throw new Error(`${name} cannot sign: its state is ${state}`);
    const hashes = usable.map((one) => `SHA${one.slice(2)}`);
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
    const issuer = fingerprint(this.publicKey);
    const area = Buffer.concat([
      subpacket(SUBPACKET.created, uint(4, this.#time)),
      subpacket(SUBPACKET.issuer, [4, ...issuer]),
      subpacket(SUBPACKET.issuerId, issuer.subarray(-8)),
      ...subpackets,
    ]);
    const hashed = Buffer.of(
      4,
      type,
      this.publicKey.body[5]!,
      HASH_IDS[this.hash]!,
      ...uint(2, area.length),
      ...area,
    );
    const digest = content.update(trailerOf(hashed)).digest();
    const pinned = { key: this.#version.watched.key, version: this.#version.version };
    const { signature } = await this.#agent.call(
      `openpgp: sign with ${pinned.key}@${pinned.version}`,
      (client, options) => client.sign({ ...pinned, algorithm: this.#algorithm, digest }, options),
      fileSha256 && { requestId: requestIdClaiming(fileSha256) },
    );
    const half = signature.length / 2;
    const integers = this.#algorithm.startsWith('RS')
      ? [signature]
      : [signature.slice(0, half), signature.slice(half)];
    const body = Buffer.concat([hashed, uint(2, 0), digest.subarray(0, 2), ...integers.map(mpi)]);
    return { tag: TAG.signature, body };
  }
}
