/** What a client is told of its keys before they change: one long poll after the other, over lost connections too. */

import { setTimeout as delay } from 'node:timers/promises';
import type { WatchKeysRequest } from '../proto/gen/lastmile/v1/WatchKeysRequest.ts';
import type { WatchKeysResponse__Output } from '../proto/gen/lastmile/v1/WatchKeysResponse.ts';
import { readJwk } from './jwk.ts';
import { isRetryable, LastmileError } from './transport/errors.ts';
import type { Transport } from './transport/transport.ts';
import { unaryMethod } from './unary-method.ts';

/** A version of a key, with what verifiers need of it. */
export interface WatchedVersion {
  readonly version: number;
  /** `pre-activation`, `active`, `suspended`, `deactivated`, `compromised`, `destroy-scheduled`, `destroying` or `destroyed`. */
  readonly state: string;
  readonly algorithms: readonly string[];
  /** RFC 7638 thumbprints of its public keys: one, several where it is another key on each token, none of secret keys. */
  readonly kids: readonly string[];
  /** The same as JWKs (RFC 7517). None once it is compromised, or is to be destroyed: forget what has its `kids`. */
  readonly jwks: readonly Readonly<Record<string, unknown>>[];
  /** In pre-activation: from when on it is used at the earliest; undefined where nobody has planned it. */
  readonly usedFrom: Date | undefined;
}

export interface WatchedKey {
  readonly key: string;
  readonly purpose: string;
  /** The oldest first. */
  readonly versions: readonly WatchedVersion[];
}

/** All keys that are watched, as they are now. */
export interface WatchedKeys {
  readonly keys: readonly WatchedKey[];
  /** So many more did not fit: watch them by name. */
  readonly leftOff: number;
}

export interface WatchOptions {
  /** At most 100 names; without them, all keys that the caller may use. */
  readonly keys?: readonly string[];
  /** JOSE names of the algorithms that your verifier accepts: operators are refused a change of the key to another. */
  readonly accepts?: readonly string[];
  /** Ends the watch. */
  readonly signal?: AbortSignal;
  /** For the first answer alone. */
  readonly deadlineMs?: number;
}

const WATCH_KEYS = unaryMethod<WatchKeysRequest, WatchKeysResponse__Output>('KeyUse', 'WatchKeys');
/** The broker answers before that, and is asked again. */
const POLL_MS = 30_000;

/** @param stopped fires when the watch is to end: then it does, without an error */
export async function* watchKeys(
  transport: Transport,
  { keys = [], accepts = [], ...first }: Omit<WatchOptions, 'signal'>,
  stopped: AbortSignal,
): AsyncGenerator<WatchedKeys, void, undefined> {
  let cursor = '';
  for (let failures = 0; !stopped.aborted; ) {
    const isFirst = cursor === '';
    const time = isFirst ? first : { deadlineMs: POLL_MS };
    let answer: WatchKeysResponse__Output;
    try {
      answer = await transport.unary(WATCH_KEYS, { cursor, keys, accepts } as WatchKeysRequest, {
        ...time,
        signal: stopped,
      });
      failures = 0;
    } catch (error) {
      if (stopped.aborted) return;
      if (isFirst || !mayPass(error)) throw error;
      // It rejects for `stopped` alone.
      await delay(transport.retryPolicy.backoff(failures++), undefined, { signal: stopped }).catch(
        () => undefined,
      );
      continue;
    }
    if (answer.cursor === cursor) continue;
    cursor = answer.cursor;
    yield { keys: answer.keys.map(watchedKey), leftOff: answer.leftOff };
  }
}

/** Who watches has nobody to tell of an outage: it goes on where the next call would. A renewed SVID or JWT may be late, too. */
function mayPass(error: unknown): boolean {
  if (!(error instanceof LastmileError)) return false;
  const { reason } = error;
  return (
    reason === 'DEADLINE_EXCEEDED' ||
    /^(SVID_|EVIDENCE_(EXPIRED|UNAVAILABLE))/.test(reason) ||
    isRetryable(error, true)
  );
}

function watchedKey({ key, purpose, versions }: WatchKeysResponse__Output['keys'][number]): WatchedKey {
  return {
    key,
    purpose,
    versions: versions.map(({ jwks, usedFrom, ...version }) => ({
      ...version,
      jwks: jwks.map(readJwk),
      usedFrom: usedFrom === '' ? undefined : new Date(usedFrom),
    })),
  };
}
