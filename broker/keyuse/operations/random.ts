/** Returns random bytes from a token's generator. No key is involved, so any token can serve the request. */

import { hash as digestNow } from 'node:crypto';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../idempotency/call.ts';
import type { KeyUseSteps } from '../steps.ts';
import type { Permitted } from '../use.ts';

const NO_CONTENT = digestNow('sha256', new Uint8Array(), 'buffer');
const NO_KEY = { key: '', algorithm: '' };

export class RandomBytes {
  readonly #steps: KeyUseSteps;

  constructor(steps: KeyUseSteps) {
    this.#steps = steps;
  }

  draw(
    caller: Caller,
    call: Call,
    length: number,
  ): Promise<{ readonly random: Uint8Array; readonly leafIndex: number }> {
    return this.#steps.audited(async () => {
      const use = this.#steps.use(caller, call, {
        operation: 'random',
        request: NO_KEY,
        content: 'none',
        bytes: length,
      });
      this.#steps.validateRequest(use, () =>
        length >= 1 && length <= 1024 ? undefined : 'length must be 1 to 1024 bytes',
      );
      const permitted: Permitted = { ...use, decision: this.#steps.decide(use), version: undefined };
      const performed = await this.#steps.perform(permitted, undefined, (token, _object, context) => {
        token.reserve(() => NO_CONTENT);
        return token.random(length, context);
      });
      const leafIndex = await this.#steps.conclude(performed, { kind: 'random', bytes: length });
      return { random: performed.value, leafIndex };
    });
  }
}
