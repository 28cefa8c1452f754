/** Watches keys for changes with repeated long polls, and reconnects after failures. */

import { setTimeout as delay } from 'node:timers/promises';
import type { WatchKeysRequest } from '../proto/gen/lastmile/v1/WatchKeysRequest.ts';
import type { WatchKeysResponse__Output } from '../proto/gen/lastmile/v1/WatchKeysResponse.ts';
import { readJwk } from './jwk.ts';
import { isRetryable, LastmileError } from './transport/errors.ts';
import type { Transport } from './transport/transport.ts';
import { unaryMethod } from './unary-method.ts';

/** A key version and its public keys. */
export interface WatchedVersion {
  readonly version: number;
  /** `pre-activation`, `active`, `suspended`, `deactivated`, `compromised`, `compromised-decrypts`, `destroy-scheduled`, `destroying` or `destroyed`. */
  readonly state: string;
  readonly algorithms: readonly string[];
  /** RFC 7638 thumbprints: usually one, several if each token has its own key pair, and none for a secret key. */
  readonly kids: readonly string[];
  /** JWKs (RFC 7517). Empty while verifiers must not trust the version; then discard its `kids`. */
  readonly jwks: readonly Readonly<Record<string, unknown>>[];
  /** For a version in pre-activation, its earliest activation time. Undefined if none is scheduled. */
  readonly usedFrom: Date | undefined;
  /** When it entered its state. Undefined if unknown. */
  readonly stateSince?: Date | undefined;
  /** True if a rollback deactivated it. It may be resumed. */
  readonly rolledBack?: boolean | undefined;
  /** True if it is active again after a suspension or a rollback. */
  readonly resumed?: boolean | undefined;
}

/** A watched key with all its versions. */
export interface WatchedKey {
  readonly key: string;
  readonly purpose: string;
  /** `certificate` or `distribution`, if each new version must be confirmed before its activation. */
  readonly needs?: string | undefined;
  /** True if this client may call `confirmKeyVersion` for the key. */
  readonly mayConfirm?: boolean | undefined;
  /** Oldest first. */
  readonly versions: readonly WatchedVersion[];
}

/** The current state of all watched keys. */
export interface WatchedKeys {
  readonly keys: readonly WatchedKey[];
  /** Number of keys that did not fit in the response. Watch them by name. */
  readonly leftOff: number;
}

/** The options of `watchKeys`. */
export interface WatchOptions {
  /** At most 100 key names. Defaults to all keys that the caller may use. */
  readonly keys?: readonly string[];
  /** The JOSE algorithms that your verifier supports. The broker then rejects a rotation to any other algorithm. */
  readonly accepts?: readonly string[];
  /** Set if you do not verify with the result. The call then neither delays a rotation nor acknowledges a version. */
  readonly passive?: boolean;
  /** Ends the watch. */
  readonly signal?: AbortSignal;
  /** Deadline for the first response only. */
  readonly deadlineMs?: number;
}

const WATCH_KEYS = unaryMethod<WatchKeysRequest, WatchKeysResponse__Output>('KeyUse', 'WatchKeys');
/** Deadline of each long poll. The broker responds before it passes. */
const POLL_MS = 30_000;

/** @param stopped ends the watch without an error */
export async function* watchKeys(
  transport: Transport,
  { keys = [], accepts = [], passive = false, ...first }: Omit<WatchOptions, 'signal'>,
  stopped: AbortSignal,
): AsyncGenerator<WatchedKeys, void, undefined> {
  let cursor = '';
  for (let failures = 0; !stopped.aborted;) {
    const isFirst = cursor === '';
    const time = isFirst ? first : { deadlineMs: POLL_MS };
    let answer: WatchKeysResponse__Output;
    try {
      answer = await transport.unary(WATCH_KEYS, { cursor, keys, accepts, passive } as WatchKeysRequest, {
        ...time,
        signal: stopped,
      });
      failures = 0;
    } catch (error) {
      if (stopped.aborted) return;
      if (isFirst || !shouldRetry(error)) throw error;
      // The delay rejects only when `stopped` aborts.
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

/** True if the watch should retry. It outlasts outages, and also the late renewal of an SVID or JWT. */
function shouldRetry(error: unknown): boolean {
  if (!(error instanceof LastmileError)) return false;
  const { reason } = error;
  return (
    reason === 'DEADLINE_EXCEEDED' ||
    /^(SVID_|EVIDENCE_(EXPIRED|UNAVAILABLE))/.test(reason) ||
    isRetryable(error, true)
  );
}

function watchedKey({
  key,
  purpose,
  versions,
  needs,
  mayConfirm,
}: WatchKeysResponse__Output['keys'][number]): WatchedKey {
  return {
    key,
    purpose,
    ...(needs && { needs, mayConfirm }),
    versions: versions.map(({ jwks, usedFrom, stateSince, rolledBack, resumed, ...version }) => ({
      ...version,
      ...(stateSince && { stateSince: new Date(stateSince) }),
      ...(rolledBack && { rolledBack }),
      ...(resumed && { resumed }),
      jwks: jwks.map(readJwk),
      usedFrom: usedFrom === '' ? undefined : new Date(usedFrom),
    })),
  };
}
