/**
 * Checks a caller against the cut-offs of its workload, of the subject that it acts for, and of its origin.
 *
 * Backdating only makes a credential look older, so no leeway is given: it would admit a stolen one.
 */

import type { AppraisedEvidence } from '../../policy/names/attested.ts';
import { Failure } from '../common/errors/failure.ts';
import { type CutOff, isCutOff } from '../state/cut-offs.ts';
import type { Requester, WorkloadIdentity } from './identity.ts';
import type { IdentityFreezes } from './origin.ts';

type CutOffs = Pick<IdentityFreezes, 'cutOffsOf'>;
export type BootstrapRoots = { isRootTrusted(keyDigest: string): boolean };
type Credential = WorkloadIdentity['credential'];

/** @param bootstrap recognises the key of a bootstrap root. Without it, every authority counts as one. */
export function checkCutOffs(
  freezes: CutOffs,
  identity: WorkloadIdentity,
  bootstrap?: BootstrapRoots,
): Failure | undefined {
  const { spiffeId, credential } = identity;
  // A dry run describes an identity, and has no credential to date.
  if (credential.sha256 === '') return undefined;
  const own = freezes.cutOffsOf(spiffeId.id);
  const ofOwn = own.length > 0 ? ownCutOff(own, credential, bootstrap) : undefined;
  if (ofOwn !== undefined) return refusal('your certificate or token', ofOwn);
  const ofSubject = subjectCutOff(freezes, credential);
  if (ofSubject !== undefined) return refusal("your subject's token", ofSubject);
  for (const requester of credential.lineage?.origin ?? []) {
    const ofOrigin = requesterCutOff(freezes, requester, requester.line?.issuedAt ?? issueTime(credential));
    if (ofOrigin !== undefined) return refusal('your certificate, or the token that requested it,', ofOrigin);
  }
  return undefined;
}

function refusal(what: string, { workload, time, isRemoval }: CutOff): Failure {
  if (isRemoval) {
    const problem = `your certificate, or one that it derives from, is not dated after ${time}, when ${workload} was removed`;
    return new Failure('CREDENTIAL_FROZEN', `${problem}: get a new one, for a new key`, {
      because: 'cut-off',
    });
  }
  return new Failure(
    'CREDENTIAL_FROZEN',
    `${what} is not dated after ${time}, the cut-off of ${workload}: get a new one, for a new key. An issuer may backdate by up to an hour, so retry later or ask your security team to admit a new certificate. A JWT needs \`iat\``,
    { because: 'cut-off' },
  );
}

function issueTime(credential: Credential): number {
  return credential.type === 'issued' ? credential.notBefore : (credential.leafNotBefore ?? 0);
}

function ownCutOff(
  cutOffs: readonly CutOff[],
  credential: Credential,
  bootstrap: BootstrapRoots | undefined,
): CutOff | undefined {
  const { lineage, authorityKeys = [] } = credential;
  const isFromOwnCa =
    lineage !== undefined || authorityKeys.some((key) => bootstrap?.isRootTrusted(key) ?? true);
  return cutOffs.find(
    (cutOff) => (isFromOwnCa || !cutOff.isRemoval) && refusesCredential(cutOff, credential),
  );
}

function refusesCredential(cutOff: CutOff, credential: Credential): boolean {
  if (credential.type !== 'issued') return isCutOff(cutOff, issueTime(credential), credential.keySha256);
  if (isCutOff(cutOff, issueTime(credential))) return true;
  return credential.attested.evidence.some((one) => refusesEvidence(cutOff, one, credential.keySha256));
}

/** Hardware evidence is always fresh, and a statement is public and establishes no identity. */
function refusesEvidence(cutOff: CutOff, { kind, issuedAt }: AppraisedEvidence, key?: string): boolean {
  if (kind === 'x509-svid') return isCutOff(cutOff, issuedAt, key);
  if (kind === 'oidc' || kind === 'jwt-svid') return !cutOff.isRemoval && isCutOff(cutOff, issuedAt);
  return false;
}

function subjectCutOff(freezes: CutOffs, credential: Credential): CutOff | undefined {
  const delegation = credential.type === 'issued' ? credential.attested.onBehalfOf : undefined;
  if (delegation === undefined) return undefined;
  return freezes.cutOffsOf(delegation.subject).find((cutOff) => refusesEvidence(cutOff, delegation.evidence));
}

/** @param derivedAt the date of the derived credential. The requester's is at least as old. */
function requesterCutOff(freezes: CutOffs, requester: Requester, derivedAt: number): CutOff | undefined {
  const { id, key, onBehalfOf, evidence } = requester;
  // The subject's token is the last piece of evidence.
  const ownCount = onBehalfOf === undefined ? evidence.length : evidence.length - 1;
  const refuses = (cutOff: CutOff, pieces: readonly AppraisedEvidence[]): boolean => {
    const hadCertificate = pieces.length === 0 || pieces.some(({ kind }) => kind === 'x509-svid');
    if (cutOff.isRemoval && !hadCertificate) return false;
    return isCutOff(cutOff, derivedAt, key) || pieces.some((one) => refusesEvidence(cutOff, one, key));
  };
  const own = freezes.cutOffsOf(id).find((cutOff) => refuses(cutOff, evidence.slice(0, ownCount)));
  if (own !== undefined || onBehalfOf === undefined) return own;
  return freezes.cutOffsOf(onBehalfOf).find((cutOff) => refuses(cutOff, evidence.slice(ownCount)));
}
