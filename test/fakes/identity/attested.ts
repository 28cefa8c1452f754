import type { Caller } from '../../../broker/identity/caller.ts';
import type { AppraisedEvidence, Attested } from '../../../policy/names/attested.ts';

export const ANNA = 'spiffe://example.org/people/anna';
export const BEN = 'spiffe://example.org/people/ben';
const DIGEST = 'ab'.repeat(32);

/** A job's token from GitHub Actions, after its appraisal. */
export function appraised(more: Partial<AppraisedEvidence> = {}): AppraisedEvidence {
  return {
    kind: 'oidc',
    strength: 'observed',
    issuer: 'github',
    sub: 'repo:acme/app:ref:refs/heads/main',
    claims: { ref: 'refs/heads/main', run_id: '42' },
    issuedAt: Date.UTC(2026, 0, 1),
    isBearer: true,
    digest: DIGEST,
    ...more,
  };
}

/** That job, with a person's token beside its own. */
export function actingFor(subject: string, priorActors: readonly string[] = [], digest = DIGEST): Attested {
  const evidence = appraised({
    digest,
    issuer: 'staff',
    strength: 'said',
    sub: subject,
    claims: { team: 'treasury' },
  });
  return { evidence: [appraised({ digest })], onBehalfOf: { subject, priorActors, evidence } };
}

/** Returns the same caller with an issued credential. */
export function withCredential(caller: Caller, attested: Attested): Caller {
  const {
    spiffeId,
    credential: { sha256, notAfter, notBefore },
  } = caller.identity;
  return {
    ...caller,
    identity: { spiffeId, credential: { type: 'issued', sha256, notAfter, notBefore, attested } },
  };
}
