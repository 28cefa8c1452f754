/** Ends a token worker without losing the outcome of a login that it has begun. */

import type { StopOptions, SupervisedChild, Timers } from '../processes/child-process.ts';
import type { FrameChannel } from '../processes/frame-channel.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';

/** A login that takes longer counts as an outage, so the next worker may send the PIN. */
const LOGIN_GRACE_MS = 5_000;

/**
 * With `loginPerSession`, a worker may be inside a C_Login of which the ledger knows nothing. Killing it would lose a
 * rejection, and the next worker would send the same PIN. So it gets an Exit frame first. Logins are synchronous, so
 * the worker reads that frame only between two logins, after it has reported a rejection.
 */
export class WorkerExit {
  readonly #worker: Pick<SupervisedChild, 'stop' | 'kill'>;
  readonly #timers: Timers;
  /** Set while the worker may log sessions in. */
  #channel: FrameChannel | undefined;
  #cancelKill: (() => void) | undefined;

  constructor(worker: Pick<SupervisedChild, 'stop' | 'kill'>, timers: Timers) {
    this.#worker = worker;
    this.#timers = timers;
  }

  get mayLogIn(): boolean {
    return this.#channel !== undefined;
  }

  loginsBegan(channel: FrameChannel | undefined): void {
    this.#channel = channel;
  }

  /** Call when the worker has sent Gone or has exited. */
  loginsEnded(): void {
    this.#channel = undefined;
    this.#cancelKill?.();
    this.#cancelKill = undefined;
  }

  /** Ends the worker, which is then restarted. Waits for no call other than a login. */
  replace(cause: Error): void {
    if (this.#channel === undefined) {
      this.#worker.kill(cause);
      return;
    }
    requestExit(this.#channel);
    this.#cancelKill ??= this.#timers.after(LOGIN_GRACE_MS, () => this.#worker.kill(cause));
  }

  stop(options: StopOptions = {}): Promise<void> {
    if (!this.mayLogIn) return this.#worker.stop(options);
    return this.#worker.stop({ requestShutdown: requestExit, graceMs: LOGIN_GRACE_MS, ...options });
  }
}

function requestExit(channel: FrameChannel): void {
  channel.send(WorkerFrame.Exit, 0);
  channel.flush();
}
