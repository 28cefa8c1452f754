import { createHash, createPrivateKey, generateKeyPairSync, privateEncrypt } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { stubAgent } from '../../../../test/fakes/agent/stub-agent.ts';
import {
  hashedKey,
  hashedPart,
  mpi,
  signatureBody,
  subpacket,
  trailerOf,
  uint,
} from '../../../proto/openpgp-format.ts';
import { armor, dearmor } from './armor.ts';
import { OPENPGP } from './command.ts';
import { type Packet, readSignature, SUBPACKET, TAG, TYPE, writePackets } from './packets.ts';
import { hexFingerprint } from './public-keys.ts';

const CREATED = 1_600_000_000;
const YEAR = 365 * 86_400;
const LATER = CREATED + 2 * YEAR;
const SHA256_INFO = Buffer.from('3031300d060960864801650304020105000420', 'hex');
const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const jwks = [publicKey.export({ format: 'jwk' })];
const KEY = { key: 'release', versions: [{ version: 1, state: 'active', algorithms: ['RS256'], jwks }] };
const signDigest = (digest) => privateEncrypt(privateKey, Buffer.concat([SHA256_INFO, digest]));
const sign = vi.fn(async ({ digest }) => ({ signature: signDigest(digest) }));
const folder = mkdtempSync(join(tmpdir(), 'openpgp-'));
const [INPUT, OUTPUT] = [join(folder, 'in'), join(folder, 'out')];
const OTHER = { tag: TAG.key, body: Buffer.of(6, 0, 0, 0, 1, 27, 1) };
const SUBKEY = { tag: TAG.subkey, body: Buffer.of(4, 0, 0, 0, 1, 22, 1) };
const THIRD_PARTY = { tag: TAG.signature, body: Buffer.of(3, 5, 0x10) };
const userId = (text: string) => ({ tag: TAG.userId, body: Buffer.from(text) });
const block = (packets) => armor('PUBLIC KEY BLOCK', packets);
let original: Packet[];

async function run(action: string[], flags: string[]) {
  const args = ['--target', 'unused', '--key', 'release', '--output', OUTPUT, ...flags];
  const { agent } = await stubAgent(OPENPGP.options, args, [KEY], { sign, getPublicKey: vi.fn() });
  await OPENPGP.run(action, agent.settings, async () => agent);
  return dearmor(readFileSync(OUTPUT, 'utf8'));
}
function amend(file: Packet[] | string | Buffer, flags: string, action = 'certificate') {
  writeFileSync(INPUT, Array.isArray(file) ? writePackets(file) : file);
  return run([action], ['--public-key', INPUT, ...`--time ${LATER} ${flags}`.trim().split(' ')]);
}
function selfSigned(type: number, name: string | undefined, time: number, subpackets: Buffer[] = []) {
  const hashed = hashedPart(original[0], type, 'SHA256', time, subpackets);
  const subject = name ? [Buffer.of(0xb4), uint(4, name.length), Buffer.from(name)] : [];
  const covered = Buffer.concat([hashedKey(original[0]), ...subject, trailerOf(hashed)]);
  const digest = createHash('sha256').update(covered).digest();
  return { tag: TAG.signature, body: signatureBody(hashed, digest, signDigest(digest)) };
}
const lifetimes = (packets: Packet[]) =>
  packets
    .filter(({ tag }) => tag === TAG.signature)
    .map(({ body }) => readSignature(body).subpackets.get(SUBPACKET.keyLifetime)?.readUInt32BE());

beforeEach(async () => {
  vi.stubEnv('LASTMILE_GRPC_TARGET', undefined);
  original = await run(['certificate'], ['--user-id', 'a', '--expires', '1y', '--time', `${CREATED}`]);
  sign.mockClear();
});
afterAll(() => rmSync(folder, { recursive: true }));

it('adds a user ID before the subkeys, and keeps every packet and certificate', async () => {
  const amended = await amend([OTHER, ...original, THIRD_PARTY, SUBKEY], '--user-id b');
  expect(amended).toEqual([OTHER, ...original, THIRD_PARTY, userId('b'), expect.anything(), SUBKEY]);
});

it('keeps the other certificates when it revokes one', async () => {
  expect((await amend([...original, OTHER], '', 'revoke')).toSpliced(1, 1)).toEqual([...original, OTHER]);
});

it("gives a new user ID the primary one's flags, preferences and expiry, without making it primary", async () => {
  const kept = [subpacket(0x80 | 27, [1]), subpacket(11, [9, 7]), subpacket(9, uint(4, 5 * YEAR))];
  const primary = selfSigned(TYPE.userId, 'a', CREATED + 1, [...kept, subpacket(25, [1])]);
  const newer = [userId('b'), selfSigned(TYPE.userId, 'b', CREATED + 2)];
  const amended = await amend([...original, primary, ...newer], '--user-id c');
  expect(amended.at(-1)).toEqual(selfSigned(TYPE.userId, 'c', LATER, kept));
});

