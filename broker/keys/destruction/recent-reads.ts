/** Decides, from the audit logs of all brokers, which reads and gaps stop the destruction of a secret version. */

import { lastmile } from '../../base/command-hint.ts';
import { isFutureDated } from '../../common/schedule-clock.ts';
import { isResumed, isRolledBack } from '../../state/tables/key-rows.ts';
import { MAX_GRACE_MS } from '../cluster/former-uses.ts';
import type { ReadGap } from '../cluster/usage-format.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isDestroyedOrDestroying, isInService, unsuspendedState } from '../key-state.ts';
import { earliestUse } from '../provenance.ts';
import { type LoggedReads, type Milestone, RECENT_MS, type Read, type ReadSources } from './read-search.ts';

export interface ReadHistory {
  readonly successor: KeyVersion | undefined;
  readonly logs: readonly LoggedReads[];
  readonly gaps: readonly ReadGap[];
}

export interface RecentReads {
  /** Of any age. A read that stops the destruction is preferred, because brokers' dates can disagree. */
  readonly last: Read | undefined;
  /** Each broker's last read, if it is recent and follows both the replacement and the last rewrap. Newest first. */
  readonly stopping: readonly Read[];
  /** The gaps that can hide such a read. */
  readonly gaps: readonly ReadGap[];
}

type Clock = ReadSources['clock'];

/** Returns the version that took over from this one, unless that was undone. */
export function successorOf(
  catalog: Pick<KeyCatalog, 'find' | 'versions'>,
  { name, version }: KeyVersion,
): KeyVersion | undefined {
  if (catalog.find(name, 0)?.version === version) return undefined;
  const later = catalog.versions(name).filter((one) => one.version > version);
  return later.find((one) => one.state !== 'pre-activation' && !isRolledBack(one));
}

export function isRecent({ at }: Read, clock: Pick<Clock, 'now'>): boolean {
  return Date.parse(at) > clock.now() - RECENT_MS;
}

/** @param accepted the last read of each log that the requester accepted */
export function judgeReads(
  version: KeyVersion,
  history: ReadHistory,
  accepted: readonly Pick<Read, 'origin' | 'leaf'>[],
  clock: Clock,
): RecentReads {
  const reads = newestFirst(history.logs.map(({ read }) => read));
  const replacements = replacementsOf(version, history, clock);
  if (replacements.length === 0) return { last: reads[0], stopping: [], gaps: [] };
  const rewraps = history.logs.flatMap(({ rewrap }) => rewrap ?? []);
  const earliestOf = ({ at, earliest }: Milestone) => (isFutureDated(Date.parse(at), clock) ? 0 : earliest);

  const isExcused = (read: Read, isEarlier: (milestone: Milestone) => boolean): boolean => {
    // The order within one log does not depend on a clock.
    const precedes = (one: Milestone) => (one.origin === read.origin ? read.leaf < one.leaf : isEarlier(one));
    return replacements.every(precedes) || rewraps.some(precedes);
  };
  const stops = (read: Read): boolean => {
    if (!isRecent(read, clock)) return false;
    return !isExcused(read, ({ at }) => Date.parse(read.at) < Date.parse(at));
  };
  const isInDoubt = (read: Read): boolean => {
    if (stops(read)) return false;
    if (read.latest <= clock.earliestNow() - RECENT_MS) return false;
    return !isExcused(read, (one) => read.latest < earliestOf(one));
  };

  const open = reads.filter(
    (read) => !accepted.some(({ origin, leaf }) => origin === read.origin && read.leaf <= leaf),
  );
  const stopping = open.filter(stops);
  const since = Math.max(
    clock.earliestNow() - RECENT_MS,
    Date.parse(earliestUse(version)) || 0,
    Math.min(...replacements.map(earliestOf)),
    ...rewraps.map(earliestOf),
  );
  const hiding = history.gaps.filter((gap) => canHideRead(gap, since, version));
  const gaps = [...hiding, ...open.filter(isInDoubt).map(clockGap)];
  return { last: stopping[0] ?? reads[0], stopping, gaps };
}

/** Returns the events that each took the version out of use. The first of them is its replacement. */
function replacementsOf(version: KeyVersion, { successor, logs }: ReadHistory, clock: Clock): Milestone[] {
  const { state, stateSince, compromisedAt, createdAt } = version;
  if (isDestroyedOrDestroying(state)) return [];
  const [activation] = newestFirst(logs.map((log) => log.activation));
  const [deactivation] = newestFirst(logs.map((log) => log.deactivation));
  const found: Milestone[] = [];
  if (successor !== undefined) found.push(activation ?? unlogged(earliestActivation(successor), clock));
  if (isInService(unsuspendedState(version))) return found;
  if (compromisedAt !== '') found.push(unlogged(compromisedAt, clock));
  if (deactivation !== undefined) return [...found, deactivation];
  // `stateSince` alone would be too late, because cancelling a destruction renews it.
  return [...found, unlogged(found.length === 0 ? createdAt : stateSince, clock)];
}

function earliestActivation(successor: KeyVersion): string {
  if (successor.state !== 'active' || isResumed(successor)) return successor.createdAt;
  return successor.stateSince || successor.createdAt;
}

/** Describes an event that only the state dates. An unknown date precedes every read. */
function unlogged(at: string, clock: Clock): Milestone {
  return { origin: '', leaf: 0, at, earliest: (Date.parse(at) || 0) - clock.uncertaintyMs() };
}

function canHideRead({ until, isPruned }: ReadGap, since: number, version: KeyVersion): boolean {
  if (!until) return true;
  if (Date.parse(until) < since) return false;
  if (!isPruned || version.state !== 'destroy-scheduled') return true;
  // Pruning never ends, but a disabled version serves no reads.
  if (Date.parse(version.stateSince) + MAX_GRACE_MS < since) return false;
  // The entries from before the waiting period were searched when it began.
  return until >= version.stateSince;
}

function clockGap({ origin, leaf, workload, at }: Read): ReadGap {
  return {
    id: `${origin} date of #${leaf}`,
    reason: `a doubtful clock leaves open whether the read by ${workload}, dated ${at}, is old enough (if a broker doubts a correct date, run ${lastmile`clock accept --reason '…'`} there)`,
  };
}

function newestFirst<T extends { readonly at: string }>(events: readonly (T | undefined)[]): T[] {
  return events.filter((one) => one !== undefined).sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
}
