/** Spaces out the logins to a device that has refused the PIN, but never locks a user out. */

/** Longer than the second for which a NetHSM refuses the user after a failed login, whatever the PIN. */
export const FIRST_LOGIN_PAUSE_MS = 2000;
const MAX_PAUSE_MS = 15_000;

export class LoginBackoff {
  #pauseMs = FIRST_LOGIN_PAUSE_MS;
  #pause: { readonly cause: string; readonly until: number } | undefined;

  refused(cause: string, now: number): void {
    this.pause(cause, now);
    this.#pauseMs = Math.min(2 * this.#pauseMs, MAX_PAUSE_MS);
  }

  /** Returns true if the login before this one was refused. */
  accepted(): boolean {
    const wasRefused = this.#pauseMs > FIRST_LOGIN_PAUSE_MS;
    this.#pauseMs = FIRST_LOGIN_PAUSE_MS;
    return wasRefused;
  }

  pause(cause: string, now: number): void {
    this.#pause = { cause, until: now + this.#pauseMs };
  }

  /** Returns the cause of the pause, or undefined if a login is allowed. */
  pauseCause(now: number): string | undefined {
    if (this.#pause === undefined || now >= this.#pause.until) return undefined;
    return this.#pause.cause;
  }
}
