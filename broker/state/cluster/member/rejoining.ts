/** Returns an absent member to the cluster's history, when it holds records that the majority went on without. */

import { isDeepStrictEqual } from 'node:util';
import { StateError, type StateStore } from '../../sqlite/database.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { ActivationRows } from '../../tables/activation-rows.ts';
import { PolicyCursorRows } from '../../tables/policy-cursor-rows.ts';
import { SerialRows } from '../../tables/serial-rows.ts';
import { TokenCursorRows } from '../../tables/token-cursor-rows.ts';
import { WindowSightingRows } from '../../tables/window-sighting-rows.ts';
import { type Call, callOf, decodeCall, encodeCall } from '../call.ts';
import type { Page, Position } from '../journal.ts';
import { resendingOf } from '../lost-calls.ts';
import { divergedRefusal } from '../remedies.ts';
import type { Replica } from '../replica.ts';
import { adoptSnapshot, type SnapshotParts } from './snapshots.ts';

/** True if the database's history neither extends the replica's, nor is a part of it. */
export function hasForked(replica: Replica, page: Page): boolean {
  const { position, base } = replica;
  if (page.cluster === undefined || page.head.version < base.version) return false;
  if (page.head.version < position.version) return replica.rootAt(page.head.version) !== page.head.root;
  return page.rootAtFrom !== position.root;
}

/**
 * Replaces the replica with the cluster's snapshot. The same transaction puts the lost calls into the outbox, followed
 * by the end of the absence. @throws StateError, JournalError
 */
export async function rejoin(parts: SnapshotParts, cluster: string, fork: Position): Promise<void> {
  const { replica, statements } = parts;
  const { origin } = statements;
  await adoptSnapshot(parts, cluster, {
    awaitedVersion: fork.version + 1,
    replacesFork: (snapshot) => {
      const epochs = newAbsences(replica, snapshot, origin);
      if (epochs.length === 0) {
        throw divergedRefusal(
          origin,
          'the snapshot in the shared database does not show that the cluster went on without this broker',
        );
      }
      const lost = ownCallsAfter(parts, cluster, fork, snapshot.numberOf(origin));
      const { calls, endings, losses } = resendingOf(replica.store, lost);
      return {
        resent: calls.map(encodeCall),
        endings: [...endings, callOf(AbsenceRows, 'end', origin, epochs, losses)].map(encodeCall),
        rewindLocalTables: planRewind(replica.store, snapshot.store),
      };
    },
  });
}

/** The local tables that follow shared ones must not point into the lost records, whose numbers the cluster reuses. */
function planRewind(own: StateStore, snapshot: StateStore): () => void {
  const policyCursor = new PolicyCursorRows(own);
  const followed = policyCursor.number();
  const policyNumber = followed && lastCommonChange(own, snapshot, followed);
  const tokenCursors = new TokenCursorRows(own);
  const serials = new SerialRows(snapshot);
  const tokens = [...tokenCursors.all()].map(([serial, cursor]) => ({
    serial,
    ...cursor,
    unblocks: Math.min(cursor.unblocks, serials.turn(serial).unblocks),
    changes: Math.min(cursor.changes, serials.plan(serial).changes),
  }));
  return () => {
    if (policyNumber !== undefined) policyCursor.put(policyNumber);
    for (const { serial, ...cursor } of tokens) tokenCursors.put(serial, cursor);
    new WindowSightingRows(own).put({ runMs: 0, sightings: [] });
  };
}

/** Returns the number of the last policy change up to `upTo` that both states have. */
function lastCommonChange(own: StateStore, snapshot: StateStore, upTo: number): number {
  const changeAt = (store: StateStore, number: number) => new ActivationRows(store).from(number)[0];
  let number = upTo;
  while (number > 1 && !isDeepStrictEqual(changeAt(own, number), changeAt(snapshot, number))) number--;
  return number;
}

function newAbsences(own: Replica, snapshot: Replica, origin: string): readonly string[] {
  const known = new AbsenceRows(own.store).all().filter((one) => one.origin === origin);
  return new AbsenceRows(snapshot.store)
    .all()
    .filter((one) => one.origin === origin && one.state === 'open')
    .map(({ epoch }) => epoch)
    .filter((epoch) => !known.some((one) => one.epoch === epoch));
}

/** Leaves out the records that the cluster has, which are numbered up to `keptNumber`, and abandoned ones. */
function ownCallsAfter(
  { replica, statements }: SnapshotParts,
  cluster: string,
  fork: Position,
  keptNumber: number,
): readonly Call[] {
  const calls: Call[] = [];
  let number = keptNumber;
  for (const record of replica.recordsAfter(fork.version, Number.MAX_SAFE_INTEGER)) {
    if (record.origin !== statements.origin) continue;
    const statement = statements.read('record', cluster, record);
    if (typeof statement === 'string') {
      throw new StateError(`record ${record.version} in this broker's state ${statement}`);
    }
    if (statement.number <= number) continue;
    number = statement.number;
    calls.push(...statement.calls.map(decodeCall));
  }
  return calls;
}
