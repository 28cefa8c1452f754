/** Keeps the versions of the token signing key current by watching the broker. */

import { EventEmitter, once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { SIGNATURE_ALGORITHMS, type SignatureAlgorithm } from '../../../base/algorithms.ts';
import { LastmileError, type WatchedVersion } from '../../client.ts';
import { withinDeadline } from '../../transport/retry.ts';
import { type Agent, describeError } from '../core/agent.ts';
import { type Caller, within } from '../grpc/server.ts';

const IS_VERIFIED = {
  ES256: true,
  ES384: true,
  ES512: true,
  Ed25519: false,
  RS256: true,
  RS384: false,
  RS512: false,
  PS256: false,
  PS384: false,
  PS512: false,
  'ML-DSA-44': false,
  'ML-DSA-65': false,
  'ML-DSA-87': false,
  ES256K: false,
} satisfies Record<SignatureAlgorithm, boolean>;
/** The algorithms that kube-apiserver verifies. The broker rejects a rotation to any other. */
export const ALGORITHMS: readonly string[] = SIGNATURE_ALGORITHMS.filter((name) => IS_VERIFIED[name]);
const RETRY_MS = 1000;

interface Snapshot {
  /** Oldest first. */
  readonly versions: readonly WatchedVersion[];
  readonly receivedAt: number;
}

export class SigningKey {
  readonly name: string;
  readonly #agent: Agent;
  readonly #events = new EventEmitter().setMaxListeners(0);
  /** Outlasts a failure of the watch, so that kube-apiserver can restart and verify tokens during an outage. */
  #snapshot: Snapshot | undefined;
  #failure: unknown;

  constructor(agent: Agent, name: string, stopped: AbortSignal) {
    this.#agent = agent;
    this.name = name;
    void this.#watch(stopped);
  }

  /** Waits for a snapshot that has `version`. @throws LastmileError if the watch fails or the deadline passes first */
  async snapshot(caller: Caller, version = 0): Promise<Snapshot> {
    const { deadlineMs = this.#agent.settings.durationMs('timeout') } = within(caller);
    const context = { deadlineAt: performance.now() + deadlineMs, signal: caller.signal };
    while (this.#snapshot === undefined || this.#snapshot.versions.every((each) => each.version < version)) {
      if (this.#failure !== undefined) throw this.#failure;
      await withinDeadline(once(this.#events, 'change', { signal: caller.signal }), context, 'unknown');
    }
    return this.#snapshot;
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const watch = { keys: [this.name], accepts: ALGORITHMS, signal };
    while (!signal.aborted) {
      try {
        for await (const { keys } of this.#agent.client.watchKeys(watch)) {
          if (keys[0] !== undefined) this.#snapshot = { versions: keys[0].versions, receivedAt: Date.now() };
          this.#settle(keys[0] === undefined ? this.#denied() : undefined);
        }
      } catch (error) {
        this.#settle(error);
      }
      // The delay rejects only when the agent stops.
      await delay(RETRY_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  #settle(failure: unknown): void {
    if (failure !== undefined && String(failure) !== String(this.#failure))
      this.#agent.log(`kubernetes: cannot watch ${this.name}: ${describeError(failure)}`);
    this.#failure = failure;
    this.#events.emit('change');
  }

  #denied(): LastmileError {
    const message = `${this.name} does not exist, or no rule lets this workload use it: check --jwt-key and the policy`;
    return new LastmileError('POLICY_DENIED', message, { code: 'PERMISSION_DENIED', performed: 'no' });
  }
}
