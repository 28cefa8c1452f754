/** The head of every subject of a growing log, and the Merkle map that is brought up to them when it is needed. */

import { HeadsMap, type SubjectHead } from './heads-map.ts';

/** `set` hashes nothing: it stands in the path of every key use. */
export class SubjectHeads {
  #heads = new Map<string, SubjectHead>();
  #changed = new Set<string>();
  #map = new HeadsMap();

  get subjects(): number {
    return this.#heads.size;
  }

  /** Subjects whose head is not in the map yet. */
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

  /** As they are now; later entries do not change the result. */
  all(): SubjectHead[] {
    return [...this.#heads.values()];
  }

  /** Takes so many changed heads into the map. The result is the map of all heads when `unhashed` is 0 afterwards. */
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
