/** Refuses to start beside a running member whose release is outside this build's window. */

import { setTimeout as sleep } from 'node:timers/promises';
import { StartRefusal } from '../../start-refusal.ts';
import type { JournalPoll } from '../journal.ts';
import { unsupportedPeer } from '../unsupported-peer.ts';
import { Peers } from './peers.ts';
import type { SnapshotParts } from './snapshots.ts';

const POLL_MS = 250;

/**
 * Call it before this broker writes to the journal or adopts a snapshot. A member that has just crashed looks live
 * for `LIVE_MS`, so only a further heartbeat shows that it runs. @throws StartRefusal, JournalError
 */
export async function refuseUnsupportedPeers(
  { journal, statements }: Pick<SnapshotParts, 'journal' | 'statements'>,
  cluster: string,
  first: JournalPoll,
): Promise<void> {
  const peers = new Peers(statements, () => performance.now());
  peers.hear(cluster, first.heartbeats);
  const firstBeats = new Map(peers.heartbeats.map(({ origin, beat }) => [origin, beat]));
  const hasBeatenSince = (origin: string): boolean =>
    peers.heartbeatOf(origin)?.beat !== firstBeats.get(origin);

  for (;;) {
    const unsupported = peers.list().flatMap((peer) => unsupportedPeer(peer) ?? []);
    if (unsupported.length === 0) return;
    const running = unsupported.find(({ origin }) => hasBeatenSince(origin));
    if (running !== undefined) throw new StartRefusal(running.problem, running.remedy);
    await sleep(POLL_MS);
    peers.hear(cluster, (await journal.poll(first.head.version)).heartbeats);
  }
}
