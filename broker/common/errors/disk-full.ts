/** Recognises a full disk in SQLite and file system errors, so that messages can name the cause. */

import { Failure } from './failure.ts';

const SQLITE_FULL = 13;

/** Also checks the error's chain of causes. */
export function isDiskFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { code, errcode = 0 } = error as { readonly code?: unknown; readonly errcode?: number };
  return (
    (errcode & 0xff) === SQLITE_FULL || code === 'ENOSPC' || code === 'EDQUOT' || isDiskFull(error.cause)
  );
}

export function describeWriteFailure(cause: unknown): string {
  return isDiskFull(cause)
    ? "the state's disk is full (see docs/runbooks/disk-full.md)"
    : 'the state cannot be written';
}

/** Converts an internal error that a full disk caused into `STATE_UNAVAILABLE` with an explanation. */
export function explainDiskFull(failure: Failure): Failure {
  if (failure.reason !== 'INTERNAL' || !isDiskFull(failure)) return failure;
  const { performed, cause } = failure;
  return new Failure('STATE_UNAVAILABLE', describeWriteFailure(failure), {
    because: 'disk-full',
    performed,
    cause,
  });
}
