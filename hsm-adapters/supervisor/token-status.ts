/** The phase that a token's supervisor is in, and what operators are told of it. */

import { lastmile } from '../../broker/common/command-hint.ts';
import type { TokenState } from '../adapter.ts';
import type { BlockedBy } from './login-gate.ts';
import type { Obstacle } from './token-files.ts';

/**
 * - `idle`: no worker was ever started
 * - `starting`: Start is sent; `logging-in`: an attempt is on record and Login is sent
 * - `serving`: operations are admitted; drained, it serves those alone who do not ask the pool
 * - `reconnecting`: the worker answers what it has, and is then replaced on purpose
 * - `down`: the worker died, or is about to; a replacement comes after the back-off
 * - `blocked`: only `unblock` helps; of a stranger, only `accept`
 * - `closing`, `closed`: for good
 */
export type Phase =
  | { readonly kind: 'idle' }
  | { readonly kind: 'starting'; readonly waitsFor?: string }
  | { readonly kind: 'logging-in' }
  | { readonly kind: 'reconnecting' }
  | { readonly kind: 'serving'; readonly isDegraded: boolean; readonly isDrained: boolean }
  | { readonly kind: 'down'; readonly cause: string }
  | { readonly kind: 'blocked'; readonly by: BlockedBy; readonly advice: string }
  | { readonly kind: 'blocked'; readonly by: 'stranger'; readonly advice: string; readonly serial: string }
  | { readonly kind: 'closing' }
  | { readonly kind: 'closed' };

/**
 * Where one token stands, what operators are told of it, and who is told of a change. Owned by the token's
 * supervisor, which decides what to enter; `enter` is the only place that changes the phase.
 */
export class TokenStatus {
  readonly #name: string;
  readonly #log: (line: string) => void;
  readonly #watchers = new Set<() => void>();
  #phase: Phase = { kind: 'idle' };
  /** Why the last worker died: to be told while its successor starts. */
  #lastCause: string | undefined;
  /** What keeps workers from the token's files, as far as it can be told; empty: nothing that is known. */
  #obstacles: readonly Obstacle[] = [];

  constructor(name: string, log: (line: string) => void) {
    this.#name = name;
    this.#log = log;
  }

  get phase(): Phase {
    return this.#phase;
  }

  get state(): TokenState {
    return publicState(this.#phase);
  }

  /** Nothing but `closed` comes after. */
  get isOver(): boolean {
    return this.#phase.kind === 'closing' || this.#phase.kind === 'closed';
  }

  /** What an operator should know or do. `failures`: workers that died in a row; `running`: operations not answered. */
  advice(failures: number, running: number): string | undefined {
    const phase = this.#phase;
    if (phase.kind === 'blocked') return phase.advice;
    if (phase.kind === 'starting' && phase.waitsFor !== undefined) return phase.waitsFor;
    if (phase.kind === 'down' || phase.kind === 'starting') {
      const cause = phase.kind === 'down' ? phase.cause : this.#lastCause;
      const obstacles = [
        ...this.#obstacles.map(({ says }) => says),
        ...new Set(this.#obstacles.flatMap(({ remedy }) => remedy ?? [])),
      ];
      if (failures > 1) {
        const last = cause === undefined ? '' : `, the last time: ${cause}`;
        // What is closed is the whole reason; what is missing may be one of several.
        const isClosed = this.#obstacles.some(({ is }) => is === 'closed');
        const next = isClosed ? [] : ['look at the module, its configuration and the path to the HSM'];
        return [`the token worker died ${failures} times in a row${last}`, ...obstacles, ...next].join('; ');
      }
      return cause === undefined ? undefined : [cause, ...obstacles].join('; ');
    }
    if (phase.kind === 'serving' && phase.isDrained) {
      return `taken out of service by an operator${running === 0 ? '' : `, ${running} operations are still running`}; ${lastmile`tokens undrain ${this.#name} --reason '…'`} brings it back`;
    }
    if (phase.kind === 'serving' && phase.isDegraded)
      return 'operations failed on this token lately; see the log';
    return undefined;
  }

  /** Told while the token is away, logged when it changes, forgotten when the token is back. */
  obstructed(obstacles: readonly Obstacle[]): void {
    const isAway = this.#phase.kind === 'down' || this.#phase.kind === 'starting';
    const text = obstacles.map(({ says }) => says).join('; ');
    if (!isAway || text === this.#obstacles.map(({ says }) => says).join('; ')) return;
    this.#obstacles = obstacles;
    if (text !== '') this.#log(text);
  }

  /** Says the same phase in other words. Nobody hears of it: for the token nothing has changed. */
  advise(phase: Phase & { readonly kind: 'blocked' }, advice: string): void {
    if (this.#phase === phase) this.#phase = { ...phase, advice };
  }

  /** Says why a worker that has found its token is not sent Login yet. Nobody hears of it. */
  waitsFor(why: string): void {
    if (this.#phase.kind === 'starting') this.#phase = { kind: 'starting', waitsFor: why };
  }

  /** Returns the end of watching. */
  watch(watcher: () => void): () => void {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  enter(phase: Phase): void {
    // Nothing leaves these two: what leaves `blocked` is the supervisor's `unblock` and `accept`.
    if (this.#phase.kind === 'closed') return;
    if (this.#phase.kind === 'closing' && phase.kind !== 'closed') return;
    if (phase.kind === 'down') this.#lastCause = phase.cause;
    else if (phase.kind === 'serving' || phase.kind === 'blocked') {
      this.#lastCause = undefined;
      this.#obstacles = [];
    }
    this.#phase = phase;
    for (const watcher of [...this.#watchers]) {
      try {
        watcher();
      } catch (error) {
        // A watcher's mistake must not end the worker whose frame was being read.
        this.#log(`a watcher failed: ${error instanceof Error ? error.message : String(error)}`);
      }
    }
  }
}

function publicState(phase: Phase): TokenState {
  switch (phase.kind) {
    case 'idle':
    case 'starting':
    case 'logging-in':
    case 'reconnecting':
      return 'starting';
    case 'serving':
      return phase.isDrained ? 'draining' : phase.isDegraded ? 'degraded' : 'ready';
    case 'down':
    case 'closed':
      return 'down';
    case 'blocked':
      return 'blocked';
    case 'closing':
      return 'draining';
    default:
      return phase satisfies never;
  }
}
