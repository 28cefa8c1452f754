/** Makes key attestations in each vendor's format, under a test root that has the real root's name and role. */

import { createPublicKey, generateKeyPair, hash, type KeyObject, sign } from 'node:crypto';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { encodeDer } from '../../broker/common/text/der.ts';
import { pastedDer } from '../../broker/common/text/pem.ts';
import type { EvidenceFile, KeyAttestation } from '../../broker/evidence/key-attestation/attestation.ts';
import { oid } from '../../broker/evidence/key-attestation/der-values.ts';

export type Format = KeyAttestation['format'];

export interface AttestOptions {
  /** The device's serial number, in digits. */
  readonly serial?: string | number;
  /** A Luna PKC has no key attributes, and ignores these two. */
  readonly isGenerated?: boolean;
  readonly isExportable?: boolean;
  readonly notAfter?: Date;
}

export interface TestVendor {
  /** PEM. Luna has two roots. */
  readonly root: string;
  /** The supporting files of every device that has attested so far, so read it after `attest`. Luna has none. */
  readonly chain: readonly EvidenceFile[];
  attest(publicKeyPem: string, options?: AttestOptions): Promise<EvidenceFile>;
  /** Attests a new key, which then vouches for this one. Returns the files to give beside `chain`. */
  extend(publicKeyPem: string): Promise<EvidenceFile[]>;
}

/** A key pair with a name, which can sign. */
export interface Party {
  readonly name: string;
  readonly publicKey: KeyObject;
  readonly privateKey: KeyObject;
}

export interface CertificateOptions {
  readonly extensions?: readonly Buffer[];
  readonly notAfter?: Date | undefined;
  readonly digest?: 'sha1' | 'sha256';
  /** Replaces the subject's SubjectPublicKeyInfo. */
  readonly spki?: Buffer;
}

export const TEST_SERIAL = '7000001';
const NOT_BEFORE = new Date('2020-01-01T00:00:00Z');
const NOT_AFTER = new Date('2071-01-01T00:00:00Z');
const ALGORITHMS: Record<string, string> = {
  'rsa sha1': '1.2.840.113549.1.1.5',
  'rsa sha256': '1.2.840.113549.1.1.11',
  'ec sha256': '1.2.840.10045.4.3.2',
};

const sequence = (...parts: readonly Uint8Array[]): Buffer => encodeDer(0x30, ...parts);
const identifier = (dotted: string): Buffer => encodeDer(0x06, Buffer.from(oid(dotted), 'hex'));
const spkiOf = (key: KeyObject): Buffer => key.export({ type: 'spki', format: 'der' });
const nameOf = (commonName: string): Buffer =>
  sequence(encodeDer(0x31, sequence(identifier('2.5.4.3'), encodeDer(0x0c, Buffer.from(commonName)))));

function timeOf(date: Date): Buffer {
  const digits = `${date.toISOString().slice(0, 19).replaceAll(/\D/g, '')}Z`;
  if (date.getUTCFullYear() < 2050) return encodeDer(0x17, Buffer.from(digits.slice(2)));
  return encodeDer(0x18, Buffer.from(digits));
}

function uint32(...values: readonly number[]): Buffer {
  const bytes = Buffer.alloc(values.length * 4);
  for (const [i, value] of values.entries()) bytes.writeUInt32BE(value, i * 4);
  return bytes;
}

export async function party(name: string, type: 'rsa' | 'ec' = 'ec'): Promise<Party> {
  const generate = promisify(generateKeyPair);
  if (type === 'rsa') return { name, ...(await generate('rsa', { modulusLength: 2048 })) };
  return { name, ...(await generate('ec', { namedCurve: 'P-384' })) };
}

export function extension(id: string, value: Buffer, isCritical = false): Buffer {
  const critical = isCritical ? [encodeDer(0x01, Buffer.of(0xff))] : [];
  return sequence(identifier(id), ...critical, encodeDer(0x04, value));
}

export const CA: Buffer = extension('2.5.29.19', sequence(encodeDer(0x01, Buffer.of(0xff))), true);

