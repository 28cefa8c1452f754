/** Verifies the certificate in which a YubiHSM 2's factory attestation key describes another key. */

import { hash } from 'node:crypto';
import type { Certificate } from './certificate.ts';
import { buildChain, type Facts, type Role, type Shape, type Statement } from './chain.ts';
import { MalformedError, oid, soleValue, TAG } from './der-values.ts';
import { reading, unverified } from './refusals.ts';

const FIRMWARE = oid('1.3.6.1.4.1.41482.4.1');
const SERIAL = oid('1.3.6.1.4.1.41482.4.2');
const ORIGIN = oid('1.3.6.1.4.1.41482.4.3');
const CAPABILITIES = oid('1.3.6.1.4.1.41482.4.5');
/** 0x11 also says "generated", but the key then came in under wrap, and a wrap key's holder can make that offline. */
const GENERATED = 0x01;
const EXPORTABLE_UNDER_WRAP = 1n << 16n;
const MAX_SERIAL_BYTES = 8;

function authority(name: string, commonName: RegExp): Role {
  return { name, fits: (certificate) => certificate.isCa && commonName.test(certificate.commonName) };
}

/**
 * What an owner's attestation key signs can look like a device certificate. It is refused one level up, where only a
 * CA of Yubico fits.
 */
const DEVICE: Role = {
  name: "the YubiHSM's device certificate",
  fits: (certificate) => certificate.extensions.has(SERIAL) && !describesKey(certificate),
};

const SHAPES: readonly Shape[] = [
  [
    DEVICE,
    authority("Yubico's YubiHSM intermediate", /^Yubico YubiHSM .*Sub-CA$/),
    authority("Yubico's YubiHSM root", /^Yubico YubiHSM Root CA$/),
  ],
  // This root also covers YubiKeys, whose branches have other names at the level above the device.
  [
    DEVICE,
    authority("Yubico's YubiHSM intermediate", /^YubiHSM Attestation [A-Z]\d* \d+$/),
    authority("Yubico's attestation intermediate", /^Yubico Attestation Intermediate [A-Z]\d* \d+$/),
    authority("Yubico's attestation root", /^Yubico Attestation Root \d+$/),
  ],
];

const ADVICE =
  "also give the device's certificate (opaque object 0) and Yubico's intermediates with --attestation";

/** Returns the statements among `certificates`. @param pool every certificate that was given outside a PKC */
export function yubihsmStatements(
  certificates: readonly Certificate[],
  pool: readonly Certificate[],
): Statement[] {
  return certificates.filter(describesKey).map((leaf) => ({
    id: hash('sha256', leaf.signedBytes),
    format: 'yubihsm',
    file: leaf.file,
    publicKeySha256: leaf.keySha256,
    verify(trust) {
      const { file } = leaf;
      const chain = buildChain({ file, starts: [leaf], shapes: SHAPES, pool, advice: ADVICE }, trust);
      const facts = reading(file, () => factsOf(leaf));
      const [, device] = chain.certificates;
      if (device === undefined || reading(device.file, () => serialOf(device)) !== facts.deviceSerial) {
        throw unverified(file, 'it names another serial number than the device that signed it');
      }
      return { chain, ...facts };
    },
  }));
}

function describesKey({ extensions }: Certificate): boolean {
  return extensions.has(ORIGIN) || extensions.has(CAPABILITIES);
}

function factsOf(leaf: Certificate): Facts {
  const deviceSerial = serialOf(leaf);
  const firmware = extension(leaf, FIRMWARE, TAG.octetString).subarray(0, 3).join('.');
  return {
    device: `YubiHSM 2, serial ${deviceSerial}, firmware ${firmware}`,
    deviceSerial,
    isGenerated: bits(leaf, ORIGIN, 1).readUInt8() === GENERATED,
    isExportable: (bits(leaf, CAPABILITIES, 8).readBigUInt64BE() & EXPORTABLE_UNDER_WRAP) !== 0n,
  };
}

function serialOf(certificate: Certificate): string {
  const digits = extension(certificate, SERIAL, TAG.integer);
  if (digits.length > MAX_SERIAL_BYTES) throw new MalformedError('the serial number is too long');
  return BigInt(`0x0${digits.toString('hex')}`).toString();
}

/** Yubico puts a big-endian number of fixed size in a BIT STRING. */
function bits(certificate: Certificate, id: string, size: number): Buffer {
  const content = extension(certificate, id, TAG.bitString);
  if (content.length !== size + 1 || content[0] !== 0) {
    throw new MalformedError("the key's origin or capabilities have an unknown size");
  }
  return content.subarray(1);
}

function extension({ extensions }: Certificate, id: string, tag: number): Buffer {
  const found = extensions.get(id);
  if (found === undefined) throw new MalformedError("one of Yubico's extensions is missing");
  return soleValue(found.value, tag).content;
}
