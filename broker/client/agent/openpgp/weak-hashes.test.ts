import { createPublicKey, generateKeyPairSync, privateEncrypt, sign as signData } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { stubAgent } from '../../../../test/fakes/agent/stub-agent.ts';
import {
  hashedPart,
  keyMaterial,
  signatureBody,
  subpacket,
  trailerOf,
  uint,
} from '../../../proto/openpgp-format.ts';
import { OPENPGP } from './command.ts';
import { Certificate, HASH_NAMES } from './components.ts';
import { type Packet, readSignature, SUBPACKET, TAG, TYPE, writePackets } from './packets.ts';
import { readPacketFile } from './public-keys.ts';

const CREATED = 1_600_000_000;
const [MD5, SHA1, RIPEMD160, SHA256] = [1, 2, 3, 8];
const SHA256_INFO = Buffer.from('3031300d060960864801650304020105000420', 'hex');
const MAY_SIGN = subpacket(SUBPACKET.keyFlags, [3]);
const folder = mkdtempSync(join(tmpdir(), 'openpgp-'));
const at = (name: string) => join(folder, name);

function keyOf(key: string, tag: number) {
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 1024 });
  const jwk = createPublicKey(privateKey).export({ format: 'jwk' });
  const packet = { tag, body: Buffer.concat([Buffer.of(4), uint(4, CREATED), keyMaterial(jwk)]) };
  const versions = [{ version: 1, state: 'active', algorithms: ['RS256'], jwks: [jwk] }];
  return { key, versions, privateKey, packet };
}
const PRIMARY = keyOf('primary', TAG.key);
const SUBKEY = keyOf('subkey', TAG.subkey);

function signature(signer, type: number, subject: Packet, hashId: number, subpackets: Buffer[]): Packet {
  const hashed = hashedPart(signer.packet, type, 'SHA256', CREATED, subpackets);
  hashed[3] = hashId;
  const content = new Certificate(PRIMARY.packet, []).content({ subject, packets: [] });
  const value = signData(HASH_NAMES[hashId], Buffer.concat([content, trailerOf(hashed)]), signer.privateKey);
  return { tag: TAG.signature, body: signatureBody(hashed, Buffer.alloc(2), value) };
}
function userId(name: string, hashId: number, subpackets: Buffer[] = []): Packet[] {
  const subject = { tag: TAG.userId, body: Buffer.from(name) };
  return [subject, signature(PRIMARY, TYPE.userId, subject, hashId, [MAY_SIGN, ...subpackets])];
}
const direct = (hashId: number, subpackets = [MAY_SIGN]) => [
  signature(PRIMARY, TYPE.directKey, PRIMARY.packet, hashId, subpackets),
];
function subkey(hashId: number, backHashId: number): Packet[] {
  const { body } = signature(SUBKEY, TYPE.backSignature, SUBKEY.packet, backHashId, []);
  const subpackets = [MAY_SIGN, subpacket(SUBPACKET.embeddedSignature, body)];
  return [SUBKEY.packet, signature(PRIMARY, TYPE.subkeyBinding, SUBKEY.packet, hashId, subpackets)];
}
const publish = (parts: Packet[][]) =>
  writeFileSync(at('old'), writePackets([PRIMARY.packet, ...parts.flat()]));

/** Returns the log. */
async function run(action: string[], flags: string[], keys = [PRIMARY, SUBKEY]) {
  const sign = async ({ key, digest }) => ({
    signature: privateEncrypt(
      keys.find((one) => one.key === key).privateKey,
      Buffer.concat([SHA256_INFO, digest]),
    ),
  });
  const methods = { sign, getPublicKey: vi.fn() };
  const { agent, log } = await stubAgent(OPENPGP.options, ['--target', 'unused', ...flags], keys, methods);
  await OPENPGP.run(action, agent.settings, async () => agent);
  return log.join('\n');
}
const signWith = (key: string, file: string) =>
  run(
    ['sign', at(file)],
    ['--public-key', at(file), '--output', at('signature')],
    [key === 'primary' ? PRIMARY : SUBKEY],
  );
const renew = (keys?) =>
  run(
    ['certificate'],
    ['--key', 'primary', '--public-key', at('old'), '--expires', 'never', '--output', at('new')],
    keys,
  );

beforeEach(() => void vi.stubEnv('LASTMILE_GRPC_TARGET', undefined));
afterAll(() => rmSync(folder, { recursive: true }));

it.each([
  ['an MD5 user ID', 'primary', [userId('a', MD5)], /self-signatures .* use MD5/],
  ['several user IDs', 'primary', [userId('a', SHA1), userId('b', RIPEMD160)], /use RIPEMD-160/],
  ['a direct-key signature', 'primary', [direct(SHA1)], /use SHA-1/],
  ['a strong signature without flags', 'primary', [direct(SHA256, []), userId('a', SHA1)], /use SHA-1/],
  ["a subkey's primary key", 'subkey', [userId('a', SHA1), subkey(SHA256, SHA256)], /self-signatures/],
  ['a binding', 'subkey', [userId('a', SHA256), subkey(SHA1, SHA256)], /the binding .* uses SHA-1/],
  ['a back-signature', 'subkey', [userId('a', SHA256), subkey(SHA256, SHA1)], /back-signature .* SHA-1/],
  ['every signature', 'subkey', [direct(SHA1), userId('a', SHA1), subkey(SHA1, SHA1)], /SHA-1/],
])('signs with a warning about a weak hash until one renewal: %s', async (_, key, parts, warning) => {
  publish(parts);
  expect(await signWith(key, 'old')).toMatch(warning);
  expect(await renew()).not.toContain('warning');
  expect(await signWith(key, 'new')).toBe('');
});

it('does not warn about weak signatures that sqv does not need', async () => {
  publish([userId('a', SHA1), userId('b', SHA256), subkey(SHA1, SHA1)]);
  expect(await signWith('primary', 'old')).toBe('');
});

it('advises an expiry that is no earlier than the present one', async () => {
  publish([userId('a', SHA1, [subpacket(SUBPACKET.keyLifetime, uint(4, 4_000_000_000 - CREATED))])]);
  expect(await signWith('primary', 'old')).toContain('--expires 2096-10-03 ');
});

it('replaces the back-signature, so that the new binding has only one', async () => {
  publish([userId('a', SHA1), subkey(SHA1, SHA1)]);
  await renew();
  const { hashed } = readSignature(readPacketFile(at('new')).at(-1).body);
  expect(hashed.filter(([type]) => type === SUBPACKET.embeddedSignature)).toHaveLength(1);
});

it('renews the rest with a warning if the workload cannot use the subkey', async () => {
  publish([userId('a', SHA1), subkey(SHA1, SHA1)]);
  expect(await renew([PRIMARY])).toMatch(/keeps its SHA-1 back-signature.*import the subkey/);
  expect(await signWith('primary', 'new')).toBe('');
  expect(await signWith('subkey', 'new')).toContain('the back-signature');
});
