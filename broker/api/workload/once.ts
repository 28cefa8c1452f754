/** Answers a request once for its id: made again, it gets what it got, and takes nothing a second time. */

import { hash as digestNow } from 'node:crypto';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { Answers } from '../../keyuse/idempotency/answers.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import { canonicalEncoder } from '../../proto/canonical.ts';

/** Says nothing of what is asked for: the id itself, and how long the caller would wait for people. */
const WITHOUT = ['requestId', 'waitForApproval'] as const;

/** A decoded request that may carry an id. */
interface Named {
  readonly requestId: Uint8Array;
}

/** Runs what a request asks for, or answers it as before. */
export type Once = <T extends object>(
  caller: Caller,
  call: Call,
  request: Named,
  run: () => Promise<T>,
) => Promise<T>;

/** For a method, by its name. `secret`: nobody can guess from the digest of a request what was asked for. */
export function onceFor(answers: Answers, secret: Uint8Array): (method: string) => Once {
  return (name) => {
    const encode = canonicalEncoder(`lastmile.v1.${name}Request`, WITHOUT);
    const method = `KeyUse.${name}`;
    const prefix = Buffer.concat([secret, Buffer.from(`${method}\0`)]);
    return (caller, call, request, run) => {
      // For another subject it is another request: it gets neither the first one's answer nor what was taken for it.
      const subject = actsFor(caller.identity);
      const start =
        subject === undefined ? prefix : Buffer.concat([secret, Buffer.from(`${method} ${subject}\0`)]);
      const digest = (): string => digestNow('sha256', Buffer.concat([start, encode(request)]), 'base64url');
      return answers.once(caller, call, { id: request.requestId, method, digest }, run);
    };
  };
}
