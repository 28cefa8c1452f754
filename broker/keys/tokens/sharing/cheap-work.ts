/** Remembers which workloads' keys are costly on a slow token, and which stay cheap beside them. */

const MAX_NAMES = 1024;

/** Who has made a call, and with which key version. Random bytes have none. */
export interface Source {
  readonly subject: string;
  readonly key: string | undefined;
}

/** Only a costly source's short calls show that the token has recovered. A cheap source's calls make no other call wait. */
export class CheapWork {
  readonly #costly = new Set<string>();
  readonly #cheap = new Set<string>();
  /** Those with a very short call since the last long one. The token may also have recovered. */
  readonly #candidates = new Set<string>();

  get isEmpty(): boolean {
    return this.#cheap.size === 0;
  }

  has(source: Source): boolean {
    return !this.isEmpty && this.#cheap.has(nameOf(source));
  }

  wasCostly(source: Source): boolean {
    return this.#costly.has(nameOf(source));
  }

  addVeryShort(source: Source): void {
    addBounded(this.#candidates, nameOf(source));
  }

  /** `hasWaited` is true if the call took long only because of the calls before it. */
  addLong(source: Source, hasWaited: boolean): void {
    const own = nameOf(source);
    for (const name of this.#candidates) {
      if (name !== own) addBounded(this.#cheap, name);
    }
    this.#candidates.clear();
    if (hasWaited) return;
    this.#cheap.delete(own);
    addBounded(this.#costly, own);
  }

  clear(): void {
    this.#costly.clear();
    this.#cheap.clear();
    this.#candidates.clear();
  }
}

function addBounded(names: Set<string>, name: string): void {
  if (names.size < MAX_NAMES) names.add(name);
}

function nameOf({ subject, key }: Source): string {
  return `${subject} ${key}`;
}
