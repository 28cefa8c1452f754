/** The beginning of a log that retention has taken away, and the way to its entries while an archive has them. */

import { equalHashes, leafHash, TlogError } from '../tlog/hash.ts';
import type { Pruned } from '../tlog/pruned.ts';
import { PrunedError } from '../tlog/published.ts';
import { splitBundle, TILE_WIDTH, tilePath } from '../tlog/tile.ts';

export class PrunedPrefix {
  /** Undefined: nothing is pruned. */
  current: Pruned | undefined;
  /** An entry bundle by its index; undefined when the archive does not have it. */
  readArchived: (index: number) => Promise<Uint8Array | undefined> = async () => undefined;

  constructor(current: Pruned | undefined) {
    this.current = current;
  }

  /** Entries before this leaf index are pruned. */
  get size(): number {
    return this.current?.size ?? 0;
  }

  /** @param leaves its tile of leaf hashes: an archive is not trusted @throws PrunedError, TlogError */
  async bundle(index: number, leaves: Uint8Array): Promise<Uint8Array> {
    const bytes = await this.readArchived(index);
    if (bytes === undefined) throw new PrunedError(this.size);
    requireBundleOf(leaves, bytes, `${bundlePath(index)} of the archive`);
    return bytes;
  }
}

export function bundlePath(index: number): string {
  return tilePath({ level: 'entries', index, width: TILE_WIDTH });
}

/** @throws TlogError about `name` unless these are the entries of that tile of leaf hashes */
export function requireBundleOf(leaves: Uint8Array, bundle: Uint8Array, name: string): void {
  if (!equalHashes(Buffer.concat(splitBundle(bundle).map(leafHash)), leaves))
    throw new TlogError(`${name} does not hold the entries that were logged`);
}
