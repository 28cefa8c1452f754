/** Converts key versions to OpenPGP public keys, and reads those of existing certificates. */

import { createHash } from 'node:crypto';
import { decodeText } from '../../../common/text/decode.ts';
import { readBytesSync } from '../../../common/text/read-file.ts';
import { describeError } from '../core/agent.ts';
import { UsageError } from '../core/settings.ts';
import { dearmor } from './armor.ts';
import { mpi, type Packet, readPackets, readSignature, SUBPACKET, TAG, TYPE, uint } from './packets.ts';

const [RSA, ECDSA] = [1, 19];
const MAY_SIGN = 2;
/** Object identifiers, each after its length. */
const CURVES: Readonly<Record<string, string>> = {
  'P-256': '082a8648ce3d030107',
  'P-384': '052b81040022',
  'P-521': '052b81040023',
};

/** A primary key or a subkey. Its body is the version, four bytes of creation time, and the `keyMaterial`. */
export interface CertifiedKey extends Packet {
  /** The whole certificate, which starts with the primary key. */
  readonly certificate: readonly Packet[];
}

/** Returns the algorithm and the numbers of a key packet, or undefined for an unsupported key type. */
export function keyMaterial(jwk: Readonly<Record<string, unknown>>): Buffer | undefined {
  const part = (name: string): Buffer => Buffer.from(String(jwk[name]), 'base64url');
  if (jwk['kty'] === 'RSA') return Buffer.concat([uint(1, RSA), mpi(part('n')), mpi(part('e'))]);
  const curve = CURVES[String(jwk['crv'])];
  if (curve === undefined) return undefined;
  return Buffer.of(ECDSA, ...Buffer.from(curve, 'hex'), ...mpi(Buffer.of(4, ...part('x'), ...part('y'))));
}

/** Returns a key as fingerprints and signatures hash it. */
export function hashedKey({ body }: Packet): Buffer {
  return Buffer.concat([Buffer.of(0x99), uint(2, body.length), body]);
}

export function fingerprint(key: Packet): Buffer {
  return createHash('sha1').update(hashedKey(key)).digest();
}

/** Reads armored or binary certificates. They grant nothing, so their signatures are not verified. @throws UsageError */
export function readKeys(file: string): CertifiedKey[] {
  try {
    const bytes = readBytesSync(file, 16 << 20);
    const isBinary = bytes[0]! >= 0x80 && bytes[0]! <= (0xc0 | TAG.key) && !bytes.includes('-----BEGIN PGP');
    const keys: CertifiedKey[] = [];
    let certificate: Packet[] = [];
    for (const packet of isBinary ? readPackets(bytes) : dearmor(decodeText(bytes, 'it'))) {
      if (packet.tag === TAG.secretKey) throw new Error('it has a private key: export only the public key');
      if (packet.tag === TAG.key) certificate = [];
      certificate.push(packet);
      if (isKey(packet) && packet.body[0] === 4) keys.push({ ...packet, certificate });
    }
    if (keys.length > 0) return keys;
    throw new Error('it has no version 4 OpenPGP key: create one with `lastmile-agent openpgp certificate`');
  } catch (error) {
    throw new UsageError(`cannot read ${file}: ${describeError(error)}`);
  }
}

function isKey({ tag }: Packet): boolean {
  return tag === TAG.key || tag === TAG.subkey;
}

/** True if `name` is a fingerprint, a key ID or part of a user ID, as in gpg. */
export function isNamed(key: CertifiedKey, name: string): boolean {
  const lower = name.toLowerCase();
  const [, id, exact] = /^(?:0x)?([0-9a-f]{8,40})(!)?$/.exec(lower.replaceAll(' ', '')) ?? [];
  if (id === undefined)
    return key.certificate.some(
      ({ tag, body }) => tag === TAG.userId && `${body}`.toLowerCase().includes(lower),
    );
  return [key, exact ? key : key.certificate[0]!].some((one) =>
    fingerprint(one).toString('hex').endsWith(id),
  );
}

/** Says why verifiers would reject a signature of `key` at `time`. `all` may have later copies of its certificate. */
export function signingProblem(
  key: CertifiedKey,
  all: readonly CertifiedKey[],
  time: number,
): string | undefined {
  const primary = key.certificate[0]!;
  const issuer = fingerprint(primary).subarray(-8);
  const packets = all.filter(({ body }) => body.equals(primary.body)).flatMap((one) => one.certificate);
  for (const checked of [primary, key]) {
    let isOwn = false;
    const signatures = packets.flatMap((packet) => {
      if (isKey(packet)) isOwn = packet.body.equals(checked.body);
      return isOwn && packet.tag === TAG.signature && packet.body.includes(issuer)
        ? readSignature(packet.body)
        : [];
    });
    if (signatures.length === 0) return 'has no self-signature';
    if (signatures.some(({ type }) => type === TYPE.revocation || type === TYPE.subkeyRevocation))
      return 'is revoked';
    const latest = signatures
      .map(({ subpackets }) => subpackets)
      .filter((one) => one.has(SUBPACKET.keyFlags) && one.has(SUBPACKET.created))
      .sort((one, other) => one.get(SUBPACKET.created)!.compare(other.get(SUBPACKET.created)!))
      .at(-1);
    const expiry =
      checked.body.readUInt32BE(1) + (latest?.get(SUBPACKET.keyLifetime)?.readUInt32BE() || Infinity);
    if (expiry <= time) return `expired on ${new Date(expiry * 1000).toISOString()}`;
    if (checked === key && latest && !(latest.get(SUBPACKET.keyFlags)![0]! & MAY_SIGN))
      return 'is not for signing';
  }
  return undefined;
}
