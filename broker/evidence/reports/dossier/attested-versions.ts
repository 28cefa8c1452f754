/** Matches vendors' key attestations to the public keys of key versions, and decides which versions are attested. */

import { escapeHidden } from '../../../../policy/names/display-text.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { KeyAttestation } from '../../key-attestation/attestation.ts';
import { CAUSES, type Cause, distinctCauses } from './causes.ts';

export interface VersionName {
  readonly key: string;
  readonly version: number;
}

/** The public key of a version on one token. */
export interface HeldKey extends VersionName {
  readonly serial: string;
  /** SHA-256 of the DER SubjectPublicKeyInfo, in hex. */
  readonly sha256: string;
  /** True if an audit entry binds the version to this digest. */
  readonly isLogged: boolean;
  /** True if any self-test, passed or not, has reported the token as a software token. */
  readonly isOnSoftware: boolean;
  /** The catalog has each provenance. Audit entries show only `replicated` and `imported`. */
  readonly provenance?: string | undefined;
}

export interface AttestedKey {
  readonly sha256: string;
  readonly serials: readonly string[];
  readonly isLogged: boolean;
  /** True if current evidence shows that an HSM generated the key, and neither evidence nor the record says otherwise. */
  readonly isAttested: boolean;
  /** True if the key is attested, and the evidence also shows that the HSM does not export it. */
  readonly isConfined: boolean;
  readonly evidence: readonly KeyAttestation[];
  /** How the evidence contradicts Lastmile's record. */
  readonly contradictions: readonly string[];
  /** Why the key is not attested. Empty if it is. */
  readonly causes: readonly Cause[];
}

export interface AttestedVersion extends VersionName {
  readonly isAttested: boolean;
  readonly keys: readonly AttestedKey[];
  /** Why the version is not attested. Empty if it is. */
  readonly causes: readonly Cause[];
}

export interface Attestation {
  /** True if there are versions, and all are attested. */
  readonly isComplete: boolean;
  readonly versions: readonly AttestedVersion[];
}

/** Stands for a public key that no entry names. No evidence matches it. */
export const UNKNOWN_DIGEST = 'unknown';

/** A YubiHSM's token reports the device's serial number, in decimal. Other vendors' tokens have their own numbers. */
const YUBIHSM_SERIAL = /^\d{1,10}$/;

/** @param names every known version, with or without a public key; it may repeat them */
export function matchAttestations(
  names: readonly VersionName[],
  held: readonly HeldKey[],
  evidence: readonly KeyAttestation[],
): Attestation {
  const distinct = new Map(
    [...names, ...held].map(({ key, version }) => [`${key}@${version}`, { key, version }]),
  );
  const heldByVersion = Map.groupBy(held, ({ key, version }) => `${key}@${version}`);
  const onSoftware = held.filter(({ isOnSoftware, sha256 }) => isOnSoftware && sha256 !== UNKNOWN_DIGEST);
  const exposed = new Set(onSoftware.map(({ sha256 }) => sha256));
  const versions = [...distinct].map(([id, name]) =>
    attestVersion(name, heldByVersion.get(id) ?? [], evidence, exposed),
  );
  versions.sort((a, b) => a.key.localeCompare(b.key) || a.version - b.version);
  return { isComplete: versions.length > 0 && versions.every((one) => one.isAttested), versions };
}

/** @param exposed the public keys that a software token has held, under any version */
function attestVersion(
  name: VersionName,
  held: readonly HeldKey[],
  evidence: readonly KeyAttestation[],
  exposed: ReadonlySet<string>,
): AttestedVersion {
  const keys = [...Map.groupBy(held, ({ sha256 }) => sha256)].map(([sha256, copies]) => {
    const own = evidence.filter((one) => one.publicKeySha256 === sha256);
    const isExposed = exposed.has(sha256) || copies.some(({ isOnSoftware }) => isOnSoftware);
    return attestKey(sha256, copies, own, isExposed);
  });
  const causes = keys.length === 0 ? [CAUSES.noPublicKey] : distinctCauses(keys.flatMap((one) => one.causes));
  return { ...name, isAttested: causes.length === 0, keys, causes };
}

