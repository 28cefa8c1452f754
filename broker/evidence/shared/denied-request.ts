/** Recognises a denial, and builds the `policy explain` command for it. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { LastmileError } from '../../client/transport/errors.ts';

export function isDenial(error: unknown): error is Error {
  return error instanceof Error && 'reason' in error && error.reason === 'POLICY_DENIED';
}

/** Returns undefined unless the broker named the audit entry of a denial. */
export function explainCommand({ metadata: { entry } }: LastmileError): string | undefined {
  return entry === undefined ? undefined : lastmileLine`policy explain --entry ${entry}`;
}
