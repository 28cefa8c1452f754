/** Recognises what each evidence or root file holds. */

import { hash } from 'node:crypto';
import { InputFileError } from '../../base/decode.ts';
import type { CliError } from '../../common/errors/cli-error.ts';
import { derItems } from '../shared/der-items.ts';
import { archivedFiles, EVIDENCE_NAME, isArchive } from './archive.ts';
import { type EvidenceFile, MAX_EVIDENCE_BYTES } from './attestation.ts';
import type { Certificate } from './certificate.ts';
import { hasDerPrivateKey, isDerPrivateKey } from './der-private-key.ts';
import { inside, MalformedError, oid, oidOf, soleValue, TAG } from './der-values.ts';
import { googleAttestation } from './google-json.ts';
import { InputLimits } from './input-limits.ts';
import { isProofOfOrigin } from './luna.ts';
import { isMarvellAttestation } from './marvell-attributes.ts';
import { reading, unusable } from './refusals.ts';

const SIGNED_DATA = oid('1.2.840.113549.1.7.2');
const LABELS = ['CERTIFICATE', 'X509 CERTIFICATE', 'PKCS7', 'CMS'];
const PRIVATE_KEY = /BEGIN [A-Z0-9 -]{0,40}PRIVATE KEY/;

/** A file, or a part of an archive or of Google's JSON. A Marvell attestation is always a part of its own. */
export interface FileContents {
  readonly name: string;
  /** The certificates outside PKCS#7 structures. */
  readonly certificates: readonly Certificate[];
  /** The certificates of each PKCS#7 structure. */
  readonly bundles: readonly (readonly Certificate[])[];
  /** A Marvell attestation, decompressed. */
  readonly marvell?: Buffer;
  /** Whether the file also has a private key, which is never read. Only one part of a file reports it. */
  readonly hasPrivateKey: boolean;
}

type Part = Omit<FileContents, 'hasPrivateKey'>;

/** Returns no parts if the file has none of the expected formats. @throws MalformedError */
type PartReader = (name: string, bytes: Buffer, limits: InputLimits) => Part[];

interface Found {
  readonly parts: readonly Part[];
  readonly hasPrivateKey: boolean;
}

/** A Marvell attestation that is given twice is returned once. @throws CliError */
export function readEvidence(files: readonly EvidenceFile[]): FileContents[] {
  const limits = new InputLimits();
  const contents = files.flatMap((file) => {
    const found = findIn(file, limits, evidenceParts);
    if (found.parts.length === 0) throw noEvidence(file, found);
    return contentsOf(file.name, found);
  });
  return withoutRepeats(contents);
}

/** @throws CliError */
export function readRoots(files: readonly EvidenceFile[]): FileContents[] {
  const limits = new InputLimits();
  return files.flatMap((file) => {
    const found = findIn(file, limits, rootParts);
    if (found.parts.length > 0) return contentsOf(file.name, found);
    const problem = found.hasPrivateKey ? 'a private key, and no root certificate' : 'no root certificate';
    throw unusable(file.name, `holds ${problem}`, "give the vendor's root as PEM or DER");
  });
}

function findIn(file: EvidenceFile, limits: InputLimits, read: PartReader): Found {
  const { name } = file;
  const opened = limits.open(file);
  if (isArchive(opened)) return findInArchive(name, opened, limits, read);
  const bytes = limits.decompress(name, opened);
  return { parts: reading(name, () => read(name, bytes, limits)), hasPrivateKey: hasPrivateKey(bytes) };
}

function findInArchive(archive: string, packed: Buffer, limits: InputLimits, read: PartReader): Found {
  const parts: Part[] = [];
  let hasKey = false;
  for (const file of archivedFiles(archive, packed)) {
    const { name } = file;
    const bytes = limits.decompress(name, limits.open(file));
    if (hasPrivateKey(bytes)) hasKey = true;
    parts.push(...reading(name, () => unlessUnrelated(name, () => read(name, bytes, limits))));
  }
  const attestations = parts.filter(({ marvell }) => marvell !== undefined);
  return { parts: [...attestations, ...allCertificates(archive, parts)], hasPrivateKey: hasKey };
}

function unlessUnrelated(name: string, read: () => Part[]): Part[] {
  try {
    return read();
  } catch (error) {
    if (error instanceof MalformedError && !EVIDENCE_NAME.test(name)) return [];
    throw error;
  }
}

/**
 * Joins an archive's certificates as `cat` would, so that an unrelated one is no file that belongs to no statement.
 * The result must fit in one file, because a dossier carries it as one.
 */
