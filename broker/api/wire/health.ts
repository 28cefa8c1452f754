/** Implements the gRPC health check. */

import { codec } from '../../proto/codec.ts';
import { Unreadable } from './messages.ts';

// As in grpc.health.v1.HealthCheckResponse.ServingStatus.
const SERVING = 1;
const NOT_SERVING = 2;

/** The overall status, under the empty name, is the status of key use. */
const KEY_USE = ['', 'lastmile.v1.KeyUse'];
/** These are always SERVING, because they keep working while the audit log is unwritable or tokens are unreachable. */
const OPERATORS = ['lastmile.v1.Admin', 'lastmile.v1.Audit'];

const MAX_TRAILER_LENGTH = 1024;

const request = codec<object, { readonly service: string }>('grpc.health.v1.HealthCheckRequest');
const response = codec<{ readonly status: number }, object>('grpc.health.v1.HealthCheckResponse');

/**
 * Handles grpc.health.v1 `Check`, which reveals no keys, needs no role and is too frequent to audit. Returns the
 * response and then the reasons for the gateway's trailer, or undefined for an unknown service. @throws Unreadable
 */
export function checkHealth(notServing: readonly string[], payload: Uint8Array): Uint8Array | undefined {
  let service: string;
  try {
    ({ service } = request.decode(payload));
  } catch (cause) {
    throw new Unreadable(cause);
  }
  if (!KEY_USE.includes(service) && !OPERATORS.includes(service)) return undefined;
  if (notServing.length === 0 || OPERATORS.includes(service)) return response.encode({ status: SERVING });
  return Buffer.concat([response.encode({ status: NOT_SERVING }), Buffer.from(summarize(notServing))]);
}

/** Drops details after a colon or semicolon, because paths and upstream errors are only for operators. */
function summarize(notServing: readonly string[]): string {
  const heads = notServing.map((reason) => reason.replace(/[:;].*/s, ''));
  return heads
    .join('; ')
    .replaceAll(/[^ -~]/g, '?')
    .slice(0, MAX_TRAILER_LENGTH);
}
