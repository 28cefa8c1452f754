/** Accumulates usage totals by key version, both for the index and for entries that it has not saved yet. */

import type { VersionUse } from '../entry/version-use.ts';
import type { EntryRow } from '../write/batch.ts';

type Sum = { -readonly [Field in keyof VersionUse]: VersionUse[Field] };

export class UseSums {
  /** By key name. On every key use, scanning a key's few totals is cheaper than building a composite string key. */
  readonly #sums = new Map<string, Sum[]>();

  constructor(earlier: readonly VersionUse[] = []) {
    for (const [key, sums] of Map.groupBy(earlier, (sum) => sum.key))
      this.#sums.set(
        key,
        sums.map((sum) => ({ ...sum })),
      );
  }

  add({ key, operation, time, use }: EntryRow): void {
    if (key === undefined || use === undefined) return;
    const { version, generation, expiresAt } = use;
    for (const { token, performed, confirms } of use.attempts) {
      if (performed === 'no' || confirms === true) continue;
      const sum = this.#sumOf({ key, version, operation, generation, token });
      sum.uses++;
      if (expiresAt === undefined) sum.unexpiring++;
      else sum.expiresAt = Math.max(sum.expiresAt, expiresAt);
      if (use.isPinned && time > sum.pinnedAt) sum.pinnedAt = time;
    }
  }

  merge(other: UseSums): void {
    for (const more of other.all()) {
      const sum = this.#sumOf(more);
      sum.uses += more.uses;
      sum.unexpiring += more.unexpiring;
      sum.expiresAt = Math.max(sum.expiresAt, more.expiresAt);
      if (more.pinnedAt > sum.pinnedAt) sum.pinnedAt = more.pinnedAt;
    }
  }

  #sumOf({
    key,
    version,
    operation,
    generation,
    token,
  }: Pick<Sum, 'key' | 'version' | 'operation' | 'generation' | 'token'>): Sum {
    const sums = this.#sums.getOrInsertComputed(key, () => []);
    const known = sums.findLast(
      (one) =>
        one.version === version &&
        one.token === token &&
        one.operation === operation &&
        one.generation === generation,
    );
    if (known !== undefined) return known;
    const sum = {
      key,
      version,
      operation,
      generation,
      token,
      uses: 0,
      unexpiring: 0,
      expiresAt: 0,
      pinnedAt: '',
    };
    sums.push(sum);
    return sum;
  }

  /** Returns a snapshot of the key's totals. */
  of(key: string): VersionUse[] {
    return (this.#sums.get(key) ?? []).map((sum) => ({ ...sum }));
  }

  all(): VersionUse[] {
    return [...this.#sums.values()].flat();
  }
}
