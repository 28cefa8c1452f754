/** Marks a login that failed because the broker could not check its evidence, so that monitoring can count it. */

import type { AppraisedEvidence } from '../../../policy/names/attested.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Reason } from '../../proto/reasons.ts';

export type VerifierName = 'verifier' | 'tpm-verifier' | 'enclave-verifier' | 'statement-verifier';

/** The broker cannot load the keys of an OIDC issuer or a trust domain. */
interface MissingKeys {
  readonly fault: 'keys-unavailable';
  /** The name of the issuer or the trust domain. */
  readonly provider: string;
  /** The key in lastmile.yaml of the source that fails. */
  readonly setting: string;
  /** The ID that the JWT would yield if its signature were valid. It is unverified, and must never be shown. */
  readonly claimedId: string | undefined;
  readonly isOngoing: () => boolean;
}

interface VerifierDown {
  readonly fault: 'verifier-down';
  readonly provider: VerifierName;
}

/** A CRL, collateral file or certificate that a hardware source needs has expired or cannot be read. */
interface UnusableCollateral {
  readonly fault: 'collateral-unusable';
  readonly provider: string;
}

export type ProviderOutage = MissingKeys | VerifierDown | UnusableCollateral;

export class ProviderFailure extends Failure {
  readonly outage: ProviderOutage;

  constructor(outage: ProviderOutage, reason: Reason, message: string) {
    super(reason, message);
    this.outage = outage;
  }
}

/** Returns undefined for an X.509-SVID, which no verifier appraises. */
export function verifierOf({ kind }: AppraisedEvidence): VerifierName | undefined {
  if (kind === 'x509-svid') return undefined;
  if (kind === 'oidc' || kind === 'jwt-svid') return 'verifier';
  if (kind === 'statement') return 'statement-verifier';
  return kind === 'tpm' ? 'tpm-verifier' : 'enclave-verifier';
}
