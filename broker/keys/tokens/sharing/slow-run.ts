/** Tells a device that has become slow from one stall or pause. */

const MIN_CALLS = 3;
/** The calls that one pause has held up end together, so a run must also last this long. */
export const MIN_RUN_MS = 500;

export class SlowRun {
  #calls = 0;
  #since = 0;
  #until = 0;

  /** True if the last several calls were all slow. */
  get isLasting(): boolean {
    return this.#calls >= MIN_CALLS && this.#until - this.#since >= MIN_RUN_MS;
  }

  /** Records a completed call. */
  add(isSlow: boolean, now: number): void {
    if (this.#calls === 0) this.#since = now;
    this.#calls = isSlow ? this.#calls + 1 : 0;
    this.#until = now;
  }
}
