/** Remembers which key versions failed on one token, and decides when each may be tested again. */

import type { KeyVersion } from './key-catalog.ts';

export type Cause =
  /** The token failed, which reveals nothing about the key. */
  | 'failed'
  /** A working token refused the key. */
  | 'refused'
  /** The token did not find the object, or could not use it as the catalog describes. */
  | 'lost'
  /** The object's attributes or results are those of another key. */
  | 'different';

/** The ticks to wait after the first, second and later failures in a row. */
const BACK_OFF = [0, 1, 2, 4, 8];
const MAX_BACK_OFF = 12;

interface Failed {
  readonly version: KeyVersion;
  readonly cause: Cause;
  readonly inRow: number;
  readonly dueAt: number;
}

/** No failure is final, and no version is retested twice in one tick, whatever workloads request. */
export class FailedSelfTests {
  /** Why each version is unusable, by its id. */
  readonly findings = new Map<string, string>();
  readonly #failed = new Map<string, Failed>();
  readonly #retestedInTick = new Set<string>();
  #ticks = 0;
  #onsets = 0;

  /** Counts the times that a version has begun to fail. Unlike the number of findings, a recovery does not lower it. */
  get onsets(): number {
    return this.#onsets;
  }

  tick(): void {
    this.#ticks++;
    this.#retestedInTick.clear();
  }

  causeOf(keyId: string): Cause | undefined {
    return this.#failed.get(keyId)?.cause;
  }

  add(version: KeyVersion, finding: string, cause: Cause): void {
    const before = this.#failed.get(version.id)?.inRow ?? 0;
    if (before === 0) this.#onsets++;
    const wait = cause === 'different' ? MAX_BACK_OFF : (BACK_OFF[before] ?? MAX_BACK_OFF);
    this.#failed.set(version.id, { version, cause, inRow: before + 1, dueAt: this.#ticks + wait });
    this.findings.set(version.id, finding);
  }

  delete(keyId: string): void {
    if (this.#failed.delete(keyId)) this.#retestedInTick.add(keyId);
    this.findings.delete(keyId);
  }

  isDue(keyId: string): boolean {
    const failed = this.#failed.get(keyId);
    if (failed === undefined) return false;
    if (this.#retestedInTick.has(keyId)) return false;
    return failed.dueAt <= this.#ticks;
  }

  /** Those with the fewest failures come first, so that a key that keeps failing starves no other. */
  due(): readonly KeyVersion[] {
    return [...this.#failed.values()]
      .filter(({ version }) => this.isDue(version.id))
      .sort((a, b) => a.inRow - b.inRow)
      .map(({ version }) => version);
  }
}
