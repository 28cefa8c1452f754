/** Fetches the caller's identity with `Attestation.GetIdentity`. */

import type { AppraisedEvidence__Output } from '../proto/gen/lastmile/v1/AppraisedEvidence.ts';
import type { GetIdentityResponse__Output } from '../proto/gen/lastmile/v1/GetIdentityResponse.ts';
import { LastmileError } from './transport/errors.ts';
import type { CallOptions, Transport } from './transport/transport.ts';
import { unaryMethod } from './unary-method.ts';

/** One piece of evidence as the broker appraised it. */
export interface AppraisedEvidence {
  /** `x509-svid`, `jwt-svid`, `oidc`, `statement`, `tpm`, `nitro`, `sgx`, `tdx` or `snp`. */
  readonly kind: string;
  /** From weakest to strongest: `said`, `observed` or `hardware-signed`. */
  readonly strength: string;
  /** The issuer's name in the broker's configuration or, for an SVID, its trust domain. */
  readonly issuer: string;
  readonly sub: string;
  /** The claims that rules can test and that audit entries record. */
  readonly claims: Readonly<Record<string, string>>;
  readonly issuedAt: Date | undefined;
  /** True for a bearer token. The broker binds it to the key that presented it first. */
  readonly bearer: boolean;
  /** Hex SHA-256 by which auditors can fetch the evidence. */
  readonly digest: string;
}

/** The caller's identity as the broker sees it. */
export interface Identity {
  readonly spiffeId: string;
  /** Hex SHA-256 of the credential, or else of the X.509-SVID. Audit entries and freezes use this value. */
  readonly credentialSha256: string;
  readonly notAfter: Date;
  readonly evidence: readonly AppraisedEvidence[];
  /** The subject of a delegated client. Undefined if the workload acts for itself. */
  readonly onBehalfOf:
    | {
        readonly subject: string;
        readonly evidence: AppraisedEvidence;
        readonly priorActors: readonly string[];
      }
    | undefined;
  /** True if the request carried a valid proof. */
  readonly proven: boolean;
  /** The caller's roles on the control listener. Absent if it has none. */
  readonly roles?: readonly string[];
  /** The allow rules that name the workload. `missing` lists a rule's identity requirements that are not met. */
  readonly rules: readonly {
    readonly id: string;
    readonly keys: readonly string[];
    readonly operations: readonly string[];
    readonly missing: readonly string[];
  }[];
}

const GET_IDENTITY = {
  ...unaryMethod<object, GetIdentityResponse__Output>('Attestation', 'GetIdentity'),
  isReadOnly: true,
};

export async function ownIdentity(transport: Transport, options: CallOptions): Promise<Identity> {
  const { identity, proven, rules, roles } = await transport.unary(GET_IDENTITY, {}, options);
  if (!identity)
    throw new LastmileError('PROTOCOL_MISMATCH', 'the response has no identity', {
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
    ...(roles.length > 0 && { roles }),
    rules: rules.map(({ id, keys, operations, missing }) => ({ id, keys, operations, missing })),
  };
}

function appraised(evidence: AppraisedEvidence__Output): AppraisedEvidence {
  const { kind, strength, issuer, sub, claims, issuedAtMs, bearer, digest } = evidence;
  const issuedAt = issuedAtMs === 0 ? undefined : new Date(issuedAtMs);
  return { kind, strength, issuer, sub, claims, issuedAt, bearer, digest };
}
