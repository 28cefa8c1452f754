/** Works out what an operator must do when a starting broker finds no snapshot that it can install. */

import { z } from 'zod';
import type { Remedy, Step } from '../../../base/remedy.ts';
import { compactionFailuresOf } from '../cluster.ts';
import type { JournalPoll, Signed } from '../journal.ts';
import { goOnStep, replacementSteps, START_AGAIN } from '../remedies.ts';
import type { Peers } from './peers.ts';
import type { Roster } from './roster.ts';

/** During a rollback recovery, a broker reports `ClusterRepair.awaited` under this name. */
export const AWAITED_REPORT = 'awaited';

const ORIGINS = z.array(z.string());
const WAITING = 'docs/runbooks/database-restored.md#waiting-for-a-broker';
const START_A_MEMBER: Step = {
  page: 'docs/runbooks/alerts.md#a-member-is-silent',
  note: 'start an existing member, which creates one',
};

export function missingSnapshotRemedy(
  origin: string,
  peers: Peers,
  roster: Roster,
  poll: JournalPoll,
): Remedy {
  const recovering = peers.heartbeats.find(
    (one) => one.asks !== undefined && !one.hasParted && peers.isLive(one.origin),
  );
  if (recovering !== undefined) {
    const reported = ORIGINS.safeParse(recovering.reports[AWAITED_REPORT]).data ?? [];
    const awaited = new Set([origin, ...reported]);
    return [
      {
        page: WAITING,
        note: 'start the other members, which create none until they have recovered from a database rollback',
      },
      goOnAt(recovering.origin, [...awaited]),
      START_AGAIN,
    ];
  }
  const [failure] = compactionFailuresOf(peers.list());
  if (failure !== undefined) {
    return [
      { page: 'docs/reference/cluster-operations.md#database-size', note: failure.remedy },
      START_AGAIN,
    ];
  }
  return [START_A_MEMBER, ...unknownMemberSteps(origin, roster, poll)];
}

/** A broker that needs a snapshot cannot answer the members, so they may be waiting for each other. */
function goOnAt(member: string, awaited: readonly string[]): Step {
  const step = goOnStep(
    awaited,
    `the status of ${member} says that it still waits for ${awaited.join(' and ')}`,
  );
  return { ...step, note: `at that member, ${step.note}` };
}

function unknownMemberSteps(
  origin: string,
  roster: Roster,
  { snapshot, heartbeats }: JournalPoll,
): readonly Step[] {
  if (!roster.isRecorded) return [START_AGAIN];
  const isUnknown = (signed: Signed): boolean => !roster.members().has(signed.origin);
  if (snapshot !== undefined && isUnknown(snapshot.statement)) {
    const when = 'its signer was added while this broker was away, so that this broker cannot verify it';
    return [START_AGAIN, ...replacementSteps(origin, when)];
  }
  // This broker cannot verify an unknown member's heartbeat, so it cannot tell whether that member is recovering.
  if (heartbeats.some(isUnknown)) {
    return [goOnAt('a member that was added while this broker was away', [origin]), START_AGAIN];
  }
  return [START_AGAIN];
}

/** Returns a clause to append to the problem, or nothing if no member reports a failure. */
export function missingSnapshotCause(peers: Peers): string {
  const [failure] = compactionFailuresOf(peers.list());
  return failure === undefined ? '' : ` (${failure.problem})`;
}
