/** Finds the scheduled rotations and destructions that are overdue, held or dated in the future. */

import type { PolicySet } from '../../../policy/decision.ts';
import { rotationTerms } from '../../../policy/rule/wallet-keys.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { isFutureDated } from '../../common/schedule-clock.ts';
import { type Blocker, UNCERTAIN_CLOCK } from '../../keys/blockers/blocker.ts';
import { blockerAlarms } from '../../keys/blockers/blocker-alarms.ts';
import type { BlockedTask } from '../../keys/blockers/blocker-remedies.ts';
import type { Destruction, Destructions } from '../../keys/destruction/destructions.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { isInTheWay } from '../../keys/rotation/automatic-rotation.ts';
import type { Rotations } from '../../keys/rotation/key-rotation.ts';
import { AUTOMATIC } from '../../keys/rotation/plan-rotation.ts';
import { blockedRotation } from '../../keys/rotation/rotation-state.ts';
import type { UnknownVersions } from '../../keys/unknown/unknown-versions.ts';
import { blockedDestruction } from './destructions.ts';

/** Allows for polling, and for a change of leader. */
const GRACE_MS = 300_000;
const MAX_LISTED = 5;

interface ScheduleSources {
  readonly catalog: Pick<KeyCatalog, 'names' | 'find' | 'versions'>;
  readonly unknownVersions: Pick<UnknownVersions, 'known'>;
  readonly rotations: Pick<Rotations, 'of' | 'scheduleOf'>;
  readonly destructions: Pick<Destructions, 'list'>;
  readonly policy: { readonly current: Pick<PolicySet, 'keyTerms' | 'takesRawSigning'> };
  readonly enforcement: { readonly clock: { now(): number; uncertaintyMs(): number } };
}

interface StalledTask extends BlockedTask {
  readonly description: string;
}

const UNEXPLAINED: Blocker = { id: 'schedule-stalled', fact: '' };
const FUTURE_DATED: Blocker = { id: 'schedule-future-dated', fact: '' };

/** It compares dates, so it also finds work that no broker attempts. An alarm has the ID of the cause, if one is known. */
export function stalledScheduleAlarms(sources: ScheduleSources): Alarm[] {
  const now = sources.enforcement.clock.now();
  const stalled = [
    ...sources.destructions.list().map((destruction) => stalledDestruction(destruction, now)),
    ...[...sources.catalog.names()].map((key) => stalledStep(key, sources) ?? stalledStart(key, sources)),
  ].filter((task) => task !== undefined);
  return blockerAlarms(stalled, now, {
    summary: (tasks) => sentenceOf(tasks.map(withCause)),
  });
}

/** Returns both lists, but folds an alarm of `stalled` into `blocked` if that has its cause and all its tasks. */
export function withoutRepeats(stalled: readonly Alarm[], blocked: readonly Alarm[]): Alarm[] {
  const named = new Set(blocked.flatMap(({ id, about }) => about.map((name) => `${id} ${name}`)));
  const repeats = stalled.filter(({ id, about }) => about.every((name) => named.has(`${id} ${name}`)));
  const joined = blocked.map((one) => {
    const repeat = repeats.find(({ id, about: [first = ''] }) => id === one.id && one.about.includes(first));
    if (repeat === undefined) return one;
    return { ...one, summary: `${one.summary}; ${repeat.summary}` };
  });
  return [...stalled.filter((one) => !repeats.includes(one)), ...joined];
}

function withCause({ description, blocker: { fact } }: StalledTask): string {
  return fact === '' ? description : `${description} (${fact})`;
}

function sentenceOf(stalled: readonly string[]): string {
  const more = stalled.length > MAX_LISTED ? `; and ${stalled.length - MAX_LISTED} more` : '';
  return `the schedule is stalled: ${stalled.slice(0, MAX_LISTED).join('; ')}${more}`;
}

