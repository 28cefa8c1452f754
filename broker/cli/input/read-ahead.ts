/** Requests a log's next tiles while the caller checks one. A broker syncs an audit entry for each bundle that it serves. */

import { parseTilePath, TILE_WIDTH, tilePath } from '../../audit/tlog/tile.ts';
import type { ReadableEntries } from '../../evidence/query/open-log.ts';
import { claimedSize } from './log-entries.ts';

const TILES_AHEAD = 4;

/** For a caller that reads the tree head, and then full bundles and their leaf hashes in order. Those never change. */
export function withReadAhead(log: ReadableEntries): ReadableEntries {
  const early = new Map<string, Promise<Uint8Array | undefined>>();
  let size = 0;

  function requestAfter(path: string): void {
    const name = parseTilePath(path);
    if (name?.width !== TILE_WIDTH || (name.level !== 'entries' && name.level !== 0)) return;
    // Requests in a burst share one sync.
    if (early.has(tilePath({ ...name, index: name.index + 1 }))) return;
    const end = Math.min(name.index + 1 + TILES_AHEAD, Math.floor(size / TILE_WIDTH));
    for (let index = name.index + 1; index < end; index++) {
      const next = tilePath({ ...name, index });
      const reading = log.read(next);
      // The caller gets the failure if it asks for that tile.
      void Promise.allSettled([reading]);
      early.set(next, reading);
    }
  }

  return {
    ...log,
    async read(path) {
      const reading = early.get(path) ?? log.read(path);
      early.delete(path);
      requestAfter(path);
      const bytes = await reading;
      size = Math.max(size, claimedSize(path, bytes));
      return bytes;
    },
  };
}
