/** Founds or joins a cluster at startup, and checks that it is safe for this broker to do so. */

import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { StateError } from '../../sqlite/database.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { callOf, encodeCall } from '../call.ts';
import type { Arrival } from '../cluster.ts';
import { JournalError, type JournalPoll } from '../journal.ts';
import type { Replica, ReplicaMetadata } from '../replica.ts';
import { forkPoint } from './exclusion.ts';
import { ownHeartbeat } from './heartbeat.ts';
import type { LogComparison } from './log-comparison.ts';
import { Peers } from './peers.ts';
import { hasForked, rejoin } from './rejoining.ts';
import { adoptSnapshot, type SnapshotParts } from './snapshots.ts';
import { refuseUnsupportedPeers } from './window-check.ts';

/** Joining replaces the shared tables, so it is refused if any of these has a row. */
const MUST_BE_EMPTY = ['key_version', 'freeze', 'limit_budget', 'guard_history', 'approval'];
/** How long to watch for a duplicate broker. A running broker sends a heartbeat every second. */
const DUPLICATE_WATCH_MS = 2500;
const DUPLICATE_POLL_MS = 250;

export interface JoinOptions extends SnapshotParts {
  readonly name: string;
  readonly logComparison: LogComparison | undefined;
  /** The journal version at which this broker was added. An older snapshot may name members that were since removed. */
  readonly addedAt?: number | undefined;
  /** Called before a state first enters the cluster. It throws to refuse. */
  readonly onArrival?: ((arrival: Arrival) => Promise<void>) | undefined;
}

/** Founds, joins or rejoins the cluster. Only an existing member can start without the database. @throws StateError */
export async function foundOrJoin(parts: JoinOptions): Promise<ReplicaMetadata> {
  const { replica, journal, name } = parts;
  const known = replica.remembered();
  if (known !== undefined && nameOf(known.cluster) !== name)
    throw new StateError(
      `this state belongs to the cluster \`${nameOf(known.cluster)}\`, but cluster.name is \`${name}\``,
    );
  if (known !== undefined) await parts.logComparison?.load(known.cluster);
  refuseRevertedLog(parts);
  try {
    if (known === undefined) await arrive(parts, await journal.poll(0));
    else await resume(parts, known.cluster, await journal.poll(replica.position.version));
  } catch (cause) {
    if (!(cause instanceof JournalError)) throw cause;
    if (known === undefined || cause.kind === 'unfit') throw new StateError(cause.message, { cause });
  }
  // Also protect the tables that this version has added.
  replica.protect();
  return replica.remembered()!;
}

async function arrive(parts: JoinOptions, poll: JournalPoll): Promise<void> {
  const { statements, addedAt } = parts;
  const { origin } = statements;
  if (poll.cluster === undefined) return found(parts);
  if (nameOf(poll.cluster) !== parts.name) throw otherCluster(poll.cluster);
  await refuseDuplicateBroker(parts, poll.cluster, poll);
  await refuseUnsupportedPeers(parts, poll.cluster, poll);
  requireNothingToLose(parts);
  const hasHeartbeat = poll.heartbeats.some((one) => one.origin === origin);
  await parts.onArrival?.(hasHeartbeat ? 'returns' : 'joins');
  await adoptSnapshot(parts, poll.cluster, { awaitedVersion: addedAt ?? 0 });
  await noteReusedOrigin(parts, poll);
}

/** Records without a heartbeat are from the founder's earlier cluster, in which another log had this origin. */
async function noteReusedOrigin(
  { replica, statements, onArrival }: JoinOptions,
  poll: JournalPoll,
): Promise<void> {
  const { origin } = statements;
  if (replica.remembered()?.epoch !== '') return;
  if (poll.heartbeats.some((one) => one.origin === origin)) return;
  if (replica.numberOf(origin) > 0) await onArrival?.('reuses');
}

