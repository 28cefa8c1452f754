/**
 * Creates CAs and issues X.509-SVIDs: for a production instance's own CA (`init --own-ca`, `lastmile ca`), and for a
 * development instance. The development CA's key is a plain file, so a production configuration rejects that CA by name.
 */

import 'reflect-metadata';
import { createPrivateKey, randomBytes, webcrypto } from 'node:crypto';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  cryptoProvider,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type Extension,
  type JsonGeneralName,
  KeyUsageFlags,
  KeyUsagesExtension,
  PublicKey,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { parseSpiffeId } from '../../../policy/names/spiffe-id.ts';
import { DEVELOPMENT_CA_NAME } from '../../identity/x509/bootstrap-root.ts';

const DAY_MS = 24 * 60 * 60 * 1000;
export const CA_LIFE_MS = 10 * 365 * DAY_MS;
export const SVID_LIFE_MS = 30 * DAY_MS;
/** Certificates are backdated to tolerate clock skew between virtual machines. */
const BACKDATED_MS = 5 * 60 * 1000;

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256' } as const;
const SIGNING_ALGORITHM = { name: 'ECDSA', hash: 'SHA-256' } as const;

export interface PemPair {
  readonly certificatePem: string;
  /** PKCS#8. */
  readonly keyPem: string;
}

export interface SvidRequest {
  readonly spiffeId: string;
  readonly dnsNames?: readonly string[] | undefined;
  readonly ipAddresses?: readonly string[] | undefined;
  readonly lifeMs?: number;
  readonly earliest?: Reissue['earliest'];
}

export function createDevelopmentCa(trustDomain: string, now: number): Promise<PemPair> {
  return createCa(DEVELOPMENT_CA_NAME, trustDomain, now);
}

export async function createCa(name: string, trustDomain: string, now: number): Promise<PemPair> {
  const uri = parseSpiffeId(`spiffe://${trustDomain}`).id;
  const crypto = provider();
  const keys = await crypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
  const certificate = await X509CertificateGenerator.createSelfSigned(
    {
      serialNumber: newSerialNumber(),
      // Production would mistake a root whose subject has `development.example.org` for a development root.
      name: [{ CN: [name] }, ...(name === DEVELOPMENT_CA_NAME ? [{ O: [trustDomain] }] : [])],
      notBefore: wholeSeconds(now - BACKDATED_MS),
      notAfter: wholeSeconds(now + CA_LIFE_MS),
      signingAlgorithm: SIGNING_ALGORITHM,
      keys,
      extensions: [
        // Path length 0: the CA cannot have intermediates.
        new BasicConstraintsExtension(true, 0, true),
        new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
        new SubjectAlternativeNameExtension([{ type: 'url', value: uri }]),
        await SubjectKeyIdentifierExtension.create(keys.publicKey),
      ],
    },
    crypto,
  );
  return { certificatePem: pem(certificate), keyPem: await exportKey(keys.privateKey) };
}

/**
 * Follows SPIFFE X509-SVID.md, sections 2 to 4. The SVID expires after `lifeMs` (default `SVID_LIFE_MS`), or with the CA if sooner.
 * @throws SpiffeIdError if `spiffeId` is malformed; Error if it has no path or is outside the CA's trust domain
 */
export async function issueX509Svid(ca: PemPair, request: SvidRequest, now: number): Promise<PemPair> {
  const { subtle } = provider();
  const keys = await subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
  const spki = new Uint8Array(await subtle.exportKey('spki', keys.publicKey));
  return {
    certificatePem: await certifyKey(ca, request, spki, now),
    keyPem: await exportKey(keys.privateKey),
  };
}

/** Like `issueX509Svid`, for an existing public key. */
export async function certifyKey(
  ca: PemPair,
  request: SvidRequest,
  spki: Uint8Array,
  now: number,
): Promise<string> {
  const crypto = provider();
  const issuer = new X509Certificate(ca.certificatePem);
  const spiffeId = parseSpiffeId(request.spiffeId);
  if (spiffeId.segments.length === 0)
    throw new Error('an X.509-SVID for a workload needs a path in its SPIFFE ID');
  const trustDomain = trustDomainOf(ca.certificatePem);
  if (spiffeId.trustDomain !== trustDomain) {
    throw new Error(`this CA issues for the trust domain ${trustDomain}, not ${spiffeId.trustDomain}`);
  }

  const names: JsonGeneralName[] = [
    { type: 'url', value: spiffeId.id },
    ...(request.dnsNames ?? []).map((value): JsonGeneralName => ({ type: 'dns', value })),
    ...(request.ipAddresses ?? []).map((value): JsonGeneralName => ({ type: 'ip', value })),
  ];
  const publicKey = new PublicKey(new Uint8Array(spki));
  const extensions: Extension[] = [
    new BasicConstraintsExtension(false, undefined, true),
    new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
    new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
    new SubjectAlternativeNameExtension(names),
    await SubjectKeyIdentifierExtension.create(publicKey),
    await AuthorityKeyIdentifierExtension.create(issuer.publicKey),
  ];
  const certificate = await X509CertificateGenerator.create(
    {
      ...(await issuanceParameters(ca, issuer, now, request.lifeMs)),
      notBefore: wholeSeconds(Math.max(now - BACKDATED_MS, request.earliest ?? 0)),
      subject: [{ O: [trustDomain] }, { CN: [spiffeId.segments.at(-1) ?? trustDomain] }],
      publicKey,
      extensions,
    },
    crypto,
  );
  return pem(certificate);
}

