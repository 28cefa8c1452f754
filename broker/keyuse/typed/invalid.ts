/** The error for an invalid typed-signing request. */

import { Failure } from '../../common/errors/failure.ts';

/** Returns a REQUEST_INVALID failure. The caller sees `message`, so it must not quote the policy's contents. */
export function invalid(message: string, cause?: unknown): Failure {
  return new Failure('REQUEST_INVALID', message, cause === undefined ? {} : { cause });
}
