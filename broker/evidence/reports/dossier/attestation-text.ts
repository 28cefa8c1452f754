/** Says what the attestation of a key shows, in the same words for a dossier and for its offline check. */

import type { KeyAttestation } from '../../key-attestation/attestation.ts';
import { type Attestation, type AttestedKey, UNKNOWN_DIGEST } from './attested-versions.ts';
import { CAUSES, type Cause, causesText } from './causes.ts';

export const NOT_COVERED =
  "No attestation covers secret keys, backups made with the HSM vendor's tools, or use that bypasses the broker.";
export const NO_PUBLIC_KEY: string = `Not attested: ${CAUSES.noPublicKey.text}.`;
/** The causes that the words of `datedClaim` already give. */
const IN_CLAIMS: readonly Cause['kind'][] = ['out-of-date', 'not-generated', 'exportable'];

/** @param where completes "versions", and says which ones were counted */
export function attestationSummary({ versions }: Attestation, where = ''): string {
  const attested = versions.filter(({ isAttested }) => isAttested).length;
  const noun = versions.length === 1 ? 'version' : 'versions';
  return `Key attestation covers ${attested} of ${versions.length} ${noun}${where}.`;
}

export function keyStatement({ sha256, isAttested, evidence, contradictions, causes }: AttestedKey): string {
  if (sha256 === UNKNOWN_DIGEST || evidence.length === 0) return `Not attested: ${causesText(causes)}.`;
  const claims = [...new Set(evidence.map(datedClaim))].join('; ');
  if (isAttested) return `Attested: ${claims}.`;
  const recorded = causes.filter(({ kind }) => !IN_CLAIMS.includes(kind)).map(({ text }) => text);
  const objections = [...new Set([...contradictions, ...recorded])];
  if (objections.length === 0) return `Not attested: ${claims}.`;
  return `Not attested: ${claims}, but ${objections.join(', and ')}.`;
}

function datedClaim(evidence: KeyAttestation): string {
  const { outOfDate } = evidence;
  return outOfDate === undefined ? claim(evidence) : `${claim(evidence)}, but ${outOfDate}`;
}

function claim({ format, device, isGenerated, isExportable }: KeyAttestation): string {
  if (!isGenerated) return `the device (${device}) does not state that it generated the key`;
  if (format === 'luna') {
    return `the device (${device}) states that the key was made in a Luna; it may be cloned to others`;
  }
  const origin = `the device (${device}) generated the key`;
  return isExportable ? `${origin}, which is or was exportable` : `${origin}, and does not export it`;
}

export function rootsOf({ versions }: Attestation): string[] {
  const evidence = versions.flatMap(({ keys }) => keys).flatMap((one) => one.evidence);
  return [...new Set(evidence.map(({ root }) => `${root.subject}, SHA-256 ${root.sha256}`))];
}
