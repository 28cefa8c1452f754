/** Tracks every subject's chain head in a growing log, and updates the Merkle map lazily. */

import { HeadsMap, type SubjectHead } from './heads-map.ts';

/** `set` does no hashing, because it runs for every key use. */
export class SubjectHeads {
  #heads = new Map<string, SubjectHead>();
  #changed = new Set<string>();
  #map = new HeadsMap();

  get subjects(): number {
    return this.#heads.size;
  }

  /** Number of subjects whose current head is not yet in the map. */
  get unhashed(): number {
    return this.#changed.size;
  }

  get(subject: string): SubjectHead | undefined {
    return this.#heads.get(subject);
  }

  set(head: SubjectHead): void {
    this.#heads.set(head.subject, head);
    this.#changed.add(head.subject);
  }

  clone(): SubjectHeads {
    const copy = new SubjectHeads();
    copy.#heads = new Map(this.#heads);
    copy.#changed = new Set(this.#changed);
    copy.#map = this.#map;
    return copy;
  }

  /** Returns a snapshot that later entries do not affect. */
  all(): SubjectHead[] {
    return [...this.#heads.values()];
  }

  /** Adds up to `atMost` changed heads to the map and returns it. The map is complete if `unhashed` is then 0. */
  hash(atMost: number = Number.POSITIVE_INFINITY): HeadsMap {
    const heads: SubjectHead[] = [];
    for (const subject of this.#changed) {
      if (heads.length >= atMost) break;
      heads.push(this.#heads.get(subject)!);
      this.#changed.delete(subject);
    }
    this.#map = this.#map.with(heads);
    return this.#map;
  }
}