it.each([
  ['2y', 4 * YEAR],
  ['2030-01-01', Date.UTC(2030, 0) / 1000 - CREATED],
  ['never', undefined],
])('extends every user ID in all copies of an expired certificate to %s', async (when, lifetime) => {
  const second = await amend(original, `--user-id b --time ${CREATED}`);
  const amended = await amend([...original, ...second], `--expires ${when}`);
  expect(lifetimes(amended)).toEqual([YEAR, lifetime, YEAR, lifetime]);
});

it('extends an expiry that a direct-key signature states', async () => {
  const direct = selfSigned(TYPE.directKey, undefined, CREATED, [subpacket(9, uint(4, YEAR))]);
  const amended = await amend(original.toSpliced(1, 0, direct), '--expires 1y');
  expect(amended[2]).toEqual(selfSigned(TYPE.directKey, undefined, LATER, [subpacket(9, uint(4, 3 * YEAR))]));
});

it('does not renew a revoked or unsigned user ID', async () => {
  const revoked = [TYPE.userIdRevocation, TYPE.userId].map((type) => selfSigned(type, 'b', CREATED));
  await amend([...original, userId('b'), ...revoked, userId('c')], '--expires 1y');
  expect(sign).toHaveBeenCalledOnce();
});

it('does not renew a forged self-signature', async () => {
  await expect(amend([...original, userId('forged'), original[2]], '--expires 1y')).rejects.toThrow(
    'a self-signature on the user ID "forged" does not verify',
  );
  expect(sign).not.toHaveBeenCalled();
});

it('keeps the expiry when it replaces the only user ID, which is revoked', async () => {
  const amended = await amend(
    [...original, selfSigned(TYPE.userIdRevocation, 'a', CREATED + 1)],
    '--user-id b',
  );
  expect(lifetimes(amended).at(-1)).toBe(YEAR);
});

it('does not certify the other fingerprint that a damaged creation time gives', async () => {
  original[0].body[4] ^= 1;
  await expect(amend(original, '--user-id b')).rejects.toThrow('is damaged');
});

it('does not publish a secret subkey', async () => {
  const secret = { ...SUBKEY, tag: TAG.secretSubkey };
  await expect(amend([...original, secret], '--user-id b')).rejects.toThrow('has a private key');
});

it.each([
  ['no valid BEGIN line', () => block(original) + block([OTHER]).slice(1)],
  ['checksum', () => block(original) + block([OTHER]).replace(/^=.*/m, '=AAAA')],
  ['mixes binary', () => Buffer.concat([writePackets([OTHER]), Buffer.from(block(original))])],
])('does not lose or rewrite a damaged neighbour: %s', async (message, file) => {
  await expect(amend(file(), '--user-id b')).rejects.toThrow(message);
});

it.each([
  ['', 'give --user-id, --expires or both'],
  ...['6m', '0', '2031-02-30', '01/02/2031'].map((when) => [`--expires ${when}`, 'YYYY-MM-DD']),
  ['--expires 2021-01-01', 'not in the future'],
  ['--expires 100y', '2106'],
  [`--expires 2y --time ${CREATED}`, 'later than the self-signature'],
  ['--expires 2y --subkey 01234567', hexFingerprint(SUBKEY)],
  [`--expires 2y --subkey ${hexFingerprint(SUBKEY)}`, 'has no self-signature'],
])('signs nothing for `certificate %s`', async (flags, message) => {
  await expect(amend([...original, SUBKEY], flags)).rejects.toThrow(message);
  expect(sign).not.toHaveBeenCalled();
});

it('converts a secret key only into a new private file', async () => {
  const jwk = privateKey.export({ format: 'jwk' });
  const numbers = Buffer.concat(
    [jwk.d, jwk.q, jwk.p, jwk.qi].map((one) => mpi(Buffer.from(one, 'base64url'))),
  );
  const sum = numbers.reduce((total, byte) => total + byte, 0) % 65_536;
  const body = Buffer.concat([original[0].body, Buffer.of(0), numbers, uint(2, sum)]);
  writeFileSync(INPUT, writePackets([{ tag: TAG.secretKey, body }]));
  await expect(run(['convert', INPUT], [])).rejects.toThrow('exists');
  rmSync(OUTPUT);
  await run(['convert', INPUT], []);
  expect(createPrivateKey(readFileSync(OUTPUT)).export({ format: 'jwk' })).toEqual(jwk);
  expect(statSync(OUTPUT).mode & 0o777).toBe(0o600);
});
