/** Since when this broker has known the rows of shared windows. Local by its nature, and so without a port. */

import type { Tables } from './tables.ts';

/** All rows up to this number were known when the broker had run for so many milliseconds, over all its lives. */
export type Sighting = readonly [number: number, runMs: number];

interface Seen {
  readonly runMs: number;
  /** Oldest first. */
  readonly sightings: readonly Sighting[];
}

export class SeenRows {
  readonly #store: Tables;

  constructor(store: Tables) {
    this.#store = store;
  }

  get(): Seen {
    const row = this.#store.sql('SELECT run_ms, sightings FROM window_seen').get();
    return { runMs: Number(row?.['run_ms'] ?? 0), sightings: JSON.parse(String(row?.['sightings'] ?? '[]')) };
  }

  put({ runMs, sightings }: Seen): void {
    this.#store.sql('REPLACE INTO window_seen VALUES (1, ?, ?)').run(runMs, JSON.stringify(sightings));
  }
}
