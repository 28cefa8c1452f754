/** What the broker sees of the caller: the answer of `Attestation.GetIdentity`. */

import type { AppraisedEvidence__Output } from '../proto/gen/lastmile/v1/AppraisedEvidence.ts';
import type { GetIdentityResponse__Output } from '../proto/gen/lastmile/v1/GetIdentityResponse.ts';
import { LastmileError } from './transport/errors.ts';
import type { CallOptions, Transport } from './transport/transport.ts';
import { unaryMethod } from './unary-method.ts';

/** One piece of evidence as the broker appraised it. */
export interface AppraisedEvidence {
  /** `x509-svid`, `jwt-svid` or `oidc`. */
  readonly kind: string;
  /** `said`, `observed` or `hardware-signed`. */
  readonly strength: string;
  /** The issuer's name in the broker's configuration; of an SVID, its trust domain. */
  readonly issuer: string;
  readonly sub: string;
  /** Those that rules see and entries record. */
  readonly claims: Readonly<Record<string, string>>;
  readonly issuedAt: Date | undefined;
  /** It was a bearer token, bound to a key by whoever showed it first. */
  readonly bearer: boolean;
  /** SHA-256, hex, under which auditors find it. */
  readonly digest: string;
}

export interface Identity {
  readonly spiffeId: string;
  /** SHA-256, hex, of the credential, or of the X.509-SVID where there is none: as entries and freezes name it. */
  readonly credentialSha256: string;
  readonly notAfter: Date;
  readonly evidence: readonly AppraisedEvidence[];
  /** Undefined: the workload acts for itself. */
  readonly onBehalfOf:
    | {
        readonly subject: string;
        readonly evidence: AppraisedEvidence;
        readonly priorActors: readonly string[];
      }
    | undefined;
  /** The request carried a valid proof. */
  readonly proven: boolean;
  /** The allow rules that name the workload. `missing`: what a rule asks of an identity and this one lacks. */
  readonly rules: readonly {
    readonly id: string;
    readonly keys: readonly string[];
    readonly operations: readonly string[];
    readonly missing: readonly string[];
  }[];
}

const GET_IDENTITY = unaryMethod<object, GetIdentityResponse__Output>('Attestation', 'GetIdentity');

export async function ownIdentity(transport: Transport, options: CallOptions): Promise<Identity> {
  const { identity, proven, rules } = await transport.unary(GET_IDENTITY, {}, options);
  if (!identity)
    throw new LastmileError('PROTOCOL_MISMATCH', 'the answer holds no identity', {
      code: 'INTERNAL',
      performed: 'no',
    });
  const { spiffeId, credentialSha256, subject, subjectEvidence, priorActors } = identity;
  return {
    spiffeId,
    credentialSha256,
    notAfter: new Date(identity.notAfterMs),
    evidence: identity.evidence.map(appraised),
    onBehalfOf: subjectEvidence ? { subject, evidence: appraised(subjectEvidence), priorActors } : undefined,
    proven,
    rules: rules.map(({ id, keys, operations, missing }) => ({ id, keys, operations, missing })),
  };
}

function appraised(evidence: AppraisedEvidence__Output): AppraisedEvidence {
  const { kind, strength, issuer, sub, claims, issuedAtMs, bearer, digest } = evidence;
  const issuedAt = issuedAtMs === 0 ? undefined : new Date(issuedAtMs);
  return { kind, strength, issuer, sub, claims, issuedAt, bearer, digest };
}
