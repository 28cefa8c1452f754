/** The refusal of a typed request that its caller has to change. */

import { Failure } from '../../common/errors/failure.ts';

/** What a caller of typed signing did wrong; `message` quotes nothing that only the policy's author knows. */
export function invalid(message: string, cause?: unknown): Failure {
  return new Failure('REQUEST_INVALID', message, cause === undefined ? {} : { cause });
}
