/** Decides whether this broker must stop, because it is not a member or the majority has gone on without its records. */

import { commandName } from '../../../base/command-hint.ts';
import { StartRefusal } from '../../start-refusal.ts';
import type { Exclusion } from '../cluster.ts';
import type { Page, Position } from '../journal.ts';
import type { Obstacle } from '../obstacle.ts';
import { REPLACEMENT_RUNBOOK, removedRefusal, START_AGAIN } from '../remedies.ts';
import type { Replica } from '../replica.ts';
import type { Peers } from './peers.ts';
import { hasForked } from './rejoining.ts';
import type { Roster } from './roster.ts';
import type { Statements } from './statements.ts';

const ADD_MEMBER = 'docs/guides/cluster.md#4-add-the-other-brokers';

interface ExclusionParts {
  readonly replica: Replica;
  readonly roster: Roster;
  readonly peers: Peers;
  readonly statements: Pick<Statements, 'origin' | 'publicKey'>;
}

/** @param fault the reason why this broker cannot follow the journal, if any */
export function exclusionOf(
  { replica, roster, peers, statements: { origin, publicKey } }: ExclusionParts,
  page: Page,
  fault: Obstacle | undefined,
): Exclusion | undefined {
  const knowsMembers = roster.isRecorded && fault === undefined;
  const refusal =
    recordedExclusion(roster, origin) ?? (knowsMembers ? undefined : exclusionByPeers(peers, origin));
  if (refusal !== undefined) return { refusal, rejoins: false };
  // Its records would not verify, which stops every member.
  if (roster.members().get(origin)?.equals(publicKey) === false) {
    return {
      refusal: new StartRefusal(`the cluster has another key for ${origin} than cluster.key`, [
        { setting: 'cluster.key', note: 'restore that key' },
        { page: REPLACEMENT_RUNBOOK, when: 'that key is lost' },
      ]),
      rejoins: false,
    };
  }
  if (fault === undefined || !hasForked(replica, page)) return undefined;
  if (forkPoint(peers, replica, origin) === undefined) return undefined;
  return {
    refusal: new StartRefusal(
      `after a failover, the majority went on without the last records of ${origin}, which resends them at its next start`,
      [START_AGAIN],
    ),
    rejoins: true,
  };
}

/** Returns why the recorded membership excludes `origin`. */
export function recordedExclusion(roster: Roster, origin: string): StartRefusal | undefined {
  const removal = roster.removed(origin)?.removal;
  if (removal !== undefined) return removedRefusal(origin, removal.at);
  if (roster.members().has(origin)) return undefined;
  return new StartRefusal(`${origin} is not a member of the cluster, which no longer reads cluster.members`, [
    { page: ADD_MEMBER, note: `run ${commandName('cluster add')} at a member` },
  ]);
}

/** Returns a reason if every running peer has dropped `origin`. Its records would stop them all. */
function exclusionByPeers(peers: Peers, origin: string): StartRefusal | undefined {
  const running = peers.heartbeats.filter((one) => peers.isLive(one.origin) && !one.hasParted);
  if (running.length === 0) return undefined;
  if (running.some(({ members }) => members === undefined || members.includes(origin))) return undefined;
  const origins = running.map((one) => one.origin).join(', ');
  return new StartRefusal(`the running brokers (${origins}) do not count ${origin} as a member`, [
    { page: REPLACEMENT_RUNBOOK, when: 'it was removed', note: 'keep its audit log' },
    { page: ADD_MEMBER, when: 'it is new', note: 'add it there first' },
  ]);
}

/** Returns the latest position at which the peers went on without `origin`, if its replica continues past it. */
export function forkPoint(peers: Peers, replica: Replica, origin: string): Position | undefined {
  return peers.heartbeats
    .filter(({ hasParted }) => !hasParted)
    .flatMap(({ absent = [] }) => absent)
    .filter((one) => one.origin === origin && one.version < replica.position.version)
    .filter(({ version, root }) => replica.rootAt(version) === root)
    .sort((a, b) => a.version - b.version)
    .at(-1);
}
