/**
 * Tracks the newest key version that each connection of a workload has fetched.
 *
 * A closed connection still delays rotations for an hour, because its client may keep running with old keys. An upgrade
 * closes every connection, so after one a resumed watch replaces a watch from before the upgrade.
 */

import { FETCH_STALE_MS } from './client-declarations.ts';

/** The newest version that a connection knows, and the time of its last fetch. */
interface Look {
  version: number;
  at: number;
  /** `resumed` means that its first watch carried a cursor and has not yet replaced an earlier connection. */
  watch?: 'begun' | 'resumed';
  /** Set if this process did not see the fetch, but inferred it from stored rows or inherited it in an upgrade. */
  readonly from?: 'store' | 'upgrade';
}

/** Keyed by connection. Entries restored from the store or merged at the connection limit are keyed by version. */
export type KeyFetches = Map<object | number, Look>;

/** Passed as JSON between Lastmile versions during an upgrade. */
export interface HandedOverFetches {
  readonly key: string;
  readonly workload: string;
  readonly looks: readonly Look[];
}

/** Replaces the entries inferred from the store with the previous process's exact ones. */
export function takeOverFetches(looks: KeyFetches, handed: readonly Look[]): void {
  for (const [connection, { from }] of looks) if (from === 'store') looks.delete(connection);
  for (const look of handed) looks.set({}, { ...look, from: 'upgrade' });
  for (const look of looks.values()) if (look.from === undefined) replaceEarlier(looks, look);
}

export function noteWatch(looks: KeyFetches, connection: object, hasCursor: boolean): void {
  const look = looks.get(connection);
  if (look === undefined || look.watch !== undefined) return;
  look.watch = hasCursor ? 'resumed' : 'begun';
  replaceEarlier(looks, look);
}

/** The broker cannot tell which replica reconnected. Dropping the newest entry keeps rotations waiting for the rest. */
function replaceEarlier(looks: KeyFetches, look: Look): void {
  if (look.watch !== 'resumed') return;
  const [earlier] = [...looks]
    .filter(([, { from, watch }]) => from === 'upgrade' && watch !== undefined)
    .sort(([, one], [, other]) => other.version - one.version || other.at - one.at);
  if (earlier === undefined) return;
  looks.delete(earlier[0]);
  look.watch = 'begun';
}

/** Drops stale entries, then merges connections by version, keeping the latest fetch time. */
export function compactFetches(looks: KeyFetches, most: number, now: number): void {
  if (looks.size < most) return;
  for (const [connection, { at }] of looks) if (now - at >= FETCH_STALE_MS) looks.delete(connection);
  for (const [connection, { version, at }] of looks) {
    if (looks.size < most) return;
    if (typeof connection === 'number') continue;
    looks.delete(connection);
    looks.set(version, { version, at: Math.max(at, looks.get(version)?.at ?? 0) });
  }
}