/** Returns DER. Without extensions the certificate is version 1, as Marvell's are. */
export function certify(
  subject: Pick<Party, 'name' | 'publicKey'>,
  issuer: Party,
  { extensions = [], notAfter = NOT_AFTER, digest = 'sha256', spki }: CertificateOptions = {},
): Buffer {
  const algorithm = sequence(identifier(ALGORITHMS[`${issuer.publicKey.asymmetricKeyType} ${digest}`]!));
  const isV3 = extensions.length > 0;
  const toBeSigned = sequence(
    ...(isV3 ? [encodeDer(0xa0, encodeDer(0x02, Buffer.of(2)))] : []),
    encodeDer(0x02, Buffer.of(1)),
    algorithm,
    nameOf(issuer.name),
    sequence(timeOf(NOT_BEFORE), timeOf(notAfter)),
    nameOf(subject.name),
    spki ?? spkiOf(subject.publicKey),
    ...(isV3 ? [encodeDer(0xa3, sequence(...extensions))] : []),
  );
  return sequence(
    toBeSigned,
    algorithm,
    encodeDer(0x03, Buffer.of(0), sign(digest, toBeSigned, issuer.privateKey)),
  );
}

export function pem(der: Uint8Array, label = 'CERTIFICATE'): string {
  const lines = Buffer.from(der)
    .toString('base64')
    .replaceAll(/.{64}(?=.)/g, '$&\n');
  return `-----BEGIN ${label}-----\n${lines}\n-----END ${label}-----\n`;
}

export function pemFile(name: string, ...certificates: readonly Buffer[]): EvidenceFile {
  return { name, bytes: Buffer.from(certificates.map((der) => pem(der)).join('')) };
}

/** The extended key usage that names a role in a Luna's chain. */
export function lunaRole(...usages: readonly number[]): Buffer {
  const ids = usages.map((usage) => identifier(`1.3.6.1.4.1.12383.1.${usage}`));
  return extension('2.5.29.37', sequence(...ids), true);
}

export function pkcs7(...certificates: readonly Buffer[]): Buffer {
  const data = sequence(identifier('1.2.840.113549.1.7.1'));
  const none = encodeDer(0x31);
  const signedData = sequence(
    encodeDer(0x02, Buffer.of(1)),
    none,
    data,
    encodeDer(0xa0, ...certificates),
    none,
  );
  return sequence(identifier('1.2.840.113549.1.7.2'), encodeDer(0xa0, signedData));
}

/** The firmware and serial number, which both a YubiHSM's own certificate and its statements have. */
export function yubihsmDevice(serial: string = TEST_SERIAL): Buffer[] {
  const hex = BigInt(serial).toString(16);
  const digits = Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, 'hex');
  const sign = digits[0]! < 0x80 ? [] : [Buffer.of(0)];
  return [
    extension('1.3.6.1.4.1.41482.4.1', encodeDer(0x04, Buffer.of(2, 4, 0))),
    extension('1.3.6.1.4.1.41482.4.2', encodeDer(0x02, ...sign, digits)),
  ];
}

/** The origin and capabilities of a key in a YubiHSM. */
export function yubihsmKey(origin = 0x01, isExportable = false): Buffer[] {
  return [
    extension('1.3.6.1.4.1.41482.4.3', encodeDer(0x03, Buffer.of(0, origin))),
    extension(
      '1.3.6.1.4.1.41482.4.5',
      encodeDer(0x03, Buffer.of(0), uint32(0, isExportable ? 0x10080 : 0x80)),
    ),
  ];
}

export type MarvellObject = readonly (readonly [type: number, value: Buffer])[];

/** The public and the private object. As on a real card, the public one is extractable. */
export function marvellObjects(key: KeyObject, options: AttestOptions = {}): [MarvellObject, MarvellObject] {
  const object = (keyClass: number, isExtractable: boolean): MarvellObject => [
    [0x0000, Buffer.of(keyClass)],
    [0x0162, Buffer.of(Number(isExtractable))],
    [0x0163, Buffer.of(Number(options.isGenerated ?? true))],
    [0x0164, Buffer.of(Number(!isExtractable))],
    [0x1003, hash('sha256', spkiOf(key), 'buffer')],
  ];
  return [object(2, true), object(3, options.isExportable ?? false)];
}

