/**
 * Which version of a key each connection of a workload knows. A connection that is gone holds rotations up for an hour, as its client
 * may live on with old keys. An upgrade ends all connections, so there a watch that comes back takes the place of one that was open.
 */

import { LOOK_LASTS_MS } from './statements.ts';

/** The newest version that a connection knows, since it looked last. */
interface Look {
  version: number;
  at: number;
  /** `resumed`: its first watch came with a cursor, and has not taken the place of an earlier connection yet. */
  watch?: 'begun' | 'resumed';
  /** Not seen by this broker: guessed from the rows of the store, or handed over in an upgrade. */
  readonly from?: 'store' | 'upgrade';
}

/** By connection; by version where connections are not told apart: those from the store, or too many. */
export type Looks = Map<object | number, Look>;

/** Goes from one version of Lastmile to another, as JSON. */
export interface HandedLooks {
  readonly key: string;
  readonly workload: string;
  readonly looks: readonly Look[];
}

/** Puts what the broker before knew exactly in the place of what was guessed. */
export function takeOverLooks(looks: Looks, handed: readonly Look[]): void {
  for (const [connection, { from }] of looks) if (from === 'store') looks.delete(connection);
  for (const look of handed) looks.set({}, { ...look, from: 'upgrade' });
  for (const look of looks.values()) if (look.from === undefined) replaceEarlier(looks, look);
}

export function noteWatch(looks: Looks, connection: object, hasCursor: boolean): void {
  const look = looks.get(connection);
  if (look === undefined || look.watch !== undefined) return;
  look.watch = hasCursor ? 'resumed' : 'begun';
  replaceEarlier(looks, look);
}

/** Nobody can tell which replica has come back: the one that knew most is taken, so that one that knew less is still waited for. */
function replaceEarlier(looks: Looks, look: Look): void {
  if (look.watch !== 'resumed') return;
  const [earlier] = [...looks]
    .filter(([, { from, watch }]) => from === 'upgrade' && watch !== undefined)
    .sort(([, one], [, other]) => other.version - one.version || other.at - one.at);
  if (earlier === undefined) return;
  looks.delete(earlier[0]);
  look.watch = 'begun';
}

/** Connections that are too many are one by the version that they know: it counts until the last of them is old. */
export function makeRoom(looks: Looks, most: number, now: number): void {
  if (looks.size < most) return;
  for (const [connection, { at }] of looks) if (now - at >= LOOK_LASTS_MS) looks.delete(connection);
  for (const [connection, { version, at }] of looks) {
    if (looks.size < most) return;
    if (typeof connection === 'number') continue;
    looks.delete(connection);
    looks.set(version, { version, at: Math.max(at, looks.get(version)?.at ?? 0) });
  }
}
