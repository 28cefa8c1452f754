/** Returns random bytes from a token's generator. No key is involved, so any token can serve the request. */

import { hash as digestNow } from 'node:crypto';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../idempotency/call.ts';
import type { OperationParts } from '../steps/operation.ts';
import type { TokenWork } from '../use.ts';

const NO_CONTENT = digestNow('sha256', new Uint8Array(), 'buffer');
const NO_KEY = { key: '', algorithm: '' };

export class RandomBytes {
  readonly #parts: OperationParts;

  constructor(parts: OperationParts) {
    this.#parts = parts;
  }

  draw(
    caller: Caller,
    call: Call,
    length: number,
  ): Promise<{ readonly random: Uint8Array; readonly leafIndex: number }> {
    return this.#parts.useKey(caller, call, {
      intent: { operation: 'random', request: NO_KEY, content: 'none', bytes: length },
      problem: () => (length >= 1 && length <= 1024 ? undefined : 'length must be 1 to 1024 bytes'),
      plan: (): TokenWork<Uint8Array> => ({
        input: undefined,
        run: (token, _object, context) => {
          token.reserve(() => NO_CONTENT);
          return token.random(length, context);
        },
      }),
      outcome: (random) => ({ result: { random }, output: { kind: 'random', bytes: length } }),
    });
  }
}