function attestKey(
  sha256: string,
  copies: readonly HeldKey[],
  evidence: readonly KeyAttestation[],
  isExposed: boolean,
): AttestedKey {
  const found = evidence.flatMap((one) => copies.flatMap((copy) => contradictionOf(one, copy) ?? []));
  const causes = distinctCauses(causesOf(sha256, copies, evidence, isExposed));
  const isAttested = causes.length === 0;
  return {
    sha256,
    serials: [...new Set(copies.map(({ serial }) => serial))],
    isLogged: copies.some(({ isLogged }) => isLogged),
    isAttested,
    isConfined: isAttested && evidence.filter(isCurrent).some(neverLeaves),
    evidence,
    contradictions: [...new Set(found)],
    causes,
  };
}

/** The whole rule: a public key is attested if this finds no cause. */
function causesOf(
  sha256: string,
  copies: readonly HeldKey[],
  evidence: readonly KeyAttestation[],
  isExposed: boolean,
): Cause[] {
  const causes: Cause[] = [];
  if (isExposed) causes.push(CAUSES.software);
  if (sha256 === UNKNOWN_DIGEST) return [...causes, CAUSES.noPublicKey];
  if (!copies.some(({ isLogged }) => isLogged)) causes.push(CAUSES.notLogged);
  if (evidence.length === 0) causes.push(CAUSES.noEvidence);
  const hasCurrent = evidence.some(isCurrent);
  // An expired statement removes no doubt, but what it admits still counts.
  for (const one of evidence) {
    if (!hasCurrent && one.outOfDate !== undefined) causes.push(CAUSES.outOfDate(one.outOfDate));
    if (!one.isGenerated) causes.push(CAUSES.notGenerated);
    if (one.isExportable === true) causes.push(CAUSES.exportable);
    causes.push(...copies.flatMap((copy) => signsOfExport(one, copy)));
  }
  return causes;
}

function isCurrent({ outOfDate }: KeyAttestation): boolean {
  return outOfDate === undefined;
}

function neverLeaves({ isGenerated, isExportable }: KeyAttestation): boolean {
  return isGenerated && isExportable === false;
}

/** Returns causes if the evidence says that the key never left its device, and the record shows that it did. */
function signsOfExport(evidence: KeyAttestation, { provenance, serial }: HeldKey): Cause[] {
  if (!neverLeaves(evidence)) return [];
  const causes: Cause[] = [];
  if (provenance === 'replicated' || provenance === 'imported') causes.push(CAUSES.wrapped);
  if (isOtherYubiHsm(evidence, serial)) causes.push(CAUSES.otherDevice(serial));
  return causes;
}

/** A contradiction is a concern in a dossier. Each one is also among the causes, so it changes no verdict. */
function contradictionOf(evidence: KeyAttestation, copy: HeldKey): string | undefined {
  const { provenance, isOnSoftware } = copy;
  if (provenance === 'created' && !evidence.isGenerated) {
    return 'the catalog says that its token generated it';
  }
  if (provenance === 'created' && evidence.isExportable === true) {
    return 'the catalog says that it was never extractable';
  }
  if (provenance === 'created' && isOnSoftware) return 'the catalog says that a software token generated it';
  if (isOnSoftware && neverLeaves(evidence)) return CAUSES.software.text;
  return signsOfExport(evidence, copy)[0]?.text;
}

function isOtherYubiHsm({ format, deviceSerial }: KeyAttestation, serial: string): boolean {
  return format === 'yubihsm' && YUBIHSM_SERIAL.test(serial) && Number(serial) !== Number(deviceSerial);
}

/**
 * @param where says which public keys were searched, such as `no version of payments/jwt`
 * @throws CliError with exit code 2 if some evidence is for another public key
 */
export function requireAllMatched(
  evidence: readonly KeyAttestation[],
  held: readonly HeldKey[],
  where: string,
  advice: string,
): void {
  const stray = evidence.find((one) => !held.some(({ sha256 }) => sha256 === one.publicKeySha256));
  if (stray === undefined) return;
  throw new CliError(
    EXIT.usage,
    `\`${escapeHidden(stray.file)}\` attests the public key with SHA-256 ${stray.publicKeySha256}, which belongs to ${where}`,
    { advice },
  );
}
