/** Whether the broker serves, as probes ask it. */

import { codec } from '../../proto/codec.ts';
import { Unreadable } from './messages.ts';

// As in grpc.health.v1.HealthCheckResponse.ServingStatus.
const SERVING = 1;
const NOT_SERVING = 2;

/** The overall status is that of key use: it is what the broker is there for. */
const KEY_USE = ['', 'lastmile.v1.KeyUse'];
/** Whoever is answered at all is answered by these: they go on while the log cannot be written and tokens are away. */
const OPERATORS = ['lastmile.v1.Admin', 'lastmile.v1.Audit'];

const MAX_TRAILER_LENGTH = 1024;

const request = codec<object, { readonly service: string }>('grpc.health.v1.HealthCheckRequest');
const response = codec<{ readonly status: number }, object>('grpc.health.v1.HealthCheckResponse');

/**
 * grpc.health.v1 `Check`. Tells nobody anything about a key, needs no role and leaves no entry: a probe of every second would
 * be most of the log.
 *
 * @param notServing why no key is used, as `status` says it
 * @returns the response, followed by the reasons for the gateway's trailer; undefined for a service that is not one of ours
 * @throws Unreadable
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
  return Buffer.concat([response.encode({ status: NOT_SERVING }), Buffer.from(inBrief(notServing))]);
}

/** Without the details behind a colon or semicolon: paths and the errors of others are for operators, and any workload can ask. */
function inBrief(notServing: readonly string[]): string {
  const heads = notServing.map((reason) => reason.replace(/[:;].*/s, ''));
  return heads
    .join('; ')
    .replaceAll(/[^ -~]/g, '?')
    .slice(0, MAX_TRAILER_LENGTH);
}
