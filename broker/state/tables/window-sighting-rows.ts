/** Stores when this broker first saw the rows of shared rate limit windows. The table is local and has no port. */

import type { Tables } from './tables.ts';

/** All rows up to `number` were known once the broker had run for `runMs` in total, across restarts. */
export type Sighting = readonly [number: number, runMs: number];

interface SightingHistory {
  readonly runMs: number;
  /** Oldest first. */
  readonly sightings: readonly Sighting[];
}

export class WindowSightingRows {
  readonly #store: Tables;

  constructor(store: Tables) {
    this.#store = store;
  }

  get(): SightingHistory {
    const row = this.#store.sql('SELECT run_ms, sightings FROM window_seen').get();
    return { runMs: Number(row?.['run_ms'] ?? 0), sightings: JSON.parse(String(row?.['sightings'] ?? '[]')) };
  }

  put({ runMs, sightings }: SightingHistory): void {
    this.#store.sql('REPLACE INTO window_seen VALUES (1, ?, ?)').run(runMs, JSON.stringify(sightings));
  }
}
