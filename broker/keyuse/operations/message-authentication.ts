/** Computes and verifies MACs on a token. */

import { hash as digestNow } from 'node:crypto';
import { AdapterError, withPerformed } from '../../../hsm-adapters/adapter.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../idempotency/call.ts';
import { messageProblem } from '../request-validation.ts';
import type { KeyUseSteps } from '../steps.ts';
import type { CompletedUse, KeyPermitted, Performed, Use } from '../use.ts';

interface MacRequest {
  readonly key: string;
  /** 0 selects the newest active version. */
  readonly version: number;
  readonly algorithm: string;
  readonly message: Uint8Array;
}

interface VerifyMacRequest extends MacRequest {
  readonly mac: Uint8Array;
}

/** Only a token can check a MAC, so each returned MAC is computed twice. A mismatch quarantines the token. */
export class MessageAuthentication {
  readonly #steps: KeyUseSteps;

  constructor(steps: KeyUseSteps) {
    this.#steps = steps;
  }

  compute(
    caller: Caller,
    call: Call,
    request: MacRequest,
  ): Promise<CompletedUse & { readonly mac: Uint8Array }> {
    return this.#steps.audited(async () => {
      const use = this.#steps.use(caller, call, {
        operation: 'mac',
        request,
        content: 'message',
        bytes: request.message.length,
      });
      const { performed, permitted } = await this.#computeMac(use, request, true);
      const { value } = performed.value;
      const leafIndex = await this.#steps.conclude(performed, { kind: 'mac', bytes: value.length });
      return { mac: value, version: permitted.version.version, leafIndex };
    });
  }

  verify(
    caller: Caller,
    call: Call,
    request: VerifyMacRequest,
  ): Promise<CompletedUse & { readonly valid: boolean }> {
    return this.#steps.audited(async () => {
      const use = this.#steps.use(caller, call, {
        operation: 'verify-mac',
        request,
        content: 'message',
        bytes: request.message.length,
      });
      const { performed, permitted } = await this.#computeMac(use, request, false);
      const { value } = performed.value;
      // Compare the full length in constant time. A truncated MAC is not valid.
      const valid = sameBytes(value, request.mac);
      const leafIndex = await this.#steps.conclude(performed, undefined, { valid });
      return { valid, version: permitted.version.version, leafIndex };
    });
  }

  async #computeMac(
    use: Use,
    request: { version: number; message: Uint8Array },
    isReleased: boolean,
  ): Promise<{ performed: Performed<{ readonly value: Uint8Array }>; permitted: KeyPermitted }> {
    const { message } = request;
    this.#steps.validateRequest(use, () => messageProblem(message, 'Compute the MAC of a digest of it'));
    const admitted = this.#steps.admit(use, request.version);
    const permitted = admitted instanceof Promise ? await admitted : admitted;
    const performed = await this.#steps.perform(
      permitted,
      { kind: 'message', bytes: message.length },
      async (token, { object }, context) => {
        token.reserve(() => digestNow('sha256', message, 'buffer'));
        const compute = (): Promise<Uint8Array> =>
          token.sign({ object, algorithm: permitted.jose, data: message }, context);
        // Once is enough for verification, where a wrong MAC just fails the comparison.
        if (!isReleased) return { value: await compute(), isSame: true };
        const [value, again] = await computeTwice(compute);
        return { value, isSame: sameBytes(value, again) };
      },
      ({ isSame }) => (isSame ? undefined : `two MACs of ${permitted.version.id} over one message differ`),
    );
    return { performed, permitted };
  }
}

/** Runs `compute` twice and waits for both. If either may have run, the key counts as used even if the other failed. */
async function computeTwice(compute: () => Promise<Uint8Array>): Promise<[Uint8Array, Uint8Array]> {
  const [first, second] = await Promise.allSettled([compute(), compute()]);
  if (first.status === 'fulfilled' && second.status === 'fulfilled') return [first.value, second.value];
  const reasons = [first, second].flatMap((outcome) =>
    outcome.status === 'rejected' ? [outcome.reason as unknown] : [],
  );
  const [error] = reasons;
  const ranNowhere =
    reasons.length === 2 &&
    reasons.every((reason) => reason instanceof AdapterError && reason.performed === 'no');
  if (ranNowhere || !(error instanceof AdapterError)) throw error;
  throw withPerformed(error, 'unknown');
}