function stalledDestruction(destruction: Destruction, now: number): StalledTask | undefined {
  const { key, version, dueAt, blocker = UNEXPLAINED } = destruction;
  const what = `the destruction of ${key}@${version}`;
  if (destruction.isFutureDated) {
    const description = `${what} is dated ${format(dueAt)}, beyond its waiting period`;
    return { ...blockedDestruction(destruction, FUTURE_DATED), description };
  }
  if (now <= dueAt + GRACE_MS) return undefined;
  return { ...blockedDestruction(destruction, blocker), description: `${what} was due at ${format(dueAt)}` };
}

function stalledStep(
  key: string,
  { rotations, enforcement: { clock } }: ScheduleSources,
): StalledTask | undefined {
  const rotation = rotations.of(key);
  if (rotation === undefined) return undefined;
  if (isFutureDated(rotation.since, clock)) {
    return stalledRotation(key, `has a step dated ${format(rotation.since)}, in the future`, FUTURE_DATED);
  }
  if (rotation.by !== AUTOMATIC) return undefined;
  if (clock.now() <= rotation.dueAt + GRACE_MS) return undefined;
  const awaitsWindow = rotation.step === 'activate' && rotation.awaited !== '' && rotation.problem === '';
  if (awaitsWindow) return undefined;
  const late = `was due to ${rotation.step} a version at ${format(rotation.dueAt)}`;
  return stalledRotation(key, late, rotation.blocker ?? UNEXPLAINED);
}

function stalledStart(key: string, sources: ScheduleSources): StalledTask | undefined {
  const { clock } = sources.enforcement;
  const inUse = sources.catalog.find(key, 0);
  const { everyMs, windows } = rotationTerms(sources.policy.current, key, inUse)?.rotation ?? {};
  if (everyMs === undefined || inUse === undefined) return undefined;
  const rotation = sources.rotations.of(key);
  const isProceeding = rotation?.isPaused === false && rotation.problem === '';
  if (isProceeding && isInTheWay(rotation)) return undefined;
  const createdAt = Date.parse(inUse.createdAt);
  if (isFutureDated(createdAt, clock)) {
    const steps = [{ command: lastmileLine`keys rotate ${key} --reason '…'`, when: 'the date is right' }];
    return { ...stalledRotation(key, `counts from ${inUse.createdAt}, in the future`, FUTURE_DATED), steps };
  }
  const dueAt = createdAt + everyMs;
  const lateMs = clock.now() - dueAt;
  if (lateMs <= GRACE_MS) return undefined;
  // Windows repeat every week, so after that one has been missed.
  if (windows !== undefined && lateMs <= 7 * 86_400_000 + GRACE_MS) return undefined;
  const blocker = rotation?.blocker ?? startBlocker(key, sources);
  return stalledRotation(key, `was due at ${format(dueAt)}`, blocker);
}

function stalledRotation(key: string, what: string, blocker: Blocker): StalledTask {
  return { ...blockedRotation(key, blocker), description: `the rotation of ${key} ${what}` };
}

function startBlocker(key: string, sources: ScheduleSources): Blocker {
  const { rotations, catalog, unknownVersions } = sources;
  const { clock } = sources.enforcement;
  // Only a restore moves the schedule's date past the policy's.
  const { dueAt } = rotations.scheduleOf(key);
  const untilMs = Date.parse(dueAt);
  if (untilMs > clock.now()) {
    return { id: 'rotation-postponed-by-restore', fact: `a restore postpones it until ${dueAt}`, untilMs };
  }
  if (!Number.isFinite(clock.uncertaintyMs())) return UNCERTAIN_CLOCK;
  const newest = catalog.versions(key).at(-1)?.version ?? 0;
  if (catalog.find(key, 0)?.hold !== undefined) {
    return { id: 'rotation-held-by-unknown-version', fact: 'a restore holds the key' };
  }
  if (unknownVersions.known(key).some(({ version }) => version > newest)) {
    return { id: 'rotation-held-by-unknown-version', fact: 'a token has an unknown newer version' };
  }
  return { id: 'rotation-overdue', fact: '' };
}

const format = (time: number): string => new Date(time).toISOString();
