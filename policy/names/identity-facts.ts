/** What a decision knows about how the caller proved who it is, with or without a credential. */

import type { AppraisedEvidence, Attested } from './attested.ts';

export interface IdentityFacts {
  /** The kinds of evidence that the identity rests on: `x509-svid`, `jwt-svid`, `oidc`. */
  readonly evidence: readonly string[];
  /** Of a caller with a credential. */
  readonly attested?: Attested | undefined;
  /** Of a caller without one: `notBefore` of its X.509-SVID, milliseconds since the epoch. */
  readonly svidIssuedAt?: number | undefined;
  /** The request was signed with the workload's own key, and the broker has verified that. */
  readonly isProven?: boolean | undefined;
}

/** What rules look at of one piece of evidence. */
export type EvidenceFacts = Omit<AppraisedEvidence, 'sub' | 'digest'>;

/** Something that lastmile.yaml lets vouch for an identity: a trust domain's SVIDs of one kind, or an OIDC issuer. */
export interface EvidenceSource extends Pick<AppraisedEvidence, 'kind' | 'issuer' | 'strength'> {
  /** Names of the claims that it records. */
  readonly claims: readonly string[];
  /** Its tokens name somebody to act for. */
  readonly isForSubjects: boolean;
}

/** A SPIFFE implementation inspects a workload before it issues an SVID to it. */
export const SVID_STRENGTH = 'observed';

/** The caller's own evidence. Without a credential that is the X.509-SVID of its connection. */
export function evidenceOf(spiffeId: string, facts: IdentityFacts): readonly EvidenceFacts[] {
  if (facts.attested !== undefined) return facts.attested.evidence;
  if (!facts.evidence.includes('x509-svid')) return [];
  const issuer = spiffeId.split('/')[2] ?? '';
  const issuedAt = facts.svidIssuedAt ?? 0;
  return [{ kind: 'x509-svid', strength: SVID_STRENGTH, issuer, claims: {}, issuedAt, isBearer: false }];
}

/** SPIFFE ID of whom the caller acts for; undefined: for itself. */
export function subjectIn(facts: Pick<IdentityFacts, 'attested'> | undefined): string | undefined {
  return facts?.attested?.onBehalfOf?.subject;
}
