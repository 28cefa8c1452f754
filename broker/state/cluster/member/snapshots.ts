/** The leader publishes snapshots so that the journal can be pruned, and a new or lagging broker installs one. */

import { setTimeout as sleep } from 'node:timers/promises';
import { StateError } from '../../sqlite/database.ts';
import { StartRefusal } from '../../start-refusal.ts';
import type { Journal, JournalPoll, Signed } from '../journal.ts';
import type { Replica } from '../replica.ts';
import { type ForkReplacement, installSnapshot, SnapshotContent, takeSnapshot } from '../snapshot-file.ts';
import { missingSnapshotCause, missingSnapshotRemedy } from './missing-snapshot.ts';
import { Peers } from './peers.ts';
import type { Roster } from './roster.ts';
import type { Statement, Statements } from './statements.ts';

/** The heartbeat report that is true while a broker takes and uploads a snapshot. */
export const PUBLISHING_REPORT = 'isPublishingSnapshot';
/** Long enough for the leader to retry a failed snapshot. The time during which it publishes one does not count. */
const SNAPSHOT_WAIT_MS = 15_000;
const POLL_MS = 250;
const MAX_DOWNLOADS = 5;
/** PostgreSQL's limit for one value, and so for a snapshot whose signer states no length. */
const MAX_VALUE_BYTES = 2 ** 30;
/** A poll from this version returns no records. */
const PAST_HEAD = Number.MAX_SAFE_INTEGER;
const SUBJECT = 'the snapshot in the shared database';

export interface SnapshotParts {
  readonly replica: Replica;
  readonly journal: Journal;
  readonly roster: Roster;
  readonly statements: Statements;
  readonly scratchFile: string;
  /** How long to wait for a valid snapshot while no member publishes one. */
  readonly snapshotWaitMs?: number;
}

interface VerifiedSnapshot {
  readonly signed: Signed;
  readonly statement: Statement<'snapshot'>;
}

/** Returns the descriptor if a member signed it and the journal continues it, or else why not, to follow "the snapshot". */
export function verifySnapshot(
  statements: Statements,
  cluster: string,
  { snapshot, base }: Pick<JournalPoll, 'snapshot' | 'base'>,
): VerifiedSnapshot | string {
  if (snapshot === undefined) return 'is missing';
  const statement = statements.read('snapshot', cluster, snapshot.statement);
  if (typeof statement === 'string') return statement;
  const { version } = statement.position;
  if (version !== snapshot.version) return `is not at the version that ${statement.origin} signed`;
  if (version < base) return 'is older than the journal';
  return { signed: snapshot.statement, statement };
}

/** @param replaces the stored snapshot, if it is invalid @throws JournalError, or a file system error */
export async function publishSnapshot(
  parts: SnapshotParts,
  cluster: string,
  replaces?: Signed,
): Promise<void> {
  await using content = new SnapshotContent(parts.scratchFile);
  const taken = await takeSnapshot(parts.replica, parts.scratchFile, content);
  const statement = parts.statements.sign('snapshot', { cluster, ...taken, time: Date.now() });
  const { version } = taken.position;
  await parts.journal.putSnapshot({ version, statement, content: content.pieces(), replaces });
}

interface Adoption {
  /** An older snapshot is refused. The leader is about to publish one of at least this version. */
  readonly awaitedVersion: number;
  readonly replacesFork?: ForkReplacement;
}

/** @throws StateError if there is no valid snapshot that is new enough; JournalError */
export async function adoptSnapshot(
  parts: SnapshotParts,
  cluster: string,
  { awaitedVersion, replacesFork }: Adoption,
): Promise<void> {
  await using content = new SnapshotContent(parts.scratchFile);
  for (let downloads = 0; downloads < MAX_DOWNLOADS; downloads++) {
    const snapshot = await waitForSnapshot(parts, cluster, awaitedVersion);
    if (!(await download(parts.journal, snapshot, content))) continue;
    const { position } = snapshot.statement;
    const verified = { cluster, position, content, reader: parts.statements.origin };
    await installSnapshot(parts.replica, parts.scratchFile, verified, replacesFork);
    parts.roster.reload();
    return;
  }
  throw new StateError(`${SUBJECT} was replaced during ${MAX_DOWNLOADS} downloads: start this broker again`);
}

/** Returns false if a newer snapshot must be read instead. @throws StateError if the content is not what was signed */
async function download(
  journal: Journal,
  { signed, statement }: VerifiedSnapshot,
  content: SnapshotContent,
): Promise<boolean> {
  const { sha256 } = await content.write(journal.readSnapshot(signed), statement.bytes ?? MAX_VALUE_BYTES);
  const { base, snapshot } = await journal.poll(PAST_HEAD);
  if (sha256 === statement.sha256) return base <= statement.position.version;
  if (snapshot === undefined || Buffer.compare(snapshot.statement.signature, signed.signature) !== 0) {
    return false;
  }
  throw new StateError(
    `${SUBJECT} does not match the hash that ${statement.origin} signed: restart the leader, which creates a new one`,
  );
}

/** Brokers often start together, and the founder may serve before it publishes a snapshot. @throws StateError */
async function waitForSnapshot(
  { journal, roster, statements, snapshotWaitMs = SNAPSHOT_WAIT_MS }: SnapshotParts,
  cluster: string,
  leastVersion: number,
): Promise<VerifiedSnapshot> {
  const peers = new Peers(statements, () => performance.now());
  for (let waitedMs = 0; ; await sleep(POLL_MS)) {
    const poll = await journal.poll(PAST_HEAD);
    peers.hear(cluster, poll.heartbeats);
    const found = acceptable(verifySnapshot(statements, cluster, poll), peers, leastVersion);
    if (typeof found !== 'string') return found;
    if (peers.list().some(({ isLive, reports }) => isLive && reports[PUBLISHING_REPORT] === true)) continue;
    if (waitedMs >= snapshotWaitMs) {
      throw new StartRefusal(
        `the shared database has no current snapshot after ${snapshotWaitMs / 1000} s (it ${found})${missingSnapshotCause(peers)}`,
        missingSnapshotRemedy(statements.origin, peers, roster, poll),
      );
    }
    waitedMs += POLL_MS;
  }
}

/** Adds the checks of a broker that installs the snapshot. Its own list of members may predate a removal. */
function acceptable(
  snapshot: VerifiedSnapshot | string,
  peers: Peers,
  leastVersion: number,
): VerifiedSnapshot | string {
  if (typeof snapshot === 'string') return snapshot;
  const { origin, position } = snapshot.statement;
  if (position.version < leastVersion) {
    return `is at version ${position.version}, but this broker needs at least ${leastVersion}`;
  }
  const objector = peers.heartbeats
    .filter((one) => peers.isLive(one.origin) && !one.hasParted)
    .find(({ members }) => members !== undefined && !members.includes(origin));
  if (objector !== undefined) return `is from ${origin}, which ${objector.origin} does not count as a member`;
  return snapshot;
}