/** Returns an uncompressed attestation. */
export function marvellAttestation(objects: readonly MarvellObject[], partition: Party): Buffer {
  const encoded = objects.map((attributes, handle) => {
    const list = Buffer.concat(attributes.flatMap(([type, value]) => [uint32(type, value.length), value]));
    return Buffer.concat([uint32(handle + 1, attributes.length, list.length), list]);
  });
  const second = encoded.length > 1 ? 8 + encoded[0]!.length : 0;
  const buffer = Buffer.concat([uint32(0x0001_0003, 0x0008_0000 + second), ...encoded]);
  const signed = Buffer.concat([uint32(0, 3, 32 + buffer.length + 256, buffer.length, 0, 1, 0, 2), buffer]);
  return Buffer.concat([signed, sign('sha256', signed, partition.privateKey)]);
}

/** Cloud KMS's KeyOperationAttestation, built from Google's reference. No real sample is published. */
export function googleJson(attestation: EvidenceFile, chain: readonly EvidenceFile[]) {
  const certificates = chain.flatMap(({ bytes }) => pastedDer(Buffer.from(bytes).toString(), 'CERTIFICATE'));
  const [partition, card, googleCard, googlePartition] = certificates.map((der) => [pem(der)]);
  return {
    format: 'CAVIUM_V2_COMPRESSED',
    content: Buffer.from(attestation.bytes).toString('base64'),
    certChains: {
      caviumCerts: [...partition!, ...card!],
      googleCardCerts: googleCard ?? [],
      googlePartitionCerts: googlePartition ?? [],
    },
  };
}

export function testVendor(format: Format): Promise<TestVendor> {
  return { luna, yubihsm, marvell }[format]();
}

const serialIn = (options: AttestOptions): string => String(options.serial ?? TEST_SERIAL);
const publicPem = ({ publicKey }: Party): string =>
  publicKey.export({ type: 'spki', format: 'pem' }).toString();

/** A file name that differs for each key and device. */
function fileName(format: Format, key: KeyObject, options: AttestOptions, suffix: string): string {
  return `${format}-${serialIn(options)}-${hash('sha256', spkiOf(key)).slice(0, 8)}.${suffix}`;
}

/** Creates each device once. */
function devices(
  create: (options: AttestOptions) => Promise<Party>,
): (options: AttestOptions) => Promise<Party> {
  const known = new Map<string, Promise<Party>>();
  return (options) => {
    const id = `${serialIn(options)} ${options.notAfter?.getTime()}`;
    if (!known.has(id)) known.set(id, create(options));
    return known.get(id)!;
  };
}

async function luna(): Promise<TestVendor> {
  /** Returns the lowest authority, and the certificates from it to the root. */
  async function hierarchy(type: 'rsa' | 'ec', levels: readonly (readonly [string, number])[]) {
    const parties = await Promise.all(levels.map(([name]) => party(name, type)));
    const certificates = parties.map((subject, i) =>
      certify(subject, parties[i + 1] ?? subject, { extensions: [lunaRole(levels[i]![1]), CA] }),
    );
    return { signer: parties[0]!, certificates };
  }
  const rsa = await hierarchy('rsa', [
    ['Test Luna K7', 12],
    ['Hardware Origin Certificate', 8],
    ['Test Luna Mfg Integrity', 7],
    ['Chrysalis-ITS Root', 1],
  ]);
  const ec = await hierarchy('ec', [
    ['Test Luna Hardware Origin', 15],
    ['SafeNet ECC Manufacturer Integrity Module', 14],
  ]);
  const hierarchyOf = (key: KeyObject) => (key.asymmetricKeyType === 'rsa' ? rsa : ec);
  function proof(publicKey: KeyObject, name: string, signer: Party, options: AttestOptions): Buffer {
    const serial = extension('1.3.6.1.4.1.12383.2.1', uint32(Number(serialIn(options))).reverse());
    return certify({ name, publicKey }, signer, {
      extensions: [lunaRole(13), serial],
      notAfter: options.notAfter,
    });
  }
  return {
    root: pem(rsa.certificates.at(-1)!) + pem(ec.certificates.at(-1)!),
    chain: [],
    async attest(publicKeyPem, options = {}) {
      const key = createPublicKey(publicKeyPem);
      const { signer, certificates } = hierarchyOf(key);
      const bytes = pkcs7(proof(key, 'Test key', signer, options), ...certificates);
      return { name: fileName('luna', key, options, 'p7b'), bytes };
    },
    async extend(publicKeyPem) {
      const key = createPublicKey(publicKeyPem);
      const { signer, certificates } = hierarchyOf(key);
      const attested = await party('Attested key', key.asymmetricKeyType === 'rsa' ? 'rsa' : 'ec');
      const genuine = proof(attested.publicKey, attested.name, signer, {});
      const bytes = pkcs7(proof(key, 'Test key', attested, {}), genuine, ...certificates);
      return [{ name: 'luna-extended.p7b', bytes }];
    },
  };
}

