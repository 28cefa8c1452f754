/** Tracks the phase of a token's supervisor and derives the state and hints that operators see. */

import { lastmile } from '../../broker/base/command-hint.ts';
import { messageOf } from '../../broker/base/unknown.ts';
import type { BlockedBy, TokenProblem, TokenState } from '../adapter.ts';
import type { FileAccessProblem } from './token-files.ts';

/**
 * - `idle`: no worker has been started.
 * - `sealed`: no worker runs until custodians unseal the PIN.
 * - `starting`: Start has been sent.
 * - `logging-in`: the attempt is recorded and Login has been sent.
 * - `serving`: operations are accepted. A drained token serves only callers that bypass the token pool.
 * - `reconnecting`: the worker finishes its requests and is then replaced.
 * - `down`: the worker has died or is being killed. It restarts after the back-off.
 * - `blocked`: waiting for `unblock`, or for `accept` if the device is unrecognised.
 * - `closing`, `closed`: shutting down permanently.
 */
export type Phase =
  | { readonly kind: 'idle' }
  | { readonly kind: 'sealed'; readonly problem: TokenProblem }
  | { readonly kind: 'starting'; readonly waitsFor?: string }
  | { readonly kind: 'logging-in' }
  | { readonly kind: 'reconnecting' }
  | { readonly kind: 'serving'; readonly isDegraded: boolean; readonly isDrained: boolean }
  | { readonly kind: 'down'; readonly cause: string }
  | { readonly kind: 'blocked'; readonly by: BlockedBy; readonly problem: TokenProblem }
  | {
      readonly kind: 'blocked';
      readonly by: 'stranger';
      readonly problem: TokenProblem;
      readonly serial: string;
    }
  | { readonly kind: 'closing' }
  | { readonly kind: 'closed' };

/** The supervisor decides the transitions, and all of them go through `enter`. */
export class TokenStatus {
  readonly #name: string;
  readonly #log: (line: string) => void;
  readonly #watchers = new Set<() => void>();
  #phase: Phase = { kind: 'idle' };
  /** The reason that the last worker died, shown while its replacement starts. */
  #lastCause: string | undefined;
  #accessProblems: readonly FileAccessProblem[] = [];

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

  /** True once shutdown has begun. Only `closed` can follow. */
  get isOver(): boolean {
    return this.#phase.kind === 'closing' || this.#phase.kind === 'closed';
  }

  /** `failures` counts consecutive worker deaths. */
  problem(failures: number): TokenProblem | undefined {
    const phase = this.#phase;
    if (phase.kind === 'blocked' || phase.kind === 'sealed') return phase.problem;
    if (phase.kind === 'down') return this.#outage(phase.cause, failures);
    if (phase.kind !== 'starting') return undefined;
    if (phase.waitsFor !== undefined) return { ...outageProblem([phase.waitsFor], []), awaitsCluster: true };
    return this.#outage(this.#lastCause, failures);
  }

  #outage(cause: string | undefined, failures: number): TokenProblem | undefined {
    const obstacles = this.#accessProblems.map(({ says }) => says);
    const fixes = [...new Set(this.#accessProblems.flatMap(({ remedy }) => remedy ?? []))];
    if (failures <= 1) return cause === undefined ? undefined : outageProblem([cause, ...obstacles], fixes);
    const last = cause === undefined ? '' : `, the last time: ${cause}`;
    // A permission problem fully explains the failure. A missing file may be one of several causes.
    const isClosed = this.#accessProblems.some(({ is }) => is === 'closed');
    if (!isClosed) fixes.push('check the module, its configuration and the connection to the HSM');
    return outageProblem([`the token worker died ${failures} times in a row${last}`, ...obstacles], fixes);
  }

  /** `running` counts pending operations. */
  advice(failures: number, running: number): string | undefined {
    const phase = this.#phase;
    if (phase.kind === 'serving' && phase.isDrained) {
      return `taken out of service by an operator${running === 0 ? '' : `, ${running} operations are still running`}; ${lastmile`tokens undrain ${this.#name} --reason '…'`} brings it back`;
    }
    if (phase.kind === 'serving' && phase.isDegraded)
      return 'operations recently failed on this token; see the operational log';
    return this.problem(failures)?.text;
  }

  /** The problems are logged when they change and cleared when the token recovers. */
  setAccessProblems(accessProblems: readonly FileAccessProblem[]): void {
    const isAway = this.#phase.kind === 'down' || this.#phase.kind === 'starting';
    const text = accessProblems.map(({ says }) => says).join('; ');
    if (!isAway || text === this.#accessProblems.map(({ says }) => says).join('; ')) return;
    this.#accessProblems = accessProblems;
    if (text !== '') this.#log(text);
  }

  /** Replaces the hint of a blocked phase. Watchers are not notified, because the state is unchanged. */
  advise(phase: Phase & { readonly kind: 'blocked' }, problem: TokenProblem): void {
    if (this.#phase === phase) this.#phase = { ...phase, problem };
  }

  /** Records why Login has not been sent yet. Watchers are not notified. */
  waitsFor(why: string): void {
    if (this.#phase.kind === 'starting') this.#phase = { kind: 'starting', waitsFor: why };
  }

  watch(watcher: () => void): () => void {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  enter(phase: Phase): void {
    // Shutdown is irreversible. `blocked` needs no check, because `unblock` and `accept` leave it.
    if (this.#phase.kind === 'closed') return;
    if (this.#phase.kind === 'closing' && phase.kind !== 'closed') return;
    if (phase.kind === 'down') this.#lastCause = phase.cause;
    else if (phase.kind === 'serving' || phase.kind === 'blocked') {
      this.#lastCause = undefined;
      this.#accessProblems = [];
    }
    this.#phase = phase;
    for (const watcher of [...this.#watchers]) {
      try {
        watcher();
      } catch (error) {
        // An exception here would otherwise kill the worker whose frame is being handled.
        this.#log(`a watcher failed: ${messageOf(error)}`);
      }
    }
  }
}

function outageProblem(causes: readonly string[], fixes: readonly string[]): TokenProblem {
  const note = fixes.join('; ') || 'fix the cause, after which the broker reconnects by itself';
  return {
    summary: causes.join('; '),
    remedy: [{ page: 'docs/runbooks/hsm-down.md#steps', note }],
    text: [...causes, ...fixes].join('; '),
  };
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
    case 'sealed':
      return phase.kind;
    case 'closing':
      return 'draining';
    default:
      return phase satisfies never;
  }
}
