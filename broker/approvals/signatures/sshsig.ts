/** Verifies SSH signatures from `ssh-keygen -Y sign`, following OpenSSH's PROTOCOL.sshsig and PROTOCOL.u2f. */

import { constants, createHash, verify } from 'node:crypto';
import { SSH_CURVES, type SshCurveType, SshFormatError, SshReader } from '../../../policy/load/ssh-key.ts';
import { sshString } from '../../proto/ssh-format.ts';
import { parseSshPublicKey, type SshPublicKey } from './ssh-wire.ts';

export interface Presence {
  readonly userPresent: boolean;
  /** The authenticator verified the user, for example by PIN or fingerprint. */
  readonly userVerified: boolean;
  /** The authenticator's or credential's signature counter, or 0 if it keeps none. */
  readonly counter: number;
}

const BEGIN = '-----BEGIN SSH SIGNATURE-----';
const END = '-----END SSH SIGNATURE-----';
const MAGIC = 'SSHSIG';
const MAX_SSHSIG_BYTES = 4096;

interface SshSignature {
  readonly publicKey: Buffer;
  readonly namespace: string;
  readonly hash: 'sha256' | 'sha512';
  readonly algorithm: string;
  readonly signature: SshReader;
}

/** @throws SshFormatError */
function parseSshSignature(armored: string): SshSignature {
  if (armored.length > MAX_SSHSIG_BYTES) throw new SshFormatError('is too long for a signature');
  const lines = armored.trim().split(/\r?\n/);
  const body = lines.slice(1, -1);
  if (lines[0] !== BEGIN || lines.at(-1) !== END || body.length === 0)
    throw new SshFormatError('is not between BEGIN SSH SIGNATURE and END SSH SIGNATURE');
  const encoded = body.join('');
  const blob = Buffer.from(encoded, 'base64');
  // Node silently skips invalid base64 characters, so require an exact round trip.
  if (blob.toString('base64') !== encoded) throw new SshFormatError('is not base64');
  const reader = new SshReader(blob);
  if (reader.text(MAGIC.length) !== MAGIC) throw new SshFormatError('is not an SSH signature');
  if (reader.uint32() !== 1) throw new SshFormatError('has a version other than 1');
  const publicKey = Buffer.from(reader.string());
  const namespace = reader.text();
  if (reader.string().length > 0) throw new SshFormatError('uses a reserved field');
  const hash = reader.text();
  if (hash !== 'sha256' && hash !== 'sha512')
    throw new SshFormatError('uses a hash other than sha256 or sha512');
  const signature = new SshReader(reader.string());
  reader.end();
  return { publicKey, namespace, hash, algorithm: signature.text(), signature };
}

/** Returns undefined for a bad signature. Only FIDO keys report `presence`. @throws SshFormatError */
export function verifySshSignature(
  armored: string,
  enrolled: string,
  namespace: string,
  message: Uint8Array,
): { readonly presence: Presence | undefined } | undefined {
  const parsed = parseSshSignature(armored);
  const key = parseSshPublicKey(enrolled);
  if (!parsed.publicKey.equals(key.blob) || parsed.namespace !== namespace) return undefined;
  const signed = Buffer.concat([
    Buffer.from(MAGIC),
    sshString(parsed.namespace),
    sshString(''),
    sshString(parsed.hash),
    sshString(createHash(parsed.hash).update(message).digest()),
  ]);
  return verifyBlob(key, parsed, signed);
}

/** Returns the key and namespace that a signature claims, without verifying it. @throws SshFormatError */
export function sshSignatureOrigin(armored: string): {
  readonly publicKey: Buffer;
  readonly keyType: string;
  readonly namespace: string;
} {
  const { publicKey, namespace } = parseSshSignature(armored);
  return { publicKey, keyType: new SshReader(publicKey).text(), namespace };
}

function verifyBlob(
  key: SshPublicKey,
  { algorithm, signature: reader }: SshSignature,
  signed: Buffer,
): { readonly presence: Presence | undefined } | undefined {
  const { type } = key;
  if (type === 'ssh-rsa') {
    // `ssh-rsa` as a signature algorithm is SHA-1.
    const hash = { 'rsa-sha2-256': 'sha256', 'rsa-sha2-512': 'sha512' }[algorithm];
    if (hash === undefined) throw new SshFormatError('is an RSA signature with a hash other than SHA-2');
    const bytes = reader.string();
    reader.end();
    const length = Math.ceil((key.key.asymmetricKeyDetails?.modulusLength ?? 0) / 8);
    if (bytes.length > length) return undefined;
    const padded = Buffer.concat([Buffer.alloc(length - bytes.length), bytes]);
    const options = { key: key.key, padding: constants.RSA_PKCS1_PADDING };
    return verify(hash, signed, options, padded) ? { presence: undefined } : undefined;
  }
  if (algorithm !== type) throw new SshFormatError('uses an algorithm that does not match its key');
  const bytes = reader.string();
  let presence: Presence | undefined;
  let data: Uint8Array = signed;
  if (key.application !== undefined) {
    const flags = reader.raw(1)[0]!;
    const counter = reader.uint32();
    presence = { userPresent: (flags & 1) !== 0, userVerified: (flags & 4) !== 0, counter };
    const tail = Buffer.alloc(5);
    tail.writeUInt8(flags, 0);
    tail.writeUInt32BE(counter, 1);
    data = Buffer.concat([sha256(Buffer.from(key.application, 'latin1')), tail, sha256(signed)]);
  }
  reader.end();
  if (type === 'ssh-ed25519' || type === 'sk-ssh-ed25519@openssh.com') {
    return bytes.length === 64 && verify(null, data, key.key, bytes) ? { presence } : undefined;
  }
  const raw = fixedEcdsa(bytes, type);
  return verify(SSH_CURVES[type].hash, data, { key: key.key, dsaEncoding: 'ieee-p1363' }, raw)
    ? { presence }
    : undefined;
}

/** Converts two SSH mpints to fixed-length r and s (IEEE P1363). */
function fixedEcdsa(bytes: Uint8Array, type: SshCurveType): Buffer {
  const length = SSH_CURVES[type].bytes;
  const reader = new SshReader(bytes);
  const fixed = (): Buffer => {
    const number = reader.positive(length);
    return Buffer.concat([Buffer.alloc(length - number.length), number]);
  };
  const raw = Buffer.concat([fixed(), fixed()]);
  reader.end();
  return raw;
}

function sha256(bytes: Uint8Array): Buffer {
  return createHash('sha256').update(bytes).digest();
}
