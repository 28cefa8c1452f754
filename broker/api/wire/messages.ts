/** Decodes protobuf requests and encodes responses. */

import { Failure } from '../../common/errors/failure.ts';
import { codec } from '../../proto/codec.ts';

/** The request cannot be decoded. No handler audits this failure, so the router does. */
export class Unreadable extends Failure {
  constructor(cause: unknown) {
    super('REQUEST_INVALID', 'request is not a well-formed message of this method', { cause });
  }
}

/** Returns a decoder for one message type. It throws `Unreadable` on malformed input. */
export function message<T>(name: string): { decode(bytes: Uint8Array): T } {
  const { decode } = codec<object, object>(`lastmile.v1.${name}`);
  return {
    decode: (bytes) => {
      try {
        return decode(bytes) as T;
      } catch (cause) {
        throw new Unreadable(cause);
      }
    },
  };
}

export function reply(name: string): (value: object) => Uint8Array {
  const { encode } = codec<object, object>(`lastmile.v1.${name}`);
  return encode;
}