function allCertificates(name: string, parts: readonly Part[]): Part[] {
  const structures = parts.flatMap((part) => part.bundles);
  const bundles = structures.filter((bundle) => bundle.some(isProofOfOrigin));
  const chains = structures.filter((bundle) => !bundle.some(isProofOfOrigin));
  const certificates = withoutCopies([...parts.flatMap((part) => part.certificates), ...chains.flat()]);
  const size = [...certificates, ...bundles.flat()].reduce((sum, { der }) => sum + der.length, 0);
  if (size > MAX_EVIDENCE_BYTES) {
    const problem = `holds more than ${MAX_EVIDENCE_BYTES / 1024} KiB of certificates`;
    throw unusable(name, problem, 'unpack it, and give only the evidence for this key');
  }
  return size === 0 ? [] : [{ name, certificates, bundles }];
}

function evidenceParts(name: string, bytes: Buffer, limits: InputLimits): Part[] {
  if (isMarvellAttestation(bytes)) return [marvellPart(name, bytes)];
  const google = googleAttestation(name, bytes);
  if (google === undefined) return certificateParts(name, bytes, limits);
  const chains = certificateParts(name, google.chains, limits);
  if (google.content === undefined) return chains;
  const content = limits.decompress(name, google.content);
  if (isMarvellAttestation(content)) return [marvellPart(name, content), ...chains];
  throw unusable(
    name,
    'has an unknown format: its `content` is no Marvell attestation in the version 2 format',
  );
}

function rootParts(name: string, bytes: Buffer, limits: InputLimits): Part[] {
  return certificateParts(name, bytes, limits).filter(({ certificates }) => certificates.length > 0);
}

function marvellPart(name: string, marvell: Buffer): Part {
  return { name, certificates: [], bundles: [], marvell };
}

function certificateParts(name: string, bytes: Buffer, limits: InputLimits): Part[] {
  const certificates: Certificate[] = [];
  const bundles: Certificate[][] = [];
  for (const der of itemsIn(bytes)) {
    if (isDerPrivateKey(der)) continue;
    const bundle = bundledCertificates(der);
    if (bundle === undefined) certificates.push(limits.parse(der, name));
    else bundles.push(bundle.map((one) => limits.parse(one, name)));
  }
  if (certificates.length + bundles.length === 0) return [];
  return [{ name, certificates: withoutCopies(certificates), bundles }];
}

/** The last part reports a private key, under the name of the whole file. */
function contentsOf(name: string, found: Found): FileContents[] {
  return found.parts.map((part, i) => {
    const isReporting = found.hasPrivateKey && i === found.parts.length - 1;
    return isReporting ? { ...part, name, hasPrivateKey: true } : { ...part, hasPrivateKey: false };
  });
}

function noEvidence({ name, bytes }: EvidenceFile, found: Found): CliError {
  const advice =
    'give a Luna PKC, a YubiHSM attestation certificate, a Marvell attestation in the version 2 format, or the certificates of their chains';
  const given = Buffer.from(bytes);
  if (found.hasPrivateKey) return unusable(name, 'holds a private key, and no key attestation', advice);
  if (isArchive(given)) return unusable(name, 'holds no key attestation, and no certificate', advice);
  if (googleAttestation(name, given) === undefined) return unusable(name, 'has an unknown format', advice);
  return unusable(
    name,
    'has neither `content` nor `certChains`',
    'fetch the attestation and its chains as files: docs/hsm/kmsp11.md#key-attestation',
  );
}

/** Each copy of an attestation would repeat the search for its signer and its chain. */
function withoutRepeats(contents: readonly FileContents[]): FileContents[] {
  const seen = new Set<string>();
  return contents.filter((file) => {
    if (file.marvell === undefined || file.hasPrivateKey) return true;
    const digest = hash('sha256', file.marvell);
    const isNew = !seen.has(digest);
    seen.add(digest);
    return isNew;
  });
}

function withoutCopies(certificates: readonly Certificate[]): Certificate[] {
  return [...new Map(certificates.map((certificate) => [certificate.sha256, certificate])).values()];
}

/** Also finds a block that is cut off or commented out. Dropping NULs covers UTF-16, even in a part of the file. */
function hasPrivateKey(bytes: Buffer): boolean {
  if (hasDerPrivateKey(bytes)) return true;
  return PRIVATE_KEY.test(bytes.toString('latin1').replaceAll('\0', ''));
}

function itemsIn(bytes: Buffer): Buffer[] {
  try {
    const items = derItems(bytes, 'it');
    return items.filter(({ label }) => label === undefined || LABELS.includes(label)).map(({ der }) => der);
  } catch (error) {
    if (error instanceof InputFileError) throw new MalformedError(error.message);
    throw error;
  }
}

/** Returns undefined unless `der` is PKCS#7 SignedData (RFC 2315, section 9.1). */
function bundledCertificates(der: Buffer): Buffer[] | undefined {
  const [type, content] = inside(soleValue(der, TAG.sequence));
  if (type?.tag !== TAG.oid || oidOf(type) !== SIGNED_DATA) return undefined;
  const [signedData] = inside(content, TAG.context0);
  const [, , , certificates] = inside(signedData);
  return inside(certificates, TAG.context0).map(({ whole }) => whole);
}
