/** Converts the agent's failures to gRPC statuses with the same details as the broker's. */

import { Metadata, type StatusObject, status } from '@grpc/grpc-js';
import { codec } from '../../../proto/codec.ts';
import { retryAfterMs } from '../../../proto/retry-delay.ts';
import { LastmileError } from '../../client.ts';
import { describeError } from '../core/agent.ts';

interface RpcStatus {
  readonly code: status;
  readonly message: string;
  readonly details: readonly object[];
}

function packed(type: string, message: object): object {
  return { type_url: `type.googleapis.com/${type}`, value: codec(type).encode(message) };
}

/** Rebuilds the google.rpc.Status, because the SDK's retries can change `performed` from `no` to `unknown`. */
export function rpcStatus(thrown: unknown): RpcStatus {
  const error =
    thrown instanceof LastmileError
      ? thrown
      : new LastmileError('INTERNAL', describeError(thrown), { code: 'INTERNAL', performed: 'unknown' });
  // The SDK reports a reason that it does not know as INTERNAL, with the original in the metadata.
  const reason = (error.reason === 'INTERNAL' && error.metadata['reason']) || error.reason;
  const metadata = { ...error.metadata, performed: error.performed };
  const details = [packed('google.rpc.ErrorInfo', { reason, domain: 'lastmile', metadata })];
  const afterMs = retryAfterMs(error);
  if (afterMs !== undefined) {
    const retryDelay = { seconds: Math.floor(afterMs / 1000), nanos: Math.round((afterMs % 1000) * 1e6) };
    details.push(packed('google.rpc.RetryInfo', { retryDelay }));
  }
  return { code: status[error.code], message: error.message, details };
}

export function callStatus(error: unknown): StatusObject {
  const rpc = rpcStatus(error);
  const metadata = new Metadata();
  metadata.set('grpc-status-details-bin', codec('google.rpc.Status').encode(rpc));
  // A stock client's retry would spend another guess.
  if (error instanceof LastmileError && 'attempts_left' in error.metadata) {
    metadata.set('grpc-retry-pushback-ms', '-1');
  }
  return { code: rpc.code, details: rpc.message, metadata };
}
