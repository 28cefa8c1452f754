/** Reads what a response released, as its caller would, without the product's parsers. */

import { hash, X509Certificate } from 'node:crypto';
import type { Result } from '../model/outcome.ts';

/** Every signing key of the simulator is on P-256. This is the order of its group. */
const ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
const SSH_ALGORITHM = 'ecdsa-sha2-nistp256';

const digestOf = (bytes: Uint8Array | string) => hash('sha256', bytes, 'base64url');
const integerOf = (bytes: Buffer) => BigInt(`0x${bytes.toString('hex')}`);

/** Hashes a signature as audit entries do: r‖s with the low s. */
function signatureDigest([r, s]: readonly Buffer[]): string {
  const low = integerOf(s) > ORDER / 2n ? ORDER - integerOf(s) : integerOf(s);
  const hex = [integerOf(r), low].map((integer) => integer.toString(16).padStart(64, '0'));
  return digestOf(Buffer.from(hex.join(''), 'hex'));
}

/** Returns the contents of each DER value in `bytes`. */
function derValues(bytes: Buffer): Buffer[] {
  if (bytes.length === 0) return [];
  const extra = bytes[1] < 0x80 ? 0 : bytes[1] - 0x80;
  const end = 2 + extra + (extra === 0 ? bytes[1] : bytes.readUIntBE(2, extra));
  return [bytes.subarray(2 + extra, end), ...derValues(bytes.subarray(end))];
}

function sshStrings(bytes: Buffer): Buffer[] {
  if (bytes.length === 0) return [];
  const end = 4 + bytes.readUInt32BE();
  return [bytes.subarray(4, end), ...sshStrings(bytes.subarray(end))];
}

const sequenceOf = (der: Buffer) => derValues(derValues(der)[0]);

function rawOrDer(signature: Buffer): string {
  if (signature.length !== 64) return signatureDigest(sequenceOf(signature));
  return signatureDigest([signature.subarray(0, 32), signature.subarray(32)]);
}

/** Two signatures of the same bytes are one content, so `content` leaves the signature out. */
const READERS = {
  sign: ({ signature }) => ({ signature: rawOrDer(Buffer.from(signature)) }),
  'sign-dsse'({ envelope }) {
    const [{ sig }] = JSON.parse(Buffer.from(envelope).toString()).signatures;
    return { signature: rawOrDer(Buffer.from(sig, 'base64')) };
  },
  'sign-jwt'({ jwt }) {
    const [header, payload, signature] = jwt.split('.');
    return {
      content: digestOf(`${header}.${payload}`),
      signature: rawOrDer(Buffer.from(signature, 'base64url')),
    };
  },
  'sign-certificate'({ certificate }) {
    const [body] = derValues(Buffer.from(certificate));
    const [signed, , bits] = derValues(body);
    const end = signed.byteOffset - body.byteOffset + signed.length;
    return {
      // This is the digest that an HSM signs.
      content: hash('sha256', body.subarray(0, end)),
      signature: signatureDigest(sequenceOf(bits.subarray(1))),
      serial: new X509Certificate(certificate).serialNumber.toLowerCase(),
    };
  },
  'sign-ssh-certificate'({ certificate, serial }) {
    const blob = Buffer.from(certificate.split(' ')[1], 'base64');
    // The signature is the last field, and starts with the name of its algorithm.
    const start = blob.lastIndexOf(SSH_ALGORITHM) - 4;
    const [, integers] = sshStrings(blob.subarray(start));
    return {
      content: digestOf(blob.subarray(0, start - 4)),
      signature: signatureDigest(sshStrings(integers)),
      serial,
    };
  },
  encrypt: ({ ciphertext }) => ({ content: digestOf(ciphertext) }),
  'generate-data-key': ({ plaintext }) => ({ content: digestOf(plaintext) }),
  random: ({ random }) => ({ content: digestOf(random) }),
  'claim-key': ({ key, version }) => ({ content: `${key}@${version}` }),
};

export function resultOf(operation: string, response: object): Result {
  return READERS[operation]?.(response) ?? {};
}
