/** Builds the failure for a call whose wait for approval has timed out. */

import { Failure } from '../../common/errors/failure.ts';

const PENDING = ['open_seats', 'waits_until'];

/** The approval is still open, so a retry resumes waiting for the same one. Keeps what `cause` says is pending. */
export function stillOpenFailure(id: string, cause: unknown, asksAgain: boolean | undefined): Failure {
  const pending =
    cause instanceof Failure && PENDING.some((name) => name in cause.metadata) ? cause : undefined;
  return new Failure('APPROVAL_REQUIRED', pending?.message ?? 'not yet approved', {
    metadata: { ...pending?.metadata, approval: id, state: 'open', ...(asksAgain && { ask_again: 'true' }) },
  });
}
