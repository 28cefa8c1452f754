/** Follows rewraps and re-encryptions in both directions, to every ciphertext that holds the same value or data key. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import type { LogQueries } from '../../../audit/query/queries.ts';
import { inputOf, keyUsesOf, SUCCEEDED } from './key-uses.ts';
import type { StoredValue } from './stored-value.ts';

/** All ciphertexts that came from one encryption. Decrypting any of them reveals the same plaintext. */
export interface Lineage {
  readonly digests: string[];
  /** The `encrypt` or `generate-data-key`, if the log has it. */
  origin: Entry | undefined;
  /** Every `re-encrypt` of these ciphertexts, including one that only discarded its input. */
  readonly rewraps: Entry[];
}

/** By the digest of each ciphertext. */
export type Lineages = ReadonlyMap<string, Lineage>;

const WRITES = { ...SUCCEEDED, operation: ['encrypt', 'generate-data-key', 're-encrypt'] };

/** Takes no filter, because a rewrap by anyone and at any time can lead to a read that the user asks about. */
export async function lineagesOf(log: LogQueries, values: readonly StoredValue[]): Promise<Lineages> {
  const graph = new LineageGraph();
  for (const { digests } of values) graph.join(digests);
  const searched = new Set<string>();
  for (let next = graph.takeNew(); next.length > 0; next = graph.takeNew()) {
    const found = keyUsesOf(log, next, (batch) => ({
      ...WRITES,
      anyOf: [{ input: batch }, { output: batch }],
    }));
    for await (const entry of found) {
      // A rewrap matches once by its input, and once by its output.
      const id = `${entry.salt} ${entry.leaf}`;
      if (!searched.has(id)) graph.add(entry);
      searched.add(id);
    }
  }
  return graph.byDigest;
}

class LineageGraph {
  readonly byDigest = new Map<string, Lineage>();
  readonly #new: string[] = [];

  /** Returns the digests that no earlier call returned. */
  takeNew(): string[] {
    return this.#new.splice(0);
  }

  add(entry: Entry): void {
    const isRewrap = entry.operation === 're-encrypt';
    const digests = [entry.output?.sha256 ?? '', isRewrap ? inputOf(entry) : ''];
    const lineage = this.join(digests.filter((digest) => digest !== ''));
    if (lineage === undefined) return;
    if (isRewrap) lineage.rewraps.push(entry);
    else lineage.origin = entry;
  }

  /** Moves the smaller lineages into the largest, so that thousands of rows with one data key take linear time. */
  join(digests: readonly string[]): Lineage | undefined {
    const lineages = new Set(digests.map((digest) => this.#lineageOf(digest)));
    const [largest, ...others] = [...lineages].sort((a, b) => b.digests.length - a.digests.length);
    if (largest === undefined) return undefined;
    for (const other of others) {
      largest.origin ??= other.origin;
      for (const rewrap of other.rewraps) largest.rewraps.push(rewrap);
      for (const digest of other.digests) {
        largest.digests.push(digest);
        this.byDigest.set(digest, largest);
      }
    }
    return largest;
  }

  #lineageOf(digest: string): Lineage {
    return this.byDigest.getOrInsertComputed(digest, () => {
      this.#new.push(digest);
      return { digests: [digest], origin: undefined, rewraps: [] };
    });
  }
}
