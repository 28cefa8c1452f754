/** Recognises a full disk in errors of SQLite and the file system, so that operators are told the cause. */

import { Failure } from './failure.ts';

const SQLITE_FULL = 13;

/** Also looks at the chain of causes. */
export function isDiskFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { code, errcode = 0 } = error as { readonly code?: unknown; readonly errcode?: number };
  return (
    (errcode & 0xff) === SQLITE_FULL || code === 'ENOSPC' || code === 'EDQUOT' || isDiskFull(error.cause)
  );
}

/** Why a write to the state failed, for a message. */
export function whyNotStored(cause: unknown): string {
  return isDiskFull(cause)
    ? "the state's disk is full (see deploy/runbooks/disk-full.md)"
    : 'the state cannot be written';
}

/** Replaces an internal error that a full disk caused by a failure that says so. */
export function namingFullDisk(failure: Failure): Failure {
  if (failure.reason !== 'INTERNAL' || !isDiskFull(failure)) return failure;
  const { performed, cause } = failure;
  return new Failure('STATE_UNAVAILABLE', whyNotStored(failure), { performed, cause });
}
