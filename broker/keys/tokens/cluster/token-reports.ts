/** What brokers say of their tokens in their heartbeats: who has which, and how far each is in a change of its PIN. */

import type { Peer } from '../../../state/cluster/cluster.ts';

/** Of the report: a `TokenReport` by serial. */
export const TOKENS_REPORT = 'tokens';

export interface TokenReport {
  /** The number of the last plan that it has answered: its logins are held for it, unless there is a `problem`. */
  readonly joined: number;
  /** The changes of the PIN that it has come through, with a fresh worker. */
  readonly changes: number;
  /** Why it cannot join, or cannot take the new PIN; empty: nothing is known. */
  readonly problem: string;
}

const NOTHING_SAID: TokenReport = { joined: 0, changes: 0, problem: '' };

/** The other brokers that have this token, or have not said which they have. */
export function brokersWith(
  serial: string,
  peers: readonly Peer[],
): readonly (TokenReport & Pick<Peer, 'origin' | 'isLive'>)[] {
  return peers.flatMap(({ origin, isLive, reports }) => {
    const all = reports[TOKENS_REPORT];
    if (typeof all !== 'object' || all === null) return { origin, isLive, ...NOTHING_SAID };
    if (!Object.hasOwn(all, serial)) return [];
    const { joined, changes, problem } = Object(Reflect.get(all, serial)) as Record<string, unknown>;
    const isRead = typeof joined === 'number' && typeof changes === 'number' && typeof problem === 'string';
    return { origin, isLive, ...(isRead ? { joined, changes, problem } : NOTHING_SAID) };
  });
}
