/** What is known of one workload and one key. */

import type { ConsumerRow } from '../../state/tables/consumer-rows.ts';
import type { Looks } from './looks.ts';
import { LOOK_LASTS_MS, type Statements } from './statements.ts';

/** What is known of a workload and a version: a row of the store that changes in place, as every use of a key touches it. */
export interface Trace extends Omit<ConsumerRow, 'stated'> {
  /** Its workload's. */
  readonly statements: Statements;
  usedAt: number;
  lookedAt: number;
  /** When it was to be written last. */
  writtenAt: number;
}

export interface Consumer {
  readonly workload: string;
  /** Milliseconds of the Unix epoch, of any version; 0: never. */
  usedAt: number;
  lookedAt: number;
  readonly statements: Statements;
  /** Of its last request. */
  client?: string | undefined;
  readonly traces: Map<number, Trace>;
  readonly looks: Looks;
}

export function longestAgo(consumers: Iterable<Consumer>): Consumer | undefined {
  let last: Consumer | undefined;
  for (const one of consumers) if (last === undefined || one.lookedAt < last.lookedAt) last = one;
  return last;
}

/** Replicas share a SPIFFE ID: what one of them has seen, the others have not. */
export function knownVersion({ traces, looks }: Consumer, now: number): number {
  let known = 0;
  for (const { version, lookedAt: at } of traces.values()) if (at > 0) known = Math.max(known, version);
  for (const { version, at } of looks.values())
    if (now - at < LOOK_LASTS_MS) known = Math.min(known, version);
  return known;
}

export function oldestOf(traces: ReadonlyMap<number, Trace>): number {
  const at = ({ usedAt, lookedAt: looked }: Trace): number => Math.max(usedAt, looked);
  return [...traces.values()].reduce((one, other) => (at(other) < at(one) ? other : one)).version;
}
