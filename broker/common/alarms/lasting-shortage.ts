/** Turns samples of a resource that comes and goes into a state that does not flap. */

export const SAMPLE_MS = 1_000;
/** A shortage begins once the samples that show it outnumber the others by this many. */
const SAMPLES_TO_BEGIN = 5;
/** It ends once the others outnumber them by this many. */
const SAMPLES_TO_END = 30;

export interface Shortage<Resource extends string = string> {
  readonly of: Resource;
  /** The limit that was reached, if it is known. */
  readonly limit: number | undefined;
}

export class LastingShortage<Resource extends string> {
  readonly #onChange: (shortage: Shortage<Resource> | undefined) => void;
  #current: Shortage<Resource> | undefined;
  #level = 0;

  /** `onChange` is called when a shortage begins, and with undefined when it ends. */
  constructor(onChange: (shortage: Shortage<Resource> | undefined) => void) {
    this.#onChange = onChange;
  }

  get current(): Shortage<Resource> | undefined {
    return this.#current;
  }

  /** Call every `SAMPLE_MS`, with undefined if nothing is short. */
  sample(seen: Shortage<Resource> | undefined): void {
    if (seen === undefined) {
      this.#level = Math.max(0, this.#level - 1);
      if (this.#level === 0) this.#end();
      return;
    }
    this.#level = Math.min(SAMPLES_TO_END, this.#level + 1);
    if (this.#current !== undefined) {
      this.#current = seen;
      return;
    }
    if (this.#level < SAMPLES_TO_BEGIN) return;
    this.#level = SAMPLES_TO_END;
    this.#current = seen;
    this.#onChange(seen);
  }

  /** Ends the shortage at once if its limit is now higher, so that an operator sees that the remedy has worked. */
  noteLimit(of: Resource, limit: number): void {
    if (this.#current?.of === of && limit > (this.#current.limit ?? Infinity)) this.#end();
  }

  #end(): void {
    this.#level = 0;
    if (this.#current === undefined) return;
    this.#current = undefined;
    this.#onChange(undefined);
  }
}
