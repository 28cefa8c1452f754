/** Orders asynchronous work on a token. A session takes one call at a time, and some modules restrict more. */

/** Starts tasks in order of arrival, at most `width()` at once. */
export class Turns {
  readonly #width: () => number;
  readonly #waiting: { readonly isAlone: boolean; readonly start: () => void }[] = [];
  #running = 0;
  #isExclusive = false;

  constructor(width: () => number = () => 1) {
    this.#width = width;
  }

  /** With `isAlone`, the task overlaps no other. */
  async run<T>(task: () => T | Promise<T>, isAlone = false): Promise<T> {
    await new Promise<void>((start) => {
      this.#waiting.push({ isAlone, start });
      this.#advance();
    });
    try {
      return await task();
    } finally {
      this.#running -= 1;
      this.#isExclusive = false;
      this.#advance();
    }
  }

  #advance(): void {
    while (!this.#isExclusive && this.#running < this.#width()) {
      const next = this.#waiting[0];
      if (next === undefined) return;
      if (next.isAlone && this.#running > 0) return;
      this.#waiting.shift();
      this.#running += 1;
      this.#isExclusive = next.isAlone;
      next.start();
    }
  }
}

export async function mapInTurn<T, R>(items: readonly T[], map: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (const item of items) results.push(await map(item));
  return results;
}

export async function filterInTurn<T>(
  items: readonly T[],
  test: (item: T) => Promise<boolean>,
): Promise<T[]> {
  const passed = await mapInTurn(items, test);
  return items.filter((_, at) => passed[at]);
}
