/** Creates and revokes OpenPGP certificates. */

import { createHash } from 'node:crypto';
import type { Agent } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { armor } from './armor.ts';
import { SUBPACKET, subpacket, TAG, TYPE, uint } from './packets.ts';
import { fingerprint, hashedKey, readKeys } from './public-keys.ts';
import { candidates, HASH_IDS, type Match, matches, Signer } from './signer.ts';

const CERTIFY_AND_SIGN = 3;
const [UNSPECIFIED, SUPERSEDED] = [0, 1];

/** With `--public-key`, keeps that key's creation time, and so its fingerprint. */
export async function certify(agent: Agent, settings: Settings, time: number): Promise<string> {
  const userId = Buffer.from(settings.required('user-id').trim());
  if (!/^\P{Cc}{1,255}$/u.test(`${userId}`))
    throw new UsageError('--user-id: give one line of up to 255 characters');
  const key = settings.required('key');
  const version = settings.text('public-key')
    ? await primaryKey(agent, settings)
    : (await candidates(agent, settings))[0];
  if (version === undefined) throw new UsageError(`${key} has no version ${settings.text('key-version')}`);
  const signer = new Signer(agent, version, time, settings.text('digest-algo'));
  const content = Buffer.concat([
    hashedKey(signer.publicKey),
    Buffer.of(0xb4),
    uint(4, userId.length),
    userId,
  ]);
  const signature = await signer.sign(TYPE.userId, createHash(signer.hash).update(content), [
    subpacket(SUBPACKET.keyFlags, [CERTIFY_AND_SIGN]),
    subpacket(SUBPACKET.preferredHashes, Object.values(HASH_IDS)),
  ]);
  const hex = fingerprint(signer.publicKey).toString('hex').toUpperCase();
  agent.log(`openpgp: certified ${key}@${version.version} with the fingerprint ${hex}`);
  return armor('PUBLIC KEY BLOCK', [signer.publicKey, { tag: TAG.userId, body: userId }, signature]);
}

/** Returns the whole certificate with its revocation, because apt and sqv cannot merge a bare one. */
export async function revoke(agent: Agent, settings: Settings, time: number): Promise<string> {
  const match = await primaryKey(agent, settings);
  const { publicKey } = match;
  const signer = new Signer(agent, match, time, settings.text('digest-algo'));
  const signature = await signer.sign(TYPE.revocation, createHash(signer.hash).update(hashedKey(publicKey)), [
    subpacket(SUBPACKET.revocationReason, [settings.flag('superseded') ? SUPERSEDED : UNSPECIFIED]),
  ]);
  return armor('PUBLIC KEY BLOCK', [publicKey, signature, ...publicKey.certificate.slice(1)]);
}

async function primaryKey(agent: Agent, settings: Settings): Promise<Match> {
  const file = settings.required('public-key');
  const found = await matches(agent, settings, readKeys(file));
  const first = found[0]!;
  if (found.some(({ publicKey }) => !publicKey.body.equals(first.publicKey.body)))
    throw new UsageError(
      `${file} has several certificates of ${first.watched.key}: choose with --key-version or --local-user`,
    );
  if (first.publicKey.tag === TAG.key) return first;
  throw new UsageError(
    `${first.watched.key} is a subkey in ${file}: only its primary key can certify or revoke it`,
  );
}
