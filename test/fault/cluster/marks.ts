/** Derives, from a response and from an audit entry, the values by which an investigator matches the two. */

import { hash, X509Certificate } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import { Certificate } from '@peculiar/asn1-x509';
import type { LogPosition } from '../../../broker/client/client.ts';
import { describeSignature } from '../../../broker/keyuse/operations/signature-check.ts';
import type { Operation } from '../../../policy/operations.ts';
import type { LoggedUse, Try } from './history.ts';

export type Received = Pick<Try, 'content' | 'cites'>;

const INTEGER_BYTES = 32;

export function digest(bytes: Uint8Array | string): string {
  return hash('sha256', bytes, 'base64url');
}

export function received(
  content: string,
  { origin, leafIndex }: LogPosition,
  operation: Operation,
  marks: readonly string[] = [],
): Received {
  return { content, cites: { entry: `${origin} ${leafIndex}`, marks: [operation, ...marks] } };
}

/** `signature` is r‖s of ES256. */
export function signatureMarks(signed: Uint8Array | string, signature: Uint8Array): string[] {
  return [digest(signed), describeSignature('ES256', signature).sha256!];
}

/** Here and in a certificate, the signature is no part of the content, because two members may each sign the same content. */
export function receivedJwt(jwt: string, log: LogPosition): Received {
  const signed = jwt.slice(0, jwt.lastIndexOf('.'));
  const signature = Buffer.from(jwt.slice(signed.length + 1), 'base64url');
  return received(digest(signed), log, 'sign-jwt', signatureMarks(signed, signature));
}

export function receivedCertificate(der: Uint8Array, log: LogPosition): Received {
  const { tbsCertificateRaw, signatureValue } = AsnConvert.parse(der, Certificate);
  const signed = new Uint8Array(tbsCertificateRaw!);
  const marks = signatureMarks(signed, fromDer(Buffer.from(signatureValue)));
  const serial = new X509Certificate(der).serialNumber.toLowerCase();
  return received(digest(signed), log, 'sign-certificate', [...marks, serial]);
}

export function receivedSshCertificate(line: string, serial: string, log: LogPosition): Received {
  const blob = Buffer.from(line.split(' ')[1]!, 'base64');
  // The last field is string(string(name), string(mpint(r), mpint(s))).
  const name = 'ecdsa-sha2-nistp256';
  const nameAt = blob.lastIndexOf(name);
  const signed = blob.subarray(0, nameAt - 8);
  const rAt = nameAt + name.length + 8;
  const rEnd = rAt + blob.readUInt32BE(rAt - 4);
  const signature = joined(blob.subarray(rAt, rEnd), blob.subarray(rEnd + 4));
  return received(digest(signed), log, 'sign-ssh-certificate', [
    ...signatureMarks(signed, signature),
    serial,
  ]);
}

/** Converts SEQUENCE { INTEGER r, INTEGER s }, whose lengths take one byte each. */
export function fromDer(der: Buffer): Buffer {
  const rEnd = 4 + der[3]!;
  return joined(der.subarray(4, rEnd), der.subarray(rEnd + 2));
}

function joined(...integers: readonly Buffer[]): Buffer {
  const padded = (one: Buffer) => Buffer.concat([Buffer.alloc(INTEGER_BYTES), one]).subarray(-INTEGER_BYTES);
  return Buffer.concat(integers.map(padded));
}

export function loggedUse({
  operation,
  key,
  request = '',
  reason,
  performed,
  repeats,
  input,
  output,
  inputs,
  detail,
}): LoggedUse {
  const serial = (detail?.certificate ?? detail?.sshCertificate)?.serial;
  const isCached = repeats !== undefined && input === undefined && output === undefined && performed === 'no';
  return {
    request,
    isResult: reason === undefined && !isCached,
    isCharged: inputs?.charges !== undefined && repeats === undefined && performed !== 'no',
    marks: [operation, key, input?.sha256, output?.sha256, serial].filter((mark) => mark !== undefined),
  };
}
