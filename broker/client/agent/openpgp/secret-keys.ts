/** Converts a secret key that GnuPG exported to PKCS#8, the format that tokens unwrap (RFC 9580, section 5.5.3). */

import { createDecipheriv, createHash, createPrivateKey } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { isMisplacedSecret, NAMES_NO_FILE, readSecretFileSync } from '../../../common/text/secret-path.ts';
import { CURVES, ECDSA, RSA } from '../../../proto/openpgp-format.ts';
import { describeError } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { HASH_NAMES } from './components.ts';
import { type Packet, Reader, TAG } from './packets.ts';
import { hasId, hexFingerprint, readPacketFile } from './public-keys.ts';

const PROTECTION = { none: 0, cfbWithSha1: 254 } as const;
const S2K = { iterated: 3, absent: 101 } as const;
const AES_KEY_BYTES: Readonly<Record<number, number>> = { 7: 16, 8: 24, 9: 32 };

type Jwk = Record<string, string>;

interface SecretKey {
  readonly publicKey: Packet;
  /** What follows the public key in the packet. */
  readonly secret: Buffer;
  /** @param numbers the decrypted secret integers */
  jwk(numbers: Reader): Jwk;
}

/** Runs without a broker, on the machine that has the key. @throws UsageError */
export function convertSecretKey(settings: Settings, file: string): void {
  const output = settings.required('output');
  if (isMisplacedSecret('.', file)) throw new UsageError(`the secret key ${NAMES_NO_FILE}`);
  try {
    const key = chosenKey(readPacketFile(file), settings.text('local-user'));
    const jwk = key.jwk(new Reader(unlocked(key.secret, settings.text('passphrase-file'))));
    const pem = createPrivateKey({ key: jwk, format: 'jwk' }).export({ type: 'pkcs8', format: 'pem' });
    // An existing file would keep its permissions.
    writeFileSync(output, pem, { mode: 0o600, flag: 'wx' });
  } catch (error) {
    throw new UsageError(`cannot convert ${file}: ${describeError(error)}`);
  }
}

function chosenKey(packets: readonly Packet[], id: string | undefined): SecretKey {
  const secret = packets.filter(({ tag }) => tag === TAG.secretKey || tag === TAG.secretSubkey);
  if (secret.length === 0)
    throw new Error('it has no secret key: export the secret key, not the certificate');
  const keys = secret.flatMap(({ body }) => readSecretKey(body) ?? []);
  if (keys.length === 0)
    throw new Error('only version 4 RSA and NIST ECDSA keys can sign through Lastmile: create a new key');
  const [key, another] = keys.filter(({ publicKey }) => id === undefined || hasId(publicKey, id));
  if (key !== undefined && another === undefined) return key;
  const known = keys.map(({ publicKey }) => hexFingerprint(publicKey)).join(', ');
  throw new Error(`choose one of its RSA or ECDSA keys with --local-user: ${known}`);
}

/** Returns undefined for an unsupported version or algorithm. */
function readSecretKey(body: Buffer): SecretKey | undefined {
  const reader = new Reader(body);
  const header = reader.take(6);
  if (header[0] !== 4) return undefined;
  let jwk: SecretKey['jwk'] | undefined;
  if (header[5] === RSA) jwk = readRsa(reader);
  if (header[5] === ECDSA) jwk = readEcdsa(reader);
  const secret = reader.rest();
  return jwk && { publicKey: { tag: TAG.key, body: body.subarray(0, -secret.length) }, secret, jwk };
}

function readRsa(reader: Reader): SecretKey['jwk'] {
  const n = integer(reader);
  const e = integer(reader);
  return (numbers) => {
    const d = integer(numbers);
    // OpenPGP stores the inverse of its first prime, and PKCS#1 that of its second.
    const q = integer(numbers);
    const p = integer(numbers);
    const qi = integer(numbers);
    if (p * q !== n) throw new Error('the key is damaged: export it again');
    const parts = Object.entries({ n, e, d, p, q, qi, dp: d % (p - 1n), dq: d % (q - 1n) });
    return { kty: 'RSA', ...Object.fromEntries(parts.map(([name, value]) => [name, base64url(value)])) };
  };
}

function readEcdsa(reader: Reader): SecretKey['jwk'] | undefined {
  const oid = reader.take(reader.uint(1)).toString('hex');
  const crv = Object.keys(CURVES).find((name) => CURVES[name]?.slice(2) === oid);
  if (crv === undefined) return undefined;
  const point = reader.mpi().subarray(1);
  const width = point.length >> 1;
  const x = point.toString('base64url', 0, width);
  const y = point.toString('base64url', width);
  return (numbers) => ({ kty: 'EC', crv, x, y, d: base64url(integer(numbers), width) });
}

function integer(reader: Reader): bigint {
  return BigInt(`0x0${reader.mpi().toString('hex')}`);
}

function base64url(value: bigint, width = Math.ceil(value.toString(16).length / 2)): string {
  return Buffer.from(value.toString(16).padStart(2 * width, '0'), 'hex').toString('base64url');
}

/** Returns the secret integers, after checking their checksum. */
function unlocked(secret: Buffer, passphraseFile: string | undefined): Buffer {
  const reader = new Reader(secret);
  const protection = reader.uint(1);
  if (protection === PROTECTION.none) {
    const numbers = reader.take(secret.length - 3);
    if (numbers.reduce((sum, byte) => sum + byte, 0) % 65_536 === reader.uint(2)) return numbers;
    throw new Error('the key is damaged: export it again');
  }
  const keyBytes = AES_KEY_BYTES[reader.uint(1)];
  const s2k = reader.uint(1);
  const hash = HASH_NAMES[reader.uint(1)];
  if (s2k === S2K.absent) throw new Error('the secret key is on a smart card, or was not exported');
  if (protection !== PROTECTION.cfbWithSha1 || s2k !== S2K.iterated || !keyBytes || !hash)
    throw new Error(
      'its encryption is not supported: import it into GnuPG 2.2 or later, and export it again',
    );
  if (passphraseFile === undefined) throw new Error('the key is encrypted: give --passphrase-file');
  const [passphrase = ''] = readSecretFileSync(passphraseFile).split(/\r?\n/);
  const salted = Buffer.concat([reader.take(8), Buffer.from(passphrase)]);
  const key = derivedKey(hash, salted, reader.uint(1), keyBytes);
  const plain = createDecipheriv(`aes-${8 * keyBytes}-cfb`, key, reader.take(16)).update(reader.rest());
  const numbers = plain.subarray(0, -20);
  if (createHash('sha1').update(numbers).digest().equals(plain.subarray(-20))) return numbers;
  throw new Error('the passphrase is wrong, or the key is damaged');
}

/** The iterated and salted string-to-key function (section 3.7.1.3). */
function derivedKey(hash: string, salted: Buffer, codedCount: number, keyBytes: number): Buffer {
  const count = (16 + (codedCount & 15)) << ((codedCount >> 4) + 6);
  const input = Buffer.alloc(Math.max(count, salted.length), salted);
  let key = Buffer.alloc(0);
  for (let zeros = 0; key.length < keyBytes; zeros++)
    key = Buffer.concat([key, createHash(hash).update(Buffer.alloc(zeros)).update(input).digest()]);
  return key.subarray(0, keyBytes);
}
