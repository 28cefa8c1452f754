/** Converts key versions to OpenPGP public keys, and reads those of existing certificates. */

import { isUtf8 } from 'node:buffer';
import { decodePem } from '../../../base/decode.ts';
import { readBytesSync } from '../../../common/text/read-file.ts';
import { fingerprint } from '../../../proto/openpgp-format.ts';
import { describeError } from '../core/agent.ts';
import { UsageError } from '../core/settings.ts';
import { dearmor } from './armor.ts';
import { type Packet, readPackets, readSignature, SUBPACKET, TAG, TYPE } from './packets.ts';

const MAY_SIGN = 2;
const CRITICAL = 0x80;

/** A primary key or a subkey. Its body is the version, four bytes of creation time, and the `keyMaterial`. */
export interface CertifiedKey extends Packet {
  /** The whole certificate, which starts with the primary key. */
  readonly certificate: readonly Packet[];
}

export function hexFingerprint(key: Packet): string {
  return fingerprint(key).toString('hex').toUpperCase();
}

/** True if `id` is the fingerprint or key ID of this very key. */
export function hasId(key: Packet, id: string): boolean {
  const [, hex] = /^(?:0X)?([0-9A-F]{8,40})!?$/.exec(id.toUpperCase().replace(/\s/g, '')) ?? [];
  return hex !== undefined && hexFingerprint(key).endsWith(hex);
}

/** True for a signature that names `key` as its issuer. Others are never parsed, so they can have any version. */
export function isIssuedBy({ tag, body }: Packet, key: Packet): boolean {
  if (tag !== TAG.signature) return false;
  const issuer = fingerprint(key);
  const names = [
    [SUBPACKET.issuer, Buffer.of(4, ...issuer)],
    [SUBPACKET.issuerId, issuer.subarray(-8)],
  ] as const;
  return names.some(([type, name]) =>
    [type, type | CRITICAL].some((first) => body.includes(Buffer.of(first, ...name))),
  );
}

/** Reads an armored or binary file. @throws Error */
export function readPacketFile(file: string, options?: { complete: boolean }): Packet[] {
  const bytes = readBytesSync(file, 16 << 20);
  if (bytes.toString('latin1', 8, 12) === 'KBXf') throw new Error('it is a GnuPG keybox: export the key');
  const isBinary = bytes[0]! >= 0x80 && bytes[0]! <= (0xc0 | TAG.key);
  if (isBinary && !bytes.includes('-----BEGIN PGP')) return readPackets(bytes);
  if (isBinary && options?.complete && !isUtf8(bytes))
    throw new Error('it mixes binary and armored certificates: use one form');
  return dearmor(decodePem(bytes, 'it'), options);
}

/** Returns the packets of each certificate. They grant nothing, so no signature is verified. @throws UsageError */
export function readCertificates(file: string, options?: { complete: boolean }): Packet[][] {
  try {
    const certificates: Packet[][] = [];
    for (const packet of readPacketFile(file, options)) {
      if (packet.tag === TAG.secretKey || (options?.complete && packet.tag === TAG.secretSubkey))
        throw new Error('it has a private key: export only the public key');
      if (options?.complete && isKey(packet) && (packet.body.length < 6 || packet.body.length > 0xffff))
        throw new Error('an OpenPGP key is malformed');
      if (packet.tag === TAG.key || certificates.length === 0) certificates.push([]);
      certificates.at(-1)?.push(packet);
    }
    if (keysOf(certificates).length > 0) return certificates;
    throw new Error('it has no version 4 OpenPGP key: create one with `lastmile-agent openpgp certificate`');
  } catch (error) {
    throw new UsageError(`cannot read ${file}: ${describeError(error)}`);
  }
}

export function keysOf(certificates: readonly (readonly Packet[])[]): CertifiedKey[] {
  return certificates.flatMap((certificate) =>
    certificate.filter((one) => isKey(one) && one.body[0] === 4).map((key) => ({ ...key, certificate })),
  );
}

/** @throws UsageError */
export function readKeys(file: string): CertifiedKey[] {
  return keysOf(readCertificates(file));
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
  try {
    return validityProblem(key, all, time);
  } catch (error) {
    return `has a damaged self-signature (${describeError(error)})`;
  }
}

function validityProblem(key: CertifiedKey, all: readonly CertifiedKey[], time: number): string | undefined {
  const primary = key.certificate[0]!;
  for (const checked of [primary, key]) {
    const { signatures, latest, expiry } = selfSigned(checked, primary, all);
    if (signatures.length === 0) return 'has no self-signature';
    if (signatures.some(({ type }) => type === TYPE.revocation || type === TYPE.subkeyRevocation))
      return 'is revoked';
    if (expiry <= time)
      return `expired on ${new Date(expiry * 1000).toISOString()} (extend it with \`lastmile-agent openpgp certificate --expires\`)`;
    if (checked === key && latest && !(latest.get(SUBPACKET.keyFlags)![0]! & MAY_SIGN))
      return 'is not for signing';
  }
  return undefined;
}

/** Returns the Unix time at which `key` expires, or Infinity. */
export function keyExpiry(key: CertifiedKey, all: readonly CertifiedKey[]): number {
  return selfSigned(key, key.certificate[0]!, all).expiry;
}

/** Reads what `primary` says about `checked`, in all copies of the certificate. */
function selfSigned(checked: Packet, primary: Packet, all: readonly CertifiedKey[]) {
  const issuer = fingerprint(primary).subarray(-8);
  const packets = all.filter(({ body }) => body.equals(primary.body)).flatMap((one) => one.certificate);
  let isOwn = false;
  const signatures = packets.flatMap((packet) => {
    if (isKey(packet)) isOwn = packet.body.equals(checked.body);
    return isOwn && packet.tag === TAG.signature && packet.body.includes(issuer)
      ? readSignature(packet.body)
      : [];
  });
  const latest = signatures
    .map(({ subpackets }) => subpackets)
    .filter((one) => one.has(SUBPACKET.keyFlags) && one.has(SUBPACKET.created))
    .sort((one, other) => one.get(SUBPACKET.created)!.compare(other.get(SUBPACKET.created)!))
    .at(-1);
  const expiry =
    checked.body.readUInt32BE(1) + (latest?.get(SUBPACKET.keyLifetime)?.readUInt32BE() || Infinity);
  return { signatures, latest, expiry };
}
