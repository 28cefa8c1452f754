/** Computes and verifies MACs on a token. */

import { hash as digestNow } from 'node:crypto';
import { AdapterError, withPerformed } from '../../../hsm-adapters/adapter.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../idempotency/call.ts';
import { messageProblem } from '../request-validation.ts';
import type { OperationParts, OperationRequest, Verdict } from '../steps/operation.ts';
import type { CompletedUse, KeyPermitted, TokenWork } from '../use.ts';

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
  readonly #parts: OperationParts;

  constructor(parts: OperationParts) {
    this.#parts = parts;
  }

  compute(
    caller: Caller,
    call: Call,
    request: MacRequest,
  ): Promise<CompletedUse & { readonly mac: Uint8Array }> {
    return this.#parts.useKey(caller, call, {
      ...macRequest('mac', request),
      plan: (permitted): TokenWork<[Uint8Array, Uint8Array]> => ({
        ...macWork(permitted, request.message, computeTwice),
        check: ([mac, again]) =>
          sameBytes(mac, again) ? undefined : `two MACs of ${permitted.version.id} over one message differ`,
      }),
      outcome: ([mac]) => ({ result: { mac }, output: { kind: 'mac', bytes: mac.length } }),
    });
  }

  verify(caller: Caller, call: Call, request: VerifyMacRequest): Promise<CompletedUse & Verdict> {
    const { message, mac } = request;
    return this.#parts.useKey(caller, call, {
      ...macRequest('verify-mac', request),
      // Computing once is enough, because a wrong MAC just fails the comparison. That takes constant time and covers
      // the full length, so a truncated MAC is not valid.
      compare: (permitted) => macWork(permitted, message, async (compute) => sameBytes(await compute(), mac)),
    });
  }
}

function macRequest(operation: 'mac' | 'verify-mac', request: MacRequest): OperationRequest {
  return {
    intent: { operation, request, content: 'message', bytes: request.message.length },
    problem: () => messageProblem(request.message, 'Compute the MAC of a digest of it'),
  };
}

function macWork<T>(
  { jose }: KeyPermitted,
  message: Uint8Array,
  call: (compute: () => Promise<Uint8Array>) => Promise<T>,
): TokenWork<T> {
  return {
    input: { kind: 'message', bytes: message.length },
    run: (token, { object }, context) => {
      token.reserve(() => digestNow('sha256', message, 'buffer'));
      return call(() => token.sign({ object, algorithm: jose, data: message }, context));
    },
  };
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