async function yubihsm(): Promise<TestVendor> {
  const root = await party('Yubico YubiHSM Root CA', 'rsa');
  const intermediate = await party('Yubico YubiHSM 1 Sub-CA', 'rsa');
  const chain = [certify(intermediate, root, { extensions: [CA] })];
  const deviceFor = devices(async (options) => {
    const device = await party(`YubiHSM Attestation (${serialIn(options)})`, 'rsa');
    const extensions = [...yubihsmDevice(serialIn(options)), CA];
    chain.unshift(certify(device, intermediate, { extensions, notAfter: options.notAfter }));
    return device;
  });
  await deviceFor({});
  function statement(
    publicKey: KeyObject,
    name: string,
    signer: Party,
    options: AttestOptions,
  ): EvidenceFile {
    const origin = options.isGenerated === false ? 0x02 : 0x01;
    const extensions = [...yubihsmDevice(serialIn(options)), ...yubihsmKey(origin, options.isExportable)];
    const der = certify({ name, publicKey }, signer, { extensions, notAfter: options.notAfter });
    return pemFile(fileName('yubihsm', publicKey, options, 'pem'), der);
  }
  return {
    root: pem(certify(root, root, { extensions: [CA] })),
    get chain() {
      return [pemFile('yubihsm-chain.pem', ...chain)];
    },
    async attest(publicKeyPem, options = {}) {
      const key = createPublicKey(publicKeyPem);
      return statement(key, 'YubiHSM Attestation id:0x0001', await deviceFor(options), options);
    },
    async extend(publicKeyPem) {
      const attested = await party('YubiHSM Attestation id:0x0002');
      return [
        statement(createPublicKey(publicKeyPem), 'YubiHSM Attestation id:0x0001', attested, {}),
        statement(attested.publicKey, attested.name, await deviceFor({}), {}),
      ];
    },
  };
}

async function marvell(): Promise<TestVendor> {
  const root = await party('localca.liquidsecurity.cavium.com', 'rsa');
  const chain: Buffer[] = [];
  const partitionFor = devices(async (options) => {
    const card = await party(`HSM:${serialIn(options)}, for FIPS mode`, 'rsa');
    const partition = await party(`HSM:${serialIn(options)}:PARTN:1, for FIPS mode`, 'rsa');
    chain.push(certify(partition, card, { notAfter: options.notAfter }), certify(card, root));
    return partition;
  });
  await partitionFor({});
  function statement(publicKeyPem: string, partition: Party, options: AttestOptions): EvidenceFile {
    const key = createPublicKey(publicKeyPem);
    const bytes = gzipSync(marvellAttestation(marvellObjects(key, options), partition));
    return { name: fileName('marvell', key, options, 'dat.gz'), bytes };
  }
  return {
    root: pem(certify(root, root, { extensions: [CA] })),
    get chain() {
      return [pemFile('marvell-chain.pem', ...chain)];
    },
    async attest(publicKeyPem, options = {}) {
      return statement(publicKeyPem, await partitionFor(options), options);
    },
    async extend(publicKeyPem) {
      const partition = await partitionFor({});
      const attested = await party(`HSM:${TEST_SERIAL}:PARTN:2, for FIPS mode`, 'rsa');
      return [
        statement(publicKeyPem, attested, {}),
        statement(publicPem(attested), partition, {}),
        pemFile('marvell-extended.pem', certify(attested, partition)),
      ];
    },
  };
}
