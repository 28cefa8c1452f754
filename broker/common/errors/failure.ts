/** A refusal or error that is returned to the caller. Any layer may throw it. */

import { type Cause, causeOf } from '../../proto/causes.ts';
import type { Performed, Reason } from '../../proto/reasons.ts';

interface FailureOptions {
  readonly performed?: Performed;
  readonly metadata?: Record<string, string>;
  /** Decides the caller's next step, and is sent as `metadata.cause`. */
  readonly because?: Cause | undefined;
  /** The underlying error, which is never sent. */
  readonly cause?: unknown;
  readonly isUnacknowledged?: boolean;
}

export class Failure extends Error {
  override readonly name = 'Failure';
  readonly reason: Reason;
  readonly performed: Performed;
  /** Sent in ErrorInfo, so it must contain only values that the caller may see. */
  readonly metadata: Readonly<Record<string, string>>;
  /** True if a write to the state was sent and not acknowledged, and so may have been applied. */
  readonly isUnacknowledged: boolean;

  constructor(reason: Reason, message: string, options: FailureOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.reason = reason;
    this.performed = options.performed ?? 'no';
    this.isUnacknowledged = options.isUnacknowledged ?? false;
    const { metadata = {}, because = inheritedCause(reason, options.cause) } = options;
    this.metadata = because === undefined ? metadata : { ...metadata, cause: because };
  }
}

/** A failure that rewords another keeps its cause. One with another reason may be hiding it on purpose. */
function inheritedCause(reason: Reason, wrapped: unknown): Cause | undefined {
  return wrapped instanceof Failure && wrapped.reason === reason ? causeOf(wrapped) : undefined;
}

interface UnmetRequirements {
  readonly missing?: readonly string[] | undefined;
  readonly closedWindows?: readonly string[] | undefined;
  readonly lacksProof?: boolean | undefined;
  readonly needs?: readonly string[] | undefined;
  readonly exceededMaxAge?: string | undefined;
}

/** Used both for a policy denial and for a missing key, so that callers cannot distinguish them. */
export function denied(unmet: UnmetRequirements = {}): Failure {
  const { missing = [], closedWindows = [], lacksProof, needs, exceededMaxAge } = unmet;
  // These describe the caller and its rules. They do not reveal whether the key exists.
  const causes = [...missing, ...closedWindows];
  const why = causes.length === 0 ? '' : `: ${causes.join('; ')}`;
  // The SDK starts signing its requests when it sees this.
  const metadata: Record<string, string> = lacksProof === true ? { proof: 'required' } : {};
  // A library that lacks these features refers its user to the agent.
  if (needs !== undefined) metadata['needs'] = needs.join(',');
  // The SDK renews its hardware evidence when it sees this.
  if (exceededMaxAge !== undefined) metadata['max_age'] = exceededMaxAge;
  if (closedWindows.length > 0) metadata['window'] = 'closed';
  return new Failure('POLICY_DENIED', `the policy does not allow this${why}`, { metadata });
}

/** Used for every kind of invalid ciphertext, so that callers cannot distinguish them. */
export function ciphertextRejected(): Failure {
  return new Failure('CIPHERTEXT_REJECTED', 'ciphertext rejected');
}

/** Wraps an unexpected error. The caller sees "internal error", and the cause goes to the operational log. */
export function asFailure(error: unknown): Failure {
  return error instanceof Failure
    ? error
    : new Failure('INTERNAL', 'internal error', { performed: 'unknown', cause: error });
}

/** The request was not performed, and can be retried at the replacement broker. */
export function brokerShuttingDown(): Failure {
  return new Failure('BUSY', 'this broker is shutting down or being replaced: send the request again', {
    because: 'broker-restarting',
  });
}
