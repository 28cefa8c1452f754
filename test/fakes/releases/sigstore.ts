/** A private Sigstore instance that has a CA and a timestamp authority, but no logs. */

import 'reflect-metadata';
import { hash, KeyObject, sign } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import { AlgorithmIdentifier } from '@peculiar/asn1-x509';
import * as x509 from '@peculiar/x509';
import { encodeDer } from '../../../broker/common/text/der.ts';
import { statementSigner } from '../identity/statements.ts';

const P256 = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const validFor = { start: '2026-01-01T00:00:00Z', end: '2027-01-01T00:00:00Z' };

const tagged = (tag: number, ...parts: Buffer[]) => encodeDer(tag, Buffer.concat(parts));
const sequence = (...parts: Buffer[]) => tagged(0x30, ...parts);
const set = (...parts: Buffer[]) => tagged(0x31, ...parts);
const integer = (value: number) => tagged(2, Buffer.of(value));
const oid = (algorithm: string) =>
  Buffer.from(AsnConvert.serialize(new AlgorithmIdentifier({ algorithm }))).subarray(2);
const digestOf = (bytes: Buffer) => tagged(4, hash('sha256', bytes, 'buffer'));
const fulcioExtension = (arc: number, text: string) =>
  new x509.Extension(`1.3.6.1.4.1.57264.1.${arc}`, false, tagged(0x0c, Buffer.from(text)));

const SHA256 = sequence(oid('2.16.840.1.101.3.4.2.1'));
const ECDSA_SHA256 = sequence(oid('1.2.840.10045.4.3.2'));
const SIGNED_DATA = oid('1.2.840.113549.1.7.2');
const TST_INFO = oid('1.2.840.113549.1.9.16.1.4');
const CONTENT_TYPE = oid('1.2.840.113549.1.9.3');
const MESSAGE_DIGEST = oid('1.2.840.113549.1.9.4');

async function issue(subject: string, extensions: x509.Extension[], rootKey?: CryptoKey) {
  const keys = await crypto.subtle.generateKey(P256, true, ['sign', 'verify']);
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: '01',
    subject,
    issuer: 'CN=root',
    notBefore: new Date(validFor.start),
    notAfter: new Date(validFor.end),
    publicKey: keys.publicKey,
    signingKey: rootKey ?? keys.privateKey,
    signingAlgorithm: P256,
    extensions,
  });
  const pair = { publicKey: KeyObject.from(keys.publicKey), privateKey: KeyObject.from(keys.privateKey) };
  return { key: keys.privateKey, pair, certificate: { rawBytes: certificate.toString('base64') } };
}

/** Returns an RFC 3161 TimeStampResp over `signature`, in base64. */
function timestamp(signature: Buffer, time: string, key: KeyObject): string {
  const genTime = tagged(0x18, Buffer.from(time.replace(/[-:T]/g, '')));
  const info = sequence(integer(1), oid('2.999'), sequence(SHA256, digestOf(signature)), integer(1), genTime);
  const attributes = [sequence(CONTENT_TYPE, set(TST_INFO)), sequence(MESSAGE_DIGEST, set(digestOf(info)))];
  const signerId = sequence(Buffer.from(new x509.Name('CN=root').toArrayBuffer()), integer(1));
  const signed = tagged(4, sign('sha256', set(...attributes), key));
  const signer = sequence(integer(1), signerId, SHA256, tagged(0xa0, ...attributes), ECDSA_SHA256, signed);
  const data = sequence(
    integer(3),
    set(SHA256),
    sequence(TST_INFO, tagged(0xa0, tagged(4, info))),
    set(signer),
  );
  return sequence(sequence(integer(0)), sequence(SIGNED_DATA, tagged(0xa0, data))).toString('base64');
}

export async function createSigstore(signer: { issuer: string; identity: string; repositoryId: string }) {
  const root = await issue('CN=root', [
    new x509.BasicConstraintsExtension(true, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
  ]);
  const usage = (purpose: string) => [
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension([purpose], true),
  ];
  const tsa = await issue('CN=tsa', usage(x509.ExtendedKeyUsage.timeStamping), root.key);
  const extensions = [
    ...usage(x509.ExtendedKeyUsage.codeSigning),
    new x509.SubjectAlternativeNameExtension([{ type: 'url', value: signer.identity }]),
    fulcioExtension(8, signer.issuer),
    fulcioExtension(14, 'refs/tags/v1'),
    fulcioExtension(15, signer.repositoryId),
  ];
  const leaf = await issue('CN=job', extensions, root.key);
  const logKey = root.pair.publicKey.export({ type: 'spki', format: 'der' });
  return {
    trustedRoot: {
      certificateAuthorities: [{ certChain: { certificates: [root.certificate] }, validFor }],
      timestampAuthorities: [{ certChain: { certificates: [tsa.certificate, root.certificate] }, validFor }],
    },
    /** An entry for `tlogs` or `ctlogs` of the trusted root. No bundle is in this log. */
    log: {
      baseUrl: 'https://log.example.org',
      logId: { keyId: hash('sha256', logKey, 'base64') },
      publicKey: { rawBytes: logKey.toString('base64'), keyDetails: 'PKIX_ECDSA_P256_SHA_256', validFor },
    },
    bundle(times: readonly string[], predicate: object = {}) {
      const dsseEnvelope = JSON.parse(statementSigner(leaf.pair).about(['a'], predicate));
      const signature = Buffer.from(dsseEnvelope.signatures[0].sig, 'base64');
      const rfc3161Timestamps = times.map((time) => ({
        signedTimestamp: timestamp(signature, time, tsa.pair.privateKey),
      }));
      return {
        mediaType: 'application/vnd.dev.sigstore.bundle.v0.3+json',
        verificationMaterial: {
          certificate: leaf.certificate,
          timestampVerificationData: { rfc3161Timestamps },
        },
        dsseEnvelope,
      };
    },
  };
}