interface Reissue {
  readonly spki?: Uint8Array | undefined;
  readonly dnsName?: string | undefined;
  /** The certificate is not backdated beyond this whole second. */
  readonly earliest?: number | undefined;
}

/** Keeps the names and the key, unless given a name to add or another key. The caller must check who issued it. */
export async function reissueCertificate(
  ca: PemPair,
  certificatePem: string,
  now: number,
  lifeMs?: number,
  { spki, dnsName, earliest }: Reissue = {},
): Promise<string> {
  const crypto = provider();
  const issuer = new X509Certificate(ca.certificatePem);
  const old = new X509Certificate(certificatePem);
  const publicKey = spki === undefined ? old.publicKey : new PublicKey(new Uint8Array(spki));
  const changed: Extension[] = [
    await SubjectKeyIdentifierExtension.create(publicKey),
    await AuthorityKeyIdentifierExtension.create(issuer.publicKey),
  ];
  if (dnsName !== undefined) {
    const names = old.getExtension(SubjectAlternativeNameExtension)?.names.toJSON() ?? [];
    changed.push(new SubjectAlternativeNameExtension([...names, { type: 'dns', value: dnsName }]));
  }
  const certificate = await X509CertificateGenerator.create(
    {
      ...(await issuanceParameters(ca, issuer, now, lifeMs)),
      notBefore: wholeSeconds(Math.max(now - BACKDATED_MS, earliest ?? 0)),
      subject: old.subjectName,
      publicKey,
      extensions: old.extensions.map((kept) => changed.find(({ type }) => type === kept.type) ?? kept),
    },
    crypto,
  );
  return pem(certificate);
}

async function issuanceParameters(ca: PemPair, issuer: X509Certificate, now: number, lifeMs = SVID_LIFE_MS) {
  return {
    serialNumber: newSerialNumber(),
    issuer: issuer.subjectName,
    notBefore: wholeSeconds(now - BACKDATED_MS),
    notAfter: wholeSeconds(Math.min(now + lifeMs, issuer.notAfter.getTime())),
    signingAlgorithm: SIGNING_ALGORITHM,
    signingKey: await importPrivateKey(ca.keyPem),
  };
}

export function trustDomainOf(certificatePem: string): string {
  const ca = new X509Certificate(certificatePem);
  const names = ca.getExtension(SubjectAlternativeNameExtension)?.names.items ?? [];
  const uri = names.find((name) => name.type === 'url')?.value;
  if (uri === undefined) throw new Error('the CA certificate names no trust domain');
  return parseSpiffeId(uri).trustDomain;
}

function provider(): Crypto {
  const crypto = webcrypto as unknown as Crypto;
  cryptoProvider.set(crypto);
  return crypto;
}

async function importPrivateKey(keyPem: string): Promise<CryptoKey> {
  const der = createPrivateKey(keyPem).export({ type: 'pkcs8', format: 'der' });
  return await provider().subtle.importKey('pkcs8', new Uint8Array(der), ALGORITHM, true, ['sign']);
}

async function exportKey(key: CryptoKey): Promise<string> {
  const der = Buffer.from(await provider().subtle.exportKey('pkcs8', key));
  return createPrivateKey({ key: der, format: 'der', type: 'pkcs8' })
    .export({ type: 'pkcs8', format: 'pem' })
    .toString();
}

function pem(certificate: X509Certificate): string {
  return `${certificate.toString('pem').trimEnd()}\n`;
}

/** 127 bits from a CSPRNG, positive and not zero (RFC 5280, section 4.1.2.2). */
function newSerialNumber(): string {
  const bytes = randomBytes(16);
  bytes.writeUInt8((bytes.readUInt8(0) & 0x7f) | 0x40, 0);
  return bytes.toString('hex');
}

/** X.509 times have no fractional seconds. */
function wholeSeconds(ms: number): Date {
  return new Date(Math.floor(ms / 1000) * 1000);
}
