/** Decides how a retry of each request is recognised, so that no retry reveals a secret or tests a guess at one. */

import { hash as digestNow } from 'node:crypto';
import { discard } from '../../../hsm-adapters/processes/memory-tuning.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import type { RequestSecret } from '../../keyuse/idempotency/request-secret.ts';
import type { ResponseCache } from '../../keyuse/idempotency/response-cache.ts';
import type { RequestDigests } from '../../keyuse/idempotency/retry-state.ts';
import { hasRuleFor } from '../../keyuse/key-checks.ts';
import { canonicalEncoder } from '../../proto/canonical.ts';
import { GENERATES_SECRET } from '../../proto/generated-secrets.ts';

/** Fields left out of the request digest, because they do not affect the result. */
const EXCLUDED_FIELDS = ['requestId', 'waitForApproval', 'toolIsDefault', 'dataKey'] as const;

/** The methods that carry no plaintext or MAC input in either direction. Any other method counts as secret. */
const PUBLIC_METHODS: ReadonlySet<string> = new Set([
  'Sign',
  'SignJwt',
  'SignCertificate',
  'SignDsse',
  'SignSshCertificate',
  'Verify',
  'ReEncrypt',
]);

/** One zero byte in base64url. It makes an unkeyed digest longer than a keyed one. */
const UNKEYED_MARK = 'A';

interface IdempotentRequest {
  readonly requestId: Uint8Array;
  readonly key?: string;
  readonly associatedData?: Uint8Array;
}

/** Calls `run`, or returns the first response if the request is a retry. */
export type IdempotentRunner = <T extends object>(
  caller: Caller,
  call: Call,
  request: IdempotentRequest,
  run: () => Promise<T>,
) => Promise<T>;

/**
 * Under `maxDecryptions` each retry is a new request, because a reused id would compare guesses for free. A caller
 * without a rule takes the usual path to its denial, so that it learns nothing about the key.
 */
function mayHoldPasscode(
  { key = '', associatedData }: IdempotentRequest,
  caller: Caller,
  policy: () => PolicySet,
): boolean {
  if (associatedData === undefined) return false;
  return policy().guessLimitOf(key) !== undefined && hasRuleFor(policy(), caller, key);
}

function carriesSecret(name: string, { associatedData }: IdempotentRequest): boolean {
  if (!PUBLIC_METHODS.has(name)) return true;
  return associatedData !== undefined && associatedData.length > 0;
}

function digestOf(...parts: readonly Uint8Array[]): string {
  const content = Buffer.concat(parts);
  const digest = digestNow('sha256', content, 'base64url');
  discard(content);
  return digest;
}

/** Discards `encoded`. */
function digestsOf(start: Buffer, encoded: Buffer, secret: Uint8Array | undefined): RequestDigests {
  const digest = digestOf(start, encoded) + UNKEYED_MARK;
  const keyedDigest = secret && digestOf(secret, start, encoded);
  discard(encoded);
  return { digest, keyedDigest };
}

export function idempotentRunners(
  cache: ResponseCache,
  secret: RequestSecret,
  policy: () => PolicySet,
): (method: string) => IdempotentRunner {
  return (name) => {
    // A claim stores its request id itself, for as long as the key exists.
    if (GENERATES_SECRET.has(name) || name === 'ClaimKey') return (_caller, _call, _request, run) => run();
    const encode = canonicalEncoder(`lastmile.v1.${name}Request`, EXCLUDED_FIELDS);
    const method = `KeyUse.${name}`;
    const prefix = Buffer.from(`${method}\0`);
    return (caller, call, request, run) => {
      if (mayHoldPasscode(request, caller, policy)) return run();
      const isSecret = carriesSecret(name, request);
      // A request for another subject shares neither the first response nor its reservations.
      const subject = actsFor(caller.identity);
      const start = subject === undefined ? prefix : Buffer.from(`${method} ${subject}\0`);
      const digests = (): RequestDigests =>
        digestsOf(start, encode(request), isSecret ? undefined : secret.value);
      return cache.once(caller, call, { id: request.requestId, method, isSecret, digests }, run);
    };
  };
}
