/** Finds the scheduled rotations and destructions that are overdue, held or dated in the future. */

import type { KeyPolicy } from '../../../policy/decision.ts';
import { lastmile } from '../../common/command-hint.ts';
import { isFutureDated } from '../../common/schedule-clock.ts';
import type { Destructions } from '../../keys/destruction/destructions.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { isInTheWay } from '../../keys/rotation/automatic-rotation.ts';
import type { Rotations } from '../../keys/rotation/key-rotation.ts';
import { AUTOMATIC } from '../../keys/rotation/plan-rotation.ts';
import { pausedHint } from '../../keys/rotation/rotation-state.ts';

/** Allows for polling, and for a change of leader. */
const GRACE_MS = 300_000;
const MAX_LISTED = 5;

interface ScheduleSources {
  readonly catalog: Pick<KeyCatalog, 'names' | 'find'>;
  readonly rotations: Pick<Rotations, 'of' | 'scheduleOf'>;
  readonly destructions: Pick<Destructions, 'list'>;
  readonly policy: { readonly current: { keyTerms(key: string): KeyPolicy | undefined } };
  readonly enforcement: { readonly clock: { now(): number } };
}

/** Returns one description for each. It compares dates, so it also finds work that no broker attempts. */
export function stalledSchedule(sources: ScheduleSources): readonly string[] {
  const now = sources.enforcement.clock.now();
  const stalled: string[] = [];
  for (const { key, version, dueAt, isFutureDated } of sources.destructions.list()) {
    const what = `the destruction of ${key}@${version}`;
    if (isFutureDated) stalled.push(`${what} is dated ${format(dueAt)}, beyond its waiting period`);
    else if (now > dueAt + GRACE_MS) stalled.push(`${what} was due at ${format(dueAt)}`);
  }
  for (const key of sources.catalog.names()) {
    const why = stalledStep(key, sources) ?? stalledStart(key, sources);
    if (why !== undefined) stalled.push(`the rotation of ${key} ${why}`);
  }
  return stalled;
}

export function stalledScheduleWarnings(sources: ScheduleSources): readonly string[] {
  const stalled = stalledSchedule(sources);
  if (stalled.length === 0) return [];
  const more = stalled.length > MAX_LISTED ? `; and ${stalled.length - MAX_LISTED} more` : '';
  return [
    `the schedule is stalled: ${stalled.slice(0, MAX_LISTED).join('; ')}${more}; first check the clock, the other warnings, ${lastmile`keys unknown`} and ${lastmile`keys rotation list`}`,
  ];
}

/** Some obstacles, such as a lost log or a higher count of ciphertexts, end only if the destruction is cancelled. */
export function destructionWarnings({ destructions, catalog }: ScheduleSources): readonly string[] {
  const blocked = destructions.list().filter(({ problem }) => problem !== '');
  return blocked.map(({ key, version, problem }) => {
    const warning = `${key}#${version} is not destroyed yet: ${problem}`;
    if (catalog.find(key, version)?.state !== 'destroy-scheduled') return warning;
    return `${warning}; ${lastmile`keys resume ${key}@${version} --reason '…'`} cancels the destruction`;
  });
}

function stalledStep(
  key: string,
  { rotations, enforcement: { clock } }: ScheduleSources,
): string | undefined {
  const rotation = rotations.of(key);
  if (rotation === undefined) return undefined;
  if (isFutureDated(rotation.since, clock))
    return `has a step dated ${format(rotation.since)}, in the future`;
  if (rotation.by !== AUTOMATIC) return undefined;
  if (clock.now() <= rotation.dueAt + GRACE_MS) return undefined;
  const awaitsWindow = rotation.step === 'activate' && rotation.awaited !== '' && rotation.problem === '';
  if (awaitsWindow) return undefined;
  const late = `was due to ${rotation.step} a version at ${format(rotation.dueAt)}`;
  return rotation.isPaused ? `${late}, but ${pausedHint(rotation)}` : late;
}

function stalledStart(key: string, sources: ScheduleSources): string | undefined {
  const { clock } = sources.enforcement;
  const { everyMs, windows } = sources.policy.current.keyTerms(key)?.rotation ?? {};
  const inUse = sources.catalog.find(key, 0);
  if (everyMs === undefined || inUse === undefined) return undefined;
  const createdAt = Date.parse(inUse.createdAt);
  if (isFutureDated(createdAt, clock)) return `counts from ${inUse.createdAt}, in the future`;
  const rotation = sources.rotations.of(key);
  const isProceeding = rotation?.isPaused === false && rotation.problem === '';
  if (isProceeding && isInTheWay(rotation)) return undefined;
  const dueAt = createdAt + everyMs;
  const lateMs = clock.now() - dueAt;
  if (lateMs <= GRACE_MS) return undefined;
  // Windows repeat every week, so after that one has been missed.
  if (windows !== undefined && lateMs <= 7 * 86_400_000 + GRACE_MS) return undefined;
  const late = `was due at ${format(dueAt)}`;
  if (rotation === undefined) return `${late}${howToStart(key, sources)}`;
  return rotation.isPaused ? `${late}, but ${pausedHint(rotation)}` : late;
}

function howToStart(key: string, { rotations, enforcement: { clock } }: ScheduleSources): string {
  const advice = ` (${lastmile`keys rotate ${key} --reason '…'`} starts it)`;
  // Only a restore moves the schedule's date past the policy's.
  const { dueAt } = rotations.scheduleOf(key);
  return Date.parse(dueAt) > clock.now() ? `, but a restore postpones it until ${dueAt}${advice}` : advice;
}

const format = (time: number): string => new Date(time).toISOString();
