/** Records who requested a certificate that the broker itself accepts, and checks that origin against freezes. */

import type { AppraisedEvidence, Attested } from '../../policy/names/attested.ts';
import { Failure } from '../common/errors/failure.ts';
import type { CutOff } from '../state/cut-offs.ts';
import { MAX_ORIGIN, type RenewalLine, type Requester, type WorkloadIdentity } from './identity.ts';

/** The `issuer` of a requester in audit entries. No configured issuer can have this name. */
export const ORIGIN_ISSUER = '@origin';
/** Renewals are dropped beyond this size, so that the certificate can still be exchanged for a credential. */
const RENEWAL_BYTES = 3000;

export interface IdentityFreezes {
  isFrozen(kind: 'workload' | 'trust-domain' | 'credential' | 'issuer' | 'subject', name: string): boolean;
  hasFrozenClaim(evidence: AppraisedEvidence): boolean;
  isFrozenByDetector(workload: string): boolean;
  cutOffsOf(workload: string): readonly CutOff[];
}

/** Returns the JSON for a certificate that this caller requests: its own origin, then itself. @throws Failure */
export function originText(caller: WorkloadIdentity, line?: RenewalLine): string {
  const origin = [...(caller.credential.lineage?.origin ?? []), requesterOf(caller)];
  if (line !== undefined && origin[0] !== undefined) origin[0] = { ...origin[0], line };
  const fits = (bytes: number): boolean =>
    origin.length <= MAX_ORIGIN.requesters && Buffer.byteLength(JSON.stringify(origin)) <= bytes;
  // A workload may renew its own certificate forever. Keep its first and its latest credentials.
  while (!fits(RENEWAL_BYTES)) {
    const oldest = origin.slice(0, -1).findIndex(isRenewal);
    if (oldest === -1) break;
    origin.splice(oldest, 1);
  }
  if (fits(MAX_ORIGIN.bytes)) return JSON.stringify(origin);
  throw new Failure(
    'REQUEST_INVALID',
    'your credential derives from too many others to record in a certificate: request it with the original credential',
  );
}

function isRenewal({ id, onBehalfOf }: Requester, index: number, origin: readonly Requester[]): boolean {
  return origin.slice(0, index).some((earlier) => earlier.id === id && earlier.onBehalfOf === onBehalfOf);
}

function requesterOf({ spiffeId, credential }: WorkloadIdentity): Requester {
  const { evidence = [], onBehalfOf } = credential.type === 'issued' ? credential.attested : {};
  return {
    id: spiffeId.id,
    onBehalfOf: onBehalfOf?.subject,
    key: credential.keySha256,
    digests: [...new Set([credential.sha256, ...(credential.aliases ?? [])])],
    evidence: onBehalfOf === undefined ? evidence : [...evidence, onBehalfOf.evidence],
    certificates: credential.lineage?.certificates ?? [],
  };
}

export function isEvidenceFrozen(freezes: IdentityFreezes, evidence: AppraisedEvidence): boolean {
  if (freezes.isFrozen('credential', evidence.digest)) return true;
  if (evidence.kind === 'x509-svid') return false;
  return freezes.isFrozen('issuer', evidence.issuer) || freezes.hasFrozenClaim(evidence);
}

/** Leaves out the holder's own ID and trust domain, whose freezes an administrator may lift. */
export function isOriginFrozen(
  freezes: IdentityFreezes,
  { spiffeId, credential }: WorkloadIdentity,
): boolean {
  if (credential.lineage === undefined) return false;
  const isNameFrozen = (id: string): boolean => {
    // A detector may stop a service that requests certificates, but not the fleet that holds them.
    const isFrozen = freezes.isFrozen('workload', id) && !freezes.isFrozenByDetector(id);
    if (isFrozen && id !== spiffeId.id) return true;
    const trustDomain = trustDomainOf(id);
    return trustDomain !== spiffeId.trustDomain && freezes.isFrozen('trust-domain', trustDomain);
  };
  return credential.lineage.origin.some(({ id, onBehalfOf, key, digests, evidence }) => {
    if (isNameFrozen(id)) return true;
    if (key !== undefined && freezes.isFrozen('credential', key)) return true;
    if (digests.some((digest) => freezes.isFrozen('credential', digest))) return true;
    if (evidence.some((one) => isEvidenceFrozen(freezes, one))) return true;
    if (onBehalfOf === undefined) return false;
    return freezes.isFrozen('subject', onBehalfOf) || isNameFrozen(onBehalfOf);
  });
}

const audited = new WeakMap<object, Attested & { readonly origin: readonly object[] }>();

/** Returns an audit entry's `attested`. Its `origin` is indexed like evidence, but no rule or limit reads it. */
export function auditedAttestation(credential: WorkloadIdentity['credential']): Attested | undefined {
  const own = credential.type === 'issued' ? credential.attested : undefined;
  const origin = credential.lineage?.origin;
  if (origin === undefined || origin.length === 0) return own;
  if (!audited.has(credential))
    audited.set(credential, { evidence: [], ...own, origin: origin.flatMap(auditedRequester) });
  return audited.get(credential);
}

function auditedRequester({ id, onBehalfOf, key, digests, evidence }: Requester): readonly object[] {
  const claims = key === undefined ? {} : { key };
  const common = { kind: 'requester', issuer: ORIGIN_ISSUER, digest: digests[0], claims };
  const names = onBehalfOf === undefined ? [id] : [id, onBehalfOf];
  return [...names.map((sub) => ({ ...common, sub })), ...evidence];
}

function trustDomainOf(spiffeId: string): string {
  return spiffeId.split('/')[2] ?? '';
}
