/** Decides what the end of a request says about the broker and its tokens. */

import type { Cause } from '../../../proto/causes.ts';
import type { Reason } from '../../../proto/reasons.ts';

/** What has failed a request. `overload` is a refusal for lack of time or room, or a missed deadline. */
export type Failing = 'overload' | 'tokens' | 'audit' | 'state' | 'clock' | 'internal';

/** `served` means that a token did the work in time. `excused` is the caller's own doing, or an operator's. */
export type Outcome = Failing | 'served' | 'excused';

interface Ending {
  /** Undefined on success. */
  readonly reason: Reason | undefined;
  readonly cause: Cause | undefined;
  /** True if the request got as far as asking for a token. */
  readonly hasWork: boolean;
  /** True if its caller has left, whatever the broker then answered. */
  readonly isCancelled: boolean;
  /** True if it ended at about its deadline. A gRPC client cancels its call then. */
  readonly isExpired: boolean;
}

type Rule = Outcome | ((ending: Ending) => Outcome);

const BUSY_CAUSES: Readonly<Partial<Record<Cause, Outcome>>> = {
  'token-overloaded': 'overload',
  // A device's quota, which a flood can use up.
  'token-refused': 'overload',
  'clock-uncertain': 'clock',
  'disk-full': 'state',
  'state-unwritable': 'state',
};

/** Without a cause, a request that has not asked for a token has met one of the limits of its own workload. */
function busy({ cause, hasWork }: Ending): Outcome {
  if (cause !== undefined) return BUSY_CAUSES[cause] ?? 'excused';
  return hasWork ? 'overload' : 'excused';
}

/** A referral to another member and a concurrent change are routine, and the client's retry succeeds. */
function unreachable({ cause }: Ending): Outcome {
  return cause === undefined ? 'tokens' : 'excused';
}

/** The key's own state gives the same reason: before a token is chosen, or with a cause. */
function unusable({ cause, hasWork }: Ending): Outcome {
  if (!hasWork) return 'excused';
  return cause === undefined || cause === 'token-refused' ? 'tokens' : 'excused';
}

function cancelled({ isExpired }: Ending): Outcome {
  return isExpired ? 'overload' : 'excused';
}

function answered(ending: Ending): Outcome {
  if (!ending.hasWork) return 'excused';
  return ending.isCancelled ? cancelled(ending) : 'served';
}

const RULES: Readonly<Record<Reason, Rule>> = {
  SVID_MISSING: 'excused',
  SVID_INVALID: 'excused',
  SVID_EXPIRED: 'excused',
  SVID_NOT_YET_VALID: 'excused',
  SVID_UNTRUSTED: 'excused',
  SVID_FOREIGN_TRUST_DOMAIN: 'excused',
  CREDENTIAL_FROZEN: 'excused',
  CREDENTIAL_MISSING: 'excused',
  CREDENTIAL_INVALID: 'excused',
  CREDENTIAL_EXPIRED: 'excused',
  CREDENTIAL_REVOKED: 'excused',
  CREDENTIAL_WRONG_HOLDER: 'excused',
  EVIDENCE_INVALID: 'excused',
  EVIDENCE_UNTRUSTED: 'excused',
  EVIDENCE_EXPIRED: 'excused',
  EVIDENCE_WRONG_AUDIENCE: 'excused',
  EVIDENCE_WRONG_HOLDER: 'excused',
  EVIDENCE_REPLAYED: 'excused',
  EVIDENCE_CHALLENGE_INVALID: 'excused',
  // `RefusedWorkloads` judges the logins.
  EVIDENCE_UNVERIFIABLE: 'excused',
  PROOF_MISSING: 'excused',
  PROOF_INVALID: 'excused',
  PROOF_MISMATCH: 'excused',
  PROOF_EXPIRED: 'excused',
  PROOF_REPLAYED: 'excused',
  POLICY_DENIED: 'excused',
  APPROVAL_REQUIRED: 'excused',
  RATE_LIMITED: 'excused',
  REQUEST_INVALID: 'excused',
  CONFLICT: 'excused',
  CIPHERTEXT_REJECTED: 'excused',
  OPERATION_UNSUPPORTED: 'excused',
  BUSY: busy,
  KEY_UNUSABLE: unusable,
  TOKEN_UNREACHABLE: unreachable,
  TOKEN_LOGIN_BLOCKED: 'tokens',
  AUDIT_UNAVAILABLE: 'audit',
  AUDIT_INCONSISTENT: 'audit',
  STATE_UNAVAILABLE: 'state',
  DEADLINE_EXCEEDED: 'overload',
  CANCELLED: cancelled,
  INTERNAL: 'internal',
};

export function outcomeOf(ending: Ending): Outcome {
  if (ending.reason === undefined) return answered(ending);
  const rule = RULES[ending.reason];
  return typeof rule === 'string' ? rule : rule(ending);
}