async function found(parts: JoinOptions): Promise<void> {
  const { replica, statements } = parts;
  const [first] = statements.members().keys();
  if (first !== statements.origin) {
    throw new StateError(
      `the shared database is empty: start the first of cluster.members, ${first}, which founds the cluster`,
    );
  }
  await parts.onArrival?.('founds');
  replica.store.transaction(() => {
    replica.store.switchOver();
    replica.found(parts.name);
  });
}

async function resume(parts: JoinOptions, cluster: string, poll: JournalPoll): Promise<void> {
  const { replica, statements } = parts;
  if (poll.cluster === undefined) return;
  if (poll.cluster !== cluster) throw otherCluster(poll.cluster);
  await refuseDuplicateBroker(parts, cluster, poll);
  await refuseUnsupportedPeers(parts, cluster, poll);
  // The first start may have crashed just after it adopted the snapshot.
  await noteReusedOrigin(parts, poll);
  const peers = new Peers(statements, () => performance.now());
  peers.hear(cluster, poll.heartbeats);
  // Compare first, because rejoining would end an absence with only the records that the reverted state has.
  await parts.logComparison?.compare(cluster, ownHeartbeat(statements, cluster, poll), peers);
  refuseRevertedLog(parts);
  const fork = hasForked(replica, poll) ? forkPoint(peers, replica, statements.origin) : undefined;
  const { version } = replica.position;
  if (fork !== undefined) await rejoin(parts, cluster, fork);
  else if (poll.base > version) await adoptSnapshot(parts, cluster, { awaitedVersion: version + 1 });
}

function refuseRevertedLog({ logComparison }: JoinOptions): void {
  if (logComparison?.refusal !== undefined) throw logComparison.refusal;
}

/**
 * Keeps this broker from ending its absence if it may have acted on records that its state lacks. Create it before
 * joining. The result queues that declaration once, as soon as the replica has switched over, and returns true then.
 * @param seenVersion the highest journal version in this broker's audit log
 * @param hasLostState true if the state is empty or was reverted, and so cannot tell what this origin has spent
 */
export function lossDeclaration(
  replica: Replica,
  origin: string,
  seenVersion: number,
  hasLostState: boolean,
): () => boolean {
  let isDue = hasLostState || seenVersion > Math.max(replica.position.version, replica.abandonedVersion);
  const upTo = hasLostState ? Number.MAX_SAFE_INTEGER : seenVersion;
  return () => {
    if (!isDue || !replica.store.isSwitchedOver) return false;
    replica.keepUnsent(encodeCall(callOf(AbsenceRows, 'markLost', origin, upTo, randomUUID())));
    isDue = false;
    return true;
  };
}

function otherCluster(cluster: string): StateError {
  return new StateError(
    `the shared database belongs to another cluster (${JSON.stringify(cluster.slice(0, 200))}): correct cluster.database`,
  );
}

function nameOf(cluster: string): string {
  return cluster.slice(0, cluster.lastIndexOf(' '));
}

function requireNothingToLose({ replica }: SnapshotParts): void {
  if (MUST_BE_EMPTY.some((table) => replica.store.sql(`SELECT 1 FROM ${table} LIMIT 1`).get() !== undefined))
    throw new StateError(
      'this broker has keys, freezes or uses of its own, which joining the cluster would replace: give it an empty state and a new log',
    );
}

/** Throws if this origin's heartbeat is still advancing, which means that another broker is using the origin. */
async function refuseDuplicateBroker(
  { journal, statements }: SnapshotParts,
  cluster: string,
  first: JournalPoll,
): Promise<void> {
  const last = ownHeartbeat(statements, cluster, first);
  if (last === undefined || last.hasStopped) return;
  const until = performance.now() + DUPLICATE_WATCH_MS - last.ageMs;
  while (performance.now() < until) {
    await sleep(DUPLICATE_POLL_MS);
    const later = ownHeartbeat(statements, cluster, await journal.poll(first.head.version));
    if (later?.hasStopped === true) return;
    if (later !== undefined && later.beat > last.beat)
      throw new StateError(
        `another broker runs as ${statements.origin}: each broker needs its own origin, key and audit log`,
      );
  }
}
