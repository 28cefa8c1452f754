/** Methods of the contract that have one request and one response, by their names. */

import type { MethodDefinition } from '@grpc/proto-loader';
import { codec, messageType } from '../proto/codec.ts';
import { checkedMessage } from './transport/arguments.ts';
import type { UnaryMethod } from './transport/transport.ts';

/** What a method of a generated service definition takes. */
export type RequestOf<Definition> =
  Definition extends MethodDefinition<infer Request, infer _Response, infer _Received, infer _Output>
    ? Request
    : never;

/** What it answers, as it is read. */
export type ResponseOf<Definition> =
  Definition extends MethodDefinition<infer _Request, infer _Response, infer _Received, infer Output>
    ? Output
    : never;

/** A method of `lastmile.v1`. `messages`: what its request and response are named after, by default the method. */
export function unaryMethod<In extends object, Out extends object>(
  service: 'KeyUse' | 'Attestation' | 'Admin' | 'Audit' | 'Approvals',
  name: string,
  messages: string = name,
): UnaryMethod<In, Out> {
  const type = messageType(`lastmile.v1.${messages}Request`);
  return {
    path: `/lastmile.v1.${service}/${name}`,
    isNamed: 'requestId' in type.fields,
    // Only KeyUse takes its requests from the SDK's callers.
    ...(service === 'KeyUse' ? { check: (request: In) => checkedMessage(type, request) } : {}),
    request: codec<In, never>(`lastmile.v1.${messages}Request`),
    response: codec<never, Out>(`lastmile.v1.${messages}Response`),
  };
}
