/** Builds the descriptors of unary RPCs from their names. */

import type { MethodDefinition } from '@grpc/proto-loader';
import { codec, declaredFields, messageType } from '../proto/codec.ts';
import { GENERATES_SECRET } from '../proto/generated-secrets.ts';
import { checkedMessage } from './transport/arguments.ts';
import type { UnaryMethod } from './transport/transport.ts';

export type RequestOf<Definition> =
  Definition extends MethodDefinition<infer Request, infer _Response, infer _Received, infer _Output>
    ? Request
    : never;

export type ResponseOf<Definition> =
  Definition extends MethodDefinition<infer _Request, infer _Response, infer _Received, infer Output>
    ? Output
    : never;

/** These are safe to repeat without a request id. A confirmation or withdrawal is no read, but it is idempotent. */
const READ_METHOD = /^(?:Get|List|Watch|ConfirmKeyVersion$|WithdrawOwnApproval$)/;

const LONG_POLLS: ReadonlySet<string> = new Set(['WatchKeys', 'Watch', 'Tail']);

/** Describes a `lastmile.v1` method. `messages` is the prefix of its request and response type names. */
export function unaryMethod<In extends object, Out extends object>(
  service: 'KeyUse' | 'Attestation' | 'Admin' | 'Audit' | 'Approvals',
  name: string,
  messages: string = name,
): UnaryMethod<In, Out> {
  const type = `lastmile.v1.${messages}Request`;
  let built: ReturnType<typeof messageType> | undefined;
  const check = (request: In): In => {
    built ??= messageType(type);
    return checkedMessage(built, request);
  };
  return {
    path: `/lastmile.v1.${service}/${name}`,
    hasRequestId: 'requestId' in declaredFields(type),
    generatesSecret: service === 'KeyUse' && GENERATES_SECRET.has(name),
    isReadOnly: service === 'KeyUse' && READ_METHOD.test(name),
    isLongPoll: LONG_POLLS.has(name),
    // Only KeyUse requests come from SDK users, so only they need run-time checks.
    ...(service === 'KeyUse' ? { check } : {}),
    request: codec<In, never>(type),
    response: codec<never, Out>(`lastmile.v1.${messages}Response`),
  };
}
