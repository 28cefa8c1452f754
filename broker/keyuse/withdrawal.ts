/** Decides whose approval requests a caller may read and withdraw. */

import { hash } from 'node:crypto';
import type { ClaimName, PolicySet } from '../../policy/decision.ts';
import { hostOfPeer } from '../../policy/names/peer-address.ts';
import type { Operation } from '../../policy/operations.ts';
import type { Actor } from '../approvals/audit/approval-entries.ts';
import type { ApprovalRequest } from '../approvals/request/approval-request.ts';
import { bindClaims, boundNames, type ClaimSet, claimSetsOf } from '../approvals/request/verified-claims.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Caller } from '../identity/caller.ts';
import { actsFor, identityFacts } from '../identity/caller-facts.ts';
import { auditedAttestation } from '../identity/origin.ts';

/** GitLab's and GitHub's ids of a job. They separate jobs that share a key. */
const JOB_CLAIMS = ['job_id', 'check_run_id'];

/** The members that an approval request and the audit entry of its use have in common. */
type RuledUse = { readonly [name in 'rule' | 'key' | 'operation' | 'algorithm']?: string | undefined };

/** True if the rule of an approval request, or of its use, admits the caller. `asked` has the requester's claims. */
export type IsAdmitted = (use: RuledUse, asked: readonly ClaimSet[] | undefined) => boolean;
export type Admission = (caller: Caller) => IsAdmitted;

/** A pull request's job has the SPIFFE ID of the release job. Only the rule tells them apart, even without `bind`. */
export function admissionUnder(policy: () => PolicySet, clock: { now(): number }): Admission {
  return (caller) => {
    const spiffeId = caller.identity.spiffeId.id;
    const decisionInputs = {
      ...identityFacts(caller),
      peerAddress: hostOfPeer(caller.peer),
      now: clock.now(),
      clockDoubtMs: 0,
      bytes: 0,
      content: 'none',
      version: 0,
    } as const;
    const own = claimSetsOf(decisionInputs.attested);
    const verdicts = new Map<string, boolean>();
    return ({ rule = '', key = '', operation = '', algorithm = '' }, asked = []) => {
      const query = { spiffeId, key, operation: operation as Operation, algorithm, decisionInputs };
      const others = otherClaims(own, asked);
      return verdicts.getOrInsertComputed(JSON.stringify([rule, key, operation, algorithm, others]), () =>
        policy().admitsCaller(query, rule, others),
      );
    };
  };
}

/** Returns the claims that only one side has, or has with another value. */
function otherClaims(own: readonly ClaimSet[], asked: readonly ClaimSet[]): ClaimName[] {
  return [...claimsNotIn(own, asked), ...claimsNotIn(asked, own)];
}

function claimsNotIn(sets: readonly ClaimSet[], others: readonly ClaimSet[]): ClaimName[] {
  return sets.flatMap(({ issuer, claims }) =>
    Object.keys(claims)
      .filter((name) => !others.some((set) => set.issuer === issuer && set.claims[name] === claims[name]))
      .map((name): ClaimName => [issuer, name]),
  );
}

/** All runs of a pipeline share a SPIFFE ID, so a bound request also needs its claims. */
export function isRequester(caller: Caller, { requester, onBehalfOf, bound }: ApprovalRequest): boolean {
  if (caller.identity.spiffeId.id !== requester) return false;
  // A delegating workload owns the requests for all its subjects, except while it acts for one of them.
  const subject = actsFor(caller.identity);
  if (subject !== undefined && subject !== onBehalfOf?.subject) return false;
  if (bound === undefined) return true;
  const own = bindClaims(boundNames(bound), claimSetsOf(identityFacts(caller).attested)).bound;
  return own !== undefined && canonicalize(own) === canonicalize(bound);
}

/** Identifies a job by its client key and claims, which a renewed credential keeps. */
export function jobOf(caller: Caller): string {
  const claimSets = claimSetsOf(identityFacts(caller).attested);
  const ids = claimSets.map(({ claims }) => JOB_CLAIMS.map((name) => claims[name]));
  return hash('sha256', JSON.stringify([caller.identity.credential.keySha256, ids]), 'base64url');
}

/** Tells a caller that it opened or joined the request. It must know before it waits, as it may be cancelled then. */
export function markFirstRefusal(
  { reason, message, metadata }: Failure,
  hasOpened: boolean,
  waits: boolean,
): Failure {
  const resume = waits && { state: 'open', ask_again: 'true' };
  return new Failure(reason, message, {
    metadata: { ...metadata, ...(hasOpened && { opened: 'true' }), ...resume },
  });
}

export function actorOf({ identity, peer }: Caller): Actor {
  const { sha256, keySha256, authorityKeys } = identity.credential;
  return {
    spiffeId: identity.spiffeId.id,
    credential: sha256,
    credentialKey: keySha256,
    authorities: authorityKeys,
    ...(identity.credential.lineage && { attested: auditedAttestation(identity.credential) }),
    peer,
  };
}
