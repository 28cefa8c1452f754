/** What a caller is told when it is refused or something fails, thrown wherever that is found out. */

import type { Performed, Reason } from '../../proto/reasons.ts';

export class Failure extends Error {
  override readonly name = 'Failure';
  readonly reason: Reason;
  readonly performed: Performed;
  /** For ErrorInfo: only strings that the caller may see. */
  readonly metadata: Readonly<Record<string, string>>;

  constructor(
    reason: Reason,
    message: string,
    options: { performed?: Performed; metadata?: Record<string, string>; cause?: unknown } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.reason = reason;
    this.performed = options.performed ?? 'no';
    this.metadata = options.metadata ?? {};
  }
}

/** What the caller's identity lacks, as a `Decision` says it. */
interface Lacking {
  readonly missing?: readonly string[] | undefined;
  readonly lacksProof?: boolean | undefined;
}

/** The same for what no rule allows and for a key that is not there: neither is told from the other. */
export function denied({ missing, lacksProof }: Lacking = {}): Failure {
  // `Decision.missing` is about the caller's identity, and says nothing of whether the key exists.
  const why = missing === undefined ? '' : `: ${missing.join('; ')}`;
  // For programs: the SDK signs its requests from then on.
  const metadata = lacksProof === true ? { proof: 'required' } : {};
  return new Failure('POLICY_DENIED', `the policy does not allow this${why}`, { metadata });
}

/** The same for everything that can be wrong with a ciphertext. */
export function ciphertextRejected(): Failure {
  return new Failure('CIPHERTEXT_REJECTED', 'ciphertext rejected');
}

/** Anything unforeseen: "internal error" for the caller, the cause for the operator's log. */
export function asFailure(error: unknown): Failure {
  return error instanceof Failure
    ? error
    : new Failure('INTERNAL', 'internal error', { performed: 'unknown', cause: error });
}

/** Nothing was done, and the same request will be served by the broker that comes next. */
export function brokerEnding(): Failure {
  return new Failure('BUSY', 'this broker is ending or being replaced: send the request again');
}
