/** The leader publishes snapshots so that the journal can be pruned, and a new or lagging broker installs one. */

import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { StateError } from '../../sqlite/database.ts';
import type { Journal, Snapshot } from '../journal.ts';
import type { Replica } from '../replica.ts';
import { type ForkReplacement, installSnapshot, takeSnapshot } from '../snapshot-file.ts';
import type { Roster } from './roster.ts';
import type { Statements } from './statements.ts';

/** Long enough for the leader to retry a failed snapshot. */
const SNAPSHOT_WAIT_MS = 15_000;
const POLL_MS = 250;

export interface SnapshotParts {
  readonly replica: Replica;
  readonly journal: Journal;
  readonly roster: Roster;
  readonly statements: Statements;
  readonly scratchFile: string;
}

/** @throws JournalError, or a file system error */
export async function publishSnapshot(parts: SnapshotParts, cluster: string): Promise<void> {
  const { position, content } = await takeSnapshot(parts.replica, parts.scratchFile);
  const statement = parts.statements.sign('snapshot', { cluster, position, sha256: hash('sha256', content) });
  await parts.journal.putSnapshot({ version: position.version, statement, content });
}

interface Adoption {
  /** An older snapshot is refused. */
  readonly leastVersion?: number;
  /** The leader is about to publish a snapshot of at least this version. */
  readonly awaitedVersion?: number;
  readonly replacesFork?: ForkReplacement;
}

/** @throws StateError if there is no valid snapshot that is new enough; JournalError */
export async function adoptSnapshot(
  parts: SnapshotParts,
  cluster: string,
  { awaitedVersion = 0, leastVersion = awaitedVersion, replacesFork }: Adoption,
): Promise<void> {
  const snapshot = await waitForSnapshot(parts.journal, awaitedVersion);
  const statement = parts.statements.read('snapshot', cluster, snapshot.statement);
  if (typeof statement === 'string') throw new StateError(`the snapshot in the shared database ${statement}`);
  const { position, sha256 } = statement;
  if (sha256 !== hash('sha256', snapshot.content))
    throw new StateError(
      `the snapshot in the shared database does not match the hash that ${statement.origin} signed`,
    );
  if (position.version < leastVersion) {
    throw new StateError(
      `the snapshot in the shared database is at version ${position.version}, but this broker needs at least ${leastVersion}`,
    );
  }
  const { content } = snapshot;
  await installSnapshot(parts.replica, parts.scratchFile, { cluster, position, content }, replacesFork);
  parts.roster.reload();
}

/** Brokers often start together, and the founder may serve before it publishes a snapshot. @throws StateError */
async function waitForSnapshot(journal: Journal, version: number): Promise<Snapshot> {
  for (const until = performance.now() + SNAPSHOT_WAIT_MS; performance.now() < until; await sleep(POLL_MS)) {
    const snapshot = await journal.snapshot();
    if (snapshot !== undefined && snapshot.version >= version) return snapshot;
  }
  throw new StateError(
    `the shared database has no current snapshot after ${SNAPSHOT_WAIT_MS / 1000} s: start an existing member, which creates one, then start this broker again`,
  );
}
