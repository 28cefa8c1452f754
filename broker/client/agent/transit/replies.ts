/** Formats results and errors as Vault does. */

import { LastmileError } from '../../client.ts';
import { describeError } from '../core/agent.ts';
import { Refusal } from './parameters.ts';

export type Reply = [status: number, content: object];

const STATUS_OF: Readonly<Record<string, number>> = {
  INVALID_ARGUMENT: 400,
  FAILED_PRECONDITION: 400,
  ABORTED: 400,
  UNAUTHENTICATED: 403,
  PERMISSION_DENIED: 403,
  RESOURCE_EXHAUSTED: 429,
  UNAVAILABLE: 503,
  DEADLINE_EXCEEDED: 504,
};

export function envelope(data: object): object {
  const lease = { lease_id: '', renewable: false, lease_duration: 0 };
  return { data, request_id: '', ...lease, wrap_info: null, warnings: null, auth: null };
}

export function failure(
  error: unknown,
): [status: number, content: { errors: string[]; [detail: string]: unknown }] {
  const errors = [describeError(error)];
  if (!(error instanceof LastmileError)) return [error instanceof Refusal ? error.status : 500, { errors }];
  const { reason, code, performed, metadata } = error;
  let status = reason === 'APPROVAL_REQUIRED' ? 403 : (STATUS_OF[code] ?? 500);
  // Vault's clients retry 429 and 5xx, which would spend another guess.
  if (performed !== 'no' && 'attempts_left' in metadata) status = 400;
  return [status, { errors, reason, performed, metadata }];
}
