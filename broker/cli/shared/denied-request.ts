/** Recognises a denial, and builds the `policy explain` command for it. */

import type { LastmileError } from '../../client/transport/errors.ts';
import { lastmileLine } from '../../common/command-hint.ts';

export function isDenial(error: unknown): error is Error {
  return error instanceof Error && 'reason' in error && error.reason === 'POLICY_DENIED';
}

/** Returns undefined unless the broker named the audit entry of a denial. */
export function explainCommand({ metadata: { entry } }: LastmileError): string | undefined {
  return entry === undefined ? undefined : lastmileLine`policy explain --entry ${entry}`;
}
