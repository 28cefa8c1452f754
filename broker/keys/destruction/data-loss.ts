/** Uses the audit logs of all brokers to find the data that destroying a key version would lose. */

import { commandName, lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { ScheduleClock } from '../../common/schedule-clock.ts';
import type { AcceptedRead } from '../../state/tables/accepted-read-rows.ts';
import type { DestructionRow, RefusedDecryption } from '../../state/tables/destruction-rows.ts';
import { Blocked } from '../blockers/blocker.ts';
import { finalLogBlocker, uncountedReason } from '../cluster/former-uses.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import type { ReadGap } from '../cluster/usage-format.ts';
import {
  type Outstanding,
  sharingReason,
  type UncountedMember,
} from '../consumers/outstanding-ciphertexts.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { type AcceptedLoss, destroyCommand } from './destroy-command.ts';
import type { CountGap, Evidence, LogEvidence } from './log-evidence.ts';
import { isSecret, type Read } from './read-search.ts';
import { isRecent, judgeReads, type RecentReads } from './recent-reads.ts';
import { uncountedData } from './uncounted-data.ts';
import { type OutputSources, requireExpired } from './valid-output.ts';

export interface DataLossSources extends OutputSources {
  readonly logEvidence: Pick<LogEvidence, 'of' | 'ownGaps'>;
  readonly sharedUses: OutputSources['sharedUses'] &
    Pick<SharedUses, 'outstanding' | 'uncounted' | 'readGaps'>;
}

/** Everything that shows whether data still needs a version. */
export interface Dependents extends Outstanding, Omit<Evidence, 'readHistory'> {
  readonly reads: RecentReads;
}

/** The gaps and reads that a request's options accept. */
export interface CheckedLoss {
  readonly gaps: readonly CountGap[];
  readonly reads: readonly Read[];
  /** Names the last read if it is recent. Otherwise empty. */
  readonly readWarning: string;
}

/** `gaps` includes the uncounted members and data. @throws errors from the audit log; Failure if a peer does not respond */
export async function outstandingIn(
  { sharedUses, logEvidence, reader, clock }: DataLossSources,
  version: KeyVersion,
  acceptedReads: readonly AcceptedRead[],
  signal: AbortSignal,
): Promise<Dependents> {
  const counted = await sharedUses.outstanding(version, signal);
  const isMac = version.purpose === 'mac';
  const ownUses = isMac ? await reader.versionUses(version.name) : [];
  const otherUses = isMac ? await sharedUses.usesAtPeers([version], 'listed') : [];
  const uncounted = uncountedData(version, [...ownUses, ...otherUses]);
  // Ask after the count, which can take long.
  const { readHistory, ...evidence } = await logEvidence.of(version, signal);
  // A member that was removed since the count has given no evidence.
  const former = isSecret(version) ? await sharedUses.uncounted(version) : [];
  const members = [...memberGaps(counted.uncounted), ...memberGaps(former)];
  const byOrigin = new Map(members.map((gap) => [gap.id, gap]));
  const formerReads = isSecret(version) ? await sharedUses.readGaps(version) : [];
  const history = { ...readHistory, gaps: [...readHistory.gaps, ...formerReads] };
  const reads = judgeReads(version, history, acceptedReads, clock);
  return { ...counted, ...evidence, reads, gaps: [...byOrigin.values(), ...evidence.gaps, ...uncounted] };
}

/** Makes the part of the last check that asks no peer, and so is cheap enough for every poll. @throws see `requireComplete` */
export async function refuseKnownGaps(
  { sharedUses, logEvidence, reader }: DataLossSources,
  version: KeyVersion,
  without: readonly string[],
): Promise<void> {
  const ownUses = version.purpose === 'mac' ? await reader.versionUses(version.name) : [];
  const former = isSecret(version) ? await sharedUses.uncounted(version) : [];
  const ownGaps = isSecret(version) ? await logEvidence.ownGaps(version) : [];
  const gaps = [...memberGaps(former), ...ownGaps, ...uncountedData(version, ownUses)];
  requireComplete(version, gaps, without, former);
}

function memberGaps(uncounted: readonly UncountedMember[] = []): CountGap[] {
  return uncounted.map((member) => ({ id: member.origin, reason: uncountedReason(member) }));
}

export function reasonsOf(gaps: readonly CountGap[]): string {
  return [...new Set(gaps.map(({ reason }) => reason))].join('; ');
}

/** @throws Failure CONFLICT if the count has a gap that `without` does not name */
function requireComplete(
  { name, version }: KeyVersion,
  gaps: readonly CountGap[],
  without: readonly string[],
  uncounted: readonly UncountedMember[] = [],
  requested?: AcceptedLoss,
): void {
  const open = gaps.filter(({ id }) => !without.includes(id));
  if (open.length === 0) return;
  const what = `${name}@${version} may still be needed`;
  const reasons = `, because ${reasonsOf(open)}`;
  // A scheduled destruction has no request. Its alarm has the commands.
  const how =
    requested === undefined
      ? commandName('keys destroy --despite-gaps')
      : destroyCommand(`${name}@${version}`, { ...requested, despiteGaps: true });
  const advice = `. Move all your data to another version. Then, to accept the loss of any that remains, destroy the version with ${how}`;
  const awaited = uncounted.find(({ origin, isAwaited }) => isAwaited && !without.includes(origin));
  if (awaited === undefined) {
    throw new Blocked({
      id: 'destruction-has-gaps',
      fact: what + reasons,
      advice,
      loss: { despiteGaps: true },
    });
  }
  // That log may close the gap, and the destruction then continues.
  throw new Blocked({ ...finalLogBlocker(awaited.origin), fact: what, advice: reasons + advice });
}

/** @throws Failure CONFLICT unless exactly the accepted data, and no valid JWT or certificate, would be lost */
export async function checkDataLoss(
  current: KeyVersion,
  accepted: AcceptedLoss,
  sources: DataLossSources,
  signal: AbortSignal,
): Promise<CheckedLoss> {
  const { without = [], despiteGaps = false } = accepted;
  const id = `${current.name}@${current.version}`;
  await requireExpired(current, sources);
  const outstanding = await outstandingIn(sources, current, [], signal);
  const { reads } = outstanding;
  if (!despiteGaps) requireComplete(current, outstanding.gaps, without, [], accepted);
  const countGaps = outstanding.gaps.map((gap) => gap.id);
  const gaps = [...outstanding.gaps, ...gapsBeyond(reads, countGaps)];
  const needless = without.find((named) => !gaps.some((gap) => gap.id === named));
  if (needless !== undefined) {
    const command = destroyCommand(id, {
      ...accepted,
      without: without.filter((named) => named !== needless),
    });
    throw new Failure('CONFLICT', `the count for ${id} does not lack ${needless}: run ${command}`, {
      because: 'data-at-risk',
    });
  }
  requireAbandoned(id, outstanding, accepted);
  requireUnread(id, reads, accepted);
  return { gaps, reads: reads.stopping, readWarning: readWarning(id, reads, sources.clock) };
}

function requireAbandoned(id: string, outstanding: Outstanding, accepted: AcceptedLoss): void {
  const { total, movedElsewhere = 0 } = outstanding;
  if (total === accepted.abandoned) return;
  const command = destroyCommand(id, { ...accepted, abandoned: total });
  const sharing = sharingReason(outstanding, command);
  if (sharing !== '') {
    throw new Failure('CONFLICT', `${id} counts ${total} ciphertexts, and there may be more: ${sharing}`, {
      because: 'data-at-risk',
    });
  }
  const atMost =
    movedElsewhere === 0 ? '' : ` (up to ${movedElsewhere} of them were re-encrypted at another broker)`;
  throw new Failure(
    'CONFLICT',
    total === 0
      ? `${id} has no outstanding ciphertexts: do not abandon any`
      : `${total} ciphertexts would be lost with ${id}${atMost}: see ${lastmile`keys outstanding ${id}`}, and re-encrypt them, or abandon exactly ${total} with ${command}`,
    { because: 'data-at-risk' },
  );
}

/** Reports reads and gaps together, so that the advised command accepts nothing that the message omits. */
function requireUnread(id: string, reads: RecentReads, accepted: AcceptedLoss): void {
  const read = accepted.acceptReads ? undefined : reads.stopping[0];
  const gaps = accepted.despiteGaps ? [] : gapsBeyond(reads, accepted.without ?? []);
  if (read === undefined && gaps.length === 0) return;
  const command = destroyCommand(id, {
    ...accepted,
    ...(read !== undefined && { acceptReads: true }),
    ...(gaps.length > 0 && { despiteGaps: true }),
  });
  throw new Failure(
    'CONFLICT',
    `${id} ${readProblem(read, gaps)}. A read counts for 30 days, or until the next rewrap. To accept the loss of any data that still needs the version, run ${command}`,
    { because: 'data-at-risk' },
  );
}

function gapsBeyond({ gaps }: RecentReads, known: readonly string[]): ReadGap[] {
  return gaps.filter(({ id }) => !known.includes(id));
}

function readProblem(read: Read | undefined, gaps: readonly ReadGap[]): string {
  if (read === undefined) return `may still be read, because ${reasonsOf(gaps)}`;
  const problem = `is still read: ${read.workload} read it at ${read.at}, after its replacement and any rewrap`;
  return gaps.length === 0 ? problem : `${problem}. There may be more reads, because ${reasonsOf(gaps)}`;
}

function readWarning(id: string, { last }: RecentReads, clock: ScheduleClock): string {
  if (last === undefined || !isRecent(last, clock)) return '';
  return `${last.workload} read ${id} at ${last.at}. If it still needs that version, run ${lastmile`keys resume ${id} --reason '…'`}`;
}

/** The last check, after the waiting period. @throws Failure CONFLICT if more may be lost than the row accepts */
export function requireAcceptedLoss(version: KeyVersion, row: DestructionRow, dependents: Dependents): void {
  const { total, gaps, refused } = dependents;
  const { without = [], despiteReads } = row;
  if (refused !== undefined && !despiteReads) throw stillRead(version, refused);
  requireComplete(version, gaps, without);
  if (total > row.abandoned) {
    throw new Blocked({
      id: 'destruction-loses-data',
      fact: `${total} ciphertexts would be lost, but only ${row.abandoned} are abandoned`,
      advice: ': resume the version',
      loss: { abandoned: total },
    });
  }
  if (!despiteReads) requireStillUnread(`${row.key}@${row.version}`, dependents, without);
}

/** Finds the reads that were in flight at the first check, or of a destruction that was scheduled without that check. */
function requireStillUnread(
  id: string,
  { total, gaps, reads }: Dependents,
  without: readonly string[],
): void {
  const [read] = reads.stopping;
  const open = gapsBeyond(reads, without);
  if (read === undefined && open.length === 0) return;
  const despiteGaps = gaps.length + reads.gaps.length > 0;
  // Cancelling also drops the reads that were accepted.
  const loss = { abandoned: total, despiteGaps, acceptReads: reads.last !== undefined };
  throw new Blocked({
    id: read === undefined ? 'destruction-has-gaps' : 'destruction-still-read',
    fact: `it ${readProblem(read, open)}`,
    advice: `. The destruction continues once it is known to be unread for 30 days. To accept the loss sooner, resume the version and run ${destroyCommand(id, loss)}`,
    loss,
  });
}

export function stillRead({ purpose }: KeyVersion, { workload, at }: RefusedDecryption): Blocked {
  const problem = purpose === 'mac' ? 'could not verify a MAC' : 'was refused a decryption';
  const remedy = purpose === 'mac' ? 'replace its MACs' : 're-encrypt that data';
  return new Blocked({
    id: 'destruction-still-read',
    fact: `it is still read: ${workload} ${problem} at ${at}`,
    advice: `. Resume the version and ${remedy}, or resume it and destroy it again with ${commandName('keys destroy --despite-reads')}`,
    loss: { despiteReads: true },
  });
}
