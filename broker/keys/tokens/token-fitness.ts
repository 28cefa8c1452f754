/** Decides whether a token can serve a key version and an operation now, for requests, readiness, alarms and metrics alike. */

import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { isRsaEncryption } from '../../../hsm-adapters/algorithms.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Binding, TokenKeys } from '../token-keys.ts';
import type { TokenHealth } from './token-health.ts';
import type { TokenMarks } from './token-marks.ts';

/**
 * From best to worst. A `slow` token gets the work that it can answer in time, if no `fit` one would be sooner. A
 * `failing` one is the last resort.
 * - `fit`: nothing is known against the token. It may still have to run the version's self-test.
 * - `slow`: it answers the broker's own input correctly, but far more slowly than usual, for this operation or for all.
 * - `failing`: it has failed the broker's own input, and has not passed a test since.
 * - `unable`: it never serves. It is down, quarantined, drained or frozen, or it has no verified copy of the version.
 */
export const FITNESS = { fit: 0, slow: 1, failing: 2, unable: 3 } as const;
export type Fitness = (typeof FITNESS)[keyof typeof FITNESS];

const CALLS = { sign: ['sign'], mac: ['mac'], encrypt: ['encrypt', 'decrypt'] } as const;

interface Sources {
  readonly keys: Pick<TokenKeys, 'bindings' | 'isUntested' | 'tokenOf' | 'report'>;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly marks: Pick<TokenMarks, 'has' | 'of'>;
  readonly healthOf: (token: TokenAdapter, now: number) => TokenHealth;
}

export class TokenFitness {
  readonly #sources: Sources;

  constructor(sources: Sources) {
    this.#sources = sources;
  }

  /** Omit `version` if the token is known to have it, or if no key is needed. */
  of(token: TokenAdapter, version?: KeyVersion, operation?: KeyOperation, now = performance.now()): Fitness {
    const { marks, healthOf } = this.#sources;
    if (!isServing(token)) return FITNESS.unable;
    if (this.isFrozen(token)) return FITNESS.unable;
    if (version !== undefined && !this.#has(token, version)) return FITNESS.unable;
    const health = healthOf(token, now);
    const circuit = health.circuit(now);
    if (circuit === 'open') return FITNESS.unable;
    if (circuit === 'half-open') return FITNESS.failing;
    if (operation !== undefined && marks.has(token, operation)) return FITNESS.failing;
    if (health.verdictOn(operation) !== undefined) return FITNESS.slow;
    return FITNESS.fit;
  }

  /** Like `of`, but a slow token counts as fit if it can answer within `timeMs`. */
  within(
    timeMs: number,
    token: TokenAdapter,
    version: KeyVersion | undefined,
    operation: KeyOperation | undefined,
    now = performance.now(),
  ): Fitness {
    const fitness = this.of(token, version, operation, now);
    if (fitness !== FITNESS.slow) return fitness;
    return fitnessWithin(timeMs, this.#sources.healthOf(token, now).verdictMs(operation, now));
  }

  /** Returns the token's fitness for the operation of the version that it does worst. */
  ofVersion(token: TokenAdapter, version: KeyVersion, timeMs = 0): Fitness {
    return Math.max(
      ...operationsOf(version).map((one) => this.within(timeMs, token, version, one)),
    ) as Fitness;
  }

  /** Returns the fitness of the best of `tokens` for each of the version's operations. */
  bestOf(tokens: readonly TokenAdapter[], version: KeyVersion): Fitness[] {
    return operationsOf(version).map(
      (one) => Math.min(FITNESS.unable, ...tokens.map((token) => this.of(token, version, one))) as Fitness,
    );
  }

  /** Returns the duration of each trial that found the token slow: for a version, or else for everything. */
  slowTimes(token: TokenAdapter): { readonly version?: KeyVersion; readonly ms: number }[] {
    const { slowMs, slowOperations } = this.#sources.healthOf(token, performance.now());
    if (slowMs !== undefined) return [{ ms: slowMs }];
    return slowOperations.all().map(({ operation, ms }) => ({ version: operation.version, ms }));
  }

  /** Returns the ids of the versions that have failed a test on the token, or undefined if there are more than `limit`. */
  versionsFailingOn(token: TokenAdapter, limit: number): readonly string[] | undefined {
    const { unusable } = this.#sources.keys.report(token);
    if (unusable.size > limit) return undefined;
    const marked = this.#sources.marks.of(token).map(({ version }) => version.id);
    const ids = new Set([...unusable.keys(), ...marked]);
    return ids.size > limit ? undefined : [...ids];
  }

  isFrozen(token: TokenAdapter): boolean {
    return this.#sources.freezes.isFrozen('token', token.name);
  }

  /** True if each of the version's operations and algorithms works on some token. */
  servesAll(version: KeyVersion): boolean {
    return operationsOf(version).every((operation) => this.#isServed(operation));
  }

  /** True if any of the version's operations and algorithms works on some token. */
  servesAny(version: KeyVersion): boolean {
    return operationsOf(version).some((operation) => this.#isServed(operation));
  }

  /** True if a configured token should have the version, whatever that token's state. */
  isHeld({ objects }: KeyVersion): boolean {
    return objects.some(({ tokenSerial }) => this.#sources.keys.tokenOf(tokenSerial) !== undefined);
  }

  /** Returns the token's verified copy of the version, unless the token is unable to serve it. */
  bindingOn(token: TokenAdapter, version: KeyVersion): Binding | undefined {
    if (this.of(token) === FITNESS.unable) return undefined;
    return this.#sources.keys.bindings(version.id).find((binding) => binding.token === token);
  }

  #isServed(operation: KeyOperation): boolean {
    const { version } = operation;
    return version.objects.some(({ tokenSerial }) => {
      const token = this.#sources.keys.tokenOf(tokenSerial);
      return token !== undefined && this.of(token, version, operation) < FITNESS.failing;
    });
  }

  #has(token: TokenAdapter, version: KeyVersion): boolean {
    const { keys } = this.#sources;
    if (keys.bindings(version.id).some((binding) => binding.token === token)) return true;
    return keys.isUntested(token, version);
  }
}

/** Returns the fitness of a working token for a request that has `timeMs` left. `slowMs` is set if the token is slow. */
export function fitnessWithin(timeMs: number, slowMs: number | undefined): Fitness {
  return slowMs === undefined || slowMs < timeMs ? FITNESS.fit : FITNESS.slow;
}

/** Returns what requests can ask of a token. The broker encrypts with an RSA public key itself. */
function operationsOf(version: KeyVersion): KeyOperation[] {
  return version.algorithms.flatMap((algorithm) => {
    const calls = isRsaEncryption(algorithm) ? (['decrypt'] as const) : CALLS[version.purpose];
    return calls.map((call) => ({ version, call, algorithm }));
  });
}
