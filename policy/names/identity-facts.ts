/** Describes how a caller authenticated, with or without a credential. */

import type { AppraisedEvidence, Attested } from './attested.ts';

export interface IdentityFacts {
  /** The kinds of evidence presented, such as `x509-svid` or `tpm`. */
  readonly evidence: readonly string[];
  readonly attested?: Attested | undefined;
  /** For a caller without a credential, the `notBefore` of its X.509-SVID in Unix milliseconds. */
  readonly svidIssuedAt?: number | undefined;
  /** True if the broker verified the workload's signature over the request. */
  readonly isProven?: boolean | undefined;
}

export type EvidenceFacts = Omit<AppraisedEvidence, 'sub' | 'digest'>;

/** A source of evidence configured in lastmile.yaml: an OIDC issuer, a hardware source, or a trust domain's SVIDs. */
export interface EvidenceSource extends Pick<AppraisedEvidence, 'kind' | 'issuer' | 'strength'> {
  /** The names of the claims that are recorded from this source. */
  readonly claims: readonly string[];
  /** True if its JWTs identify delegating subjects. */
  readonly isForSubjects: boolean;
  /** The `spiffe_id` of an OIDC issuer or a hardware source. */
  readonly idTemplate?: string | undefined;
  /** For a hardware source: the lists of claims of which it requires none, so that a rule must pin one of each. */
  readonly unpinned?: readonly (readonly string[])[];
  /** True for a source of statements that carry no verified time. */
  readonly isUndated?: boolean;
}

/** A SPIFFE implementation inspects a workload before it issues an SVID to it. */
export const SVID_STRENGTH = 'observed';

/** Returns the caller's own evidence. Without a credential, that is the X.509-SVID of its connection. */
export function evidenceOf(spiffeId: string, facts: IdentityFacts): readonly EvidenceFacts[] {
  // Statements are public, so they say nothing about who presents them.
  if (facts.attested !== undefined) return facts.attested.evidence.filter(({ kind }) => kind !== 'statement');
  if (!facts.evidence.includes('x509-svid')) return [];
  const issuer = spiffeId.split('/')[2] ?? '';
  const issuedAt = facts.svidIssuedAt ?? 0;
  return [{ kind: 'x509-svid', strength: SVID_STRENGTH, issuer, claims: {}, issuedAt, isBearer: false }];
}

export function delegatingSubject(facts: Pick<IdentityFacts, 'attested'> | undefined): string | undefined {
  return facts?.attested?.onBehalfOf?.subject;
}
