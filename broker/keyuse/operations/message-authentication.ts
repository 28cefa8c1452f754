/** Computes and verifies MACs on a token. */

import { hash as digestNow } from 'node:crypto';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../idempotency/call.ts';
import { messageProblem, textProblem } from '../request-validation.ts';
import type { OperationParts, OperationRequest, Verdict } from '../steps/operation.ts';
import type { CompletedUse, KeyPermitted, MacWork } from '../use.ts';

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

/** Only a token can check a MAC, so the steps compute each returned MAC twice. */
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
      plan: (permitted) => macWork(permitted, request.message),
      outcome: (mac: Uint8Array) => ({ result: { mac }, output: { kind: 'mac', bytes: mac.length } }),
    });
  }

  verify(caller: Caller, call: Call, request: VerifyMacRequest): Promise<CompletedUse & Verdict> {
    const { message, mac } = request;
    const { intent, problem } = macRequest('verify-mac', request);
    return this.#parts.useKey(caller, call, {
      intent,
      problem: () => problem?.() ?? textProblem('mac', mac),
      mac,
      compute: (permitted) => macWork(permitted, message),
    });
  }
}

function macRequest(operation: 'mac' | 'verify-mac', request: MacRequest): OperationRequest {
  return {
    intent: { operation, request, content: 'message', bytes: request.message.length },
    problem: () => messageProblem(request.message, 'Compute the MAC of a digest of it'),
  };
}

function macWork({ jose }: KeyPermitted, message: Uint8Array): MacWork {
  const contentSha256 = (): Uint8Array => digestNow('sha256', message, 'buffer');
  return {
    input: { kind: 'message', bytes: message.length },
    contentSha256,
    run: (token, { object }, context) => {
      token.reserve(contentSha256);
      return token.sign({ object, algorithm: jose, data: message }, context);
    },
  };
}
