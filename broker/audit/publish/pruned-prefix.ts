/** Tracks the pruned prefix of a log and reads its entries from the archive. */

import { equalHashes, leafHash, TlogError } from '../tlog/hash.ts';
import type { Pruned } from '../tlog/pruned.ts';
import { PrunedError } from '../tlog/published.ts';
import { splitBundle, TILE_WIDTH, tilePath } from '../tlog/tile.ts';

export class PrunedPrefix {
  current: Pruned | undefined;
  /** Reads an entry bundle by index. Returns undefined if the archive does not have it. */
  readArchived: (index: number) => Promise<Uint8Array | undefined> = async () => undefined;

  constructor(current: Pruned | undefined) {
    this.current = current;
  }

  get size(): number {
    return this.current?.size ?? 0;
  }

  /** Verifies the untrusted archived bundle against `leaves`, its level 0 tile. @throws PrunedError, TlogError */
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

/** @throws TlogError, naming `name`, unless the bundle's entries hash to `leaves` */
export function requireBundleOf(leaves: Uint8Array, bundle: Uint8Array, name: string): void {
  if (!equalHashes(Buffer.concat(splitBundle(bundle).map(leafHash)), leaves))
    throw new TlogError(`${name} does not hold the entries that were logged`);
}
