/** Reads the token reports in peers' heartbeats: which tokens each broker has, and its progress in a PIN change. */

import type { Peer } from '../../../state/cluster/cluster.ts';

/** The heartbeat report's name. It maps each serial to a `TokenReport`. */
export const TOKENS_REPORT = 'tokens';

export interface TokenReport {
  /** The last plan that the broker responded to. It holds its logins for that plan unless it reports a `problem`. */
  readonly joined: number;
  /** The number of PIN changes that it has completed with a new worker. */
  readonly changes: number;
  /** Why it cannot join the plan or use the new PIN. Empty if no problem is known. */
  readonly problem: string;
  /** Identifies the sealed file of its `next_pin`, once that is unsealed. */
  readonly seal?: string;
  /** Absent for the ordinary user. Each role has its own PIN. */
  readonly role?: string;
}

const EMPTY_REPORT: TokenReport = { joined: 0, changes: 0, problem: '' };

/** Returns the peers that have this token or have not reported their tokens. */
export function brokersWith(
  serial: string,
  peers: readonly Peer[],
): readonly (TokenReport & Pick<Peer, 'origin' | 'isLive'>)[] {
  return peers.flatMap(({ origin, isLive, reports }) => {
    const all = reports[TOKENS_REPORT];
    if (typeof all !== 'object' || all === null) return { origin, isLive, ...EMPTY_REPORT };
    if (!Object.hasOwn(all, serial)) return [];
    const { joined, changes, problem, seal, role } = Object(Reflect.get(all, serial)) as Record<
      string,
      unknown
    >;
    const isRead = typeof joined === 'number' && typeof changes === 'number' && typeof problem === 'string';
    return {
      origin,
      isLive,
      ...(isRead ? { joined, changes, problem } : EMPTY_REPORT),
      ...(typeof seal === 'string' && { seal }),
      ...(typeof role === 'string' && { role }),
    };
  });
}
