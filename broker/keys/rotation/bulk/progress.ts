/** Derives a bulk rotation's progress from the catalog and the rotations, so a crash cannot make it wrong. */

import { commandName, lastmileLine } from '../../../base/command-hint.ts';
import { type Alarm, alarm } from '../../../common/alarms/alarm.ts';
import type { PlanKey, PlanRow, PlanTerms } from '../../../state/tables/plan-rows.ts';
import { changesOf } from '../../../state/tables/rotation-rows.ts';
import { type Blocker, problemText } from '../../blockers/blocker.ts';
import { blockerAlarms } from '../../blockers/blocker-alarms.ts';
import { tokensOfVersion } from '../../replicas.ts';
import type { FirmwareHistory } from '../../tokens/firmware-history.ts';
import type { Rotation } from '../rotation-state.ts';
import { blockedRotation } from '../rotation-state.ts';
import { estimateCompletion, type KeyGenerationTime } from './estimate.ts';
import { affectedToken } from './selectors.ts';
import { type PlanSources, unsuitableReason } from './sources.ts';

interface KeyProgress extends PlanKey {
  /** `not-replaced` means that the rotation was rolled back or cancelled, or that the new version is unsuitable too. */
  readonly state: 'queued' | 'under-way' | 'waits' | 'replaced' | 'not-replaced';
  readonly why: string;
  /** Set while it waits. */
  readonly blocker?: Blocker | undefined;
  /** Set until the next version is active. */
  readonly rotation?: Rotation;
}

export interface Progress extends PlanTerms {
  readonly keys: readonly KeyProgress[];
  /** The number of keys still to rotate. */
  readonly open: number;
  /** Estimated completion in Unix milliseconds, assuming no wait for workloads or operators. */
  readonly endsAt: number;
}

/** @param obstacles why each queued key cannot start, by key name */
export function progressOf(
  plan: PlanRow,
  obstacles: ReadonlyMap<string, Blocker>,
  generationTime: KeyGenerationTime,
  history: FirmwareHistory | undefined,
  { catalog, keys: tokens, rotations, clock }: PlanSources,
): Progress {
  const isAffected = affectedToken(plan.selectors);
  const changes = changesOf(plan);
  const keys = plan.keys.map((one): KeyProgress => {
    const rotation = rotations().of(one.key);
    if (rotation?.plan !== plan.id || rotation.step === 'deactivate') {
      const inUse = catalog.find(one.key, 0);
      if (inUse === undefined || inUse.version <= one.version)
        return {
          ...one,
          state: 'not-replaced',
          why: inUse === undefined ? 'no version is in use' : 'rolled back or cancelled',
        };
      // A compromised or lost version is replaced at once on any available token, so its successor may be affected too.
      const holders = changes.tokens && tokensOfVersion(inUse, tokens).map(({ name }) => name);
      const flaw = unsuitableReason(inUse, changes, isAffected, history, holders);
      if (flaw === undefined) return { ...one, state: 'replaced', why: '' };
      return {
        ...one,
        state: 'not-replaced',
        why: `the version in use now is ${flaw}: start the plan once more, with ${commandName('rotate start --again')}`,
      };
    }
    return { ...one, rotation, ...stateOf(rotation, obstacles.get(one.key)) };
  });
  const open = keys.flatMap(({ rotation }) => rotation ?? []);
  const toMake = open
    .filter(({ version }) => version === 0)
    .map(({ key, overlapMs }) => ({
      overlapMs,
      makingMs: generationTime(catalog.versions(key).at(-1)!) ?? 0,
    }));
  const made = open.flatMap(({ version, dueAt }) => (version === 0 ? [] : dueAt));
  return {
    ...plan,
    keys,
    open: open.length,
    endsAt: estimateCompletion(toMake, made, plan.atMost, clock.now()),
  };
}

function stateOf(
  { isPaused, step, problem, blocker }: Rotation,
  obstacle: Blocker | undefined,
): Pick<KeyProgress, 'state' | 'why' | 'blocker'> {
  if (isPaused) return { state: 'waits', why: 'an operator: it is paused', blocker };
  if (problem !== '') return { state: 'waits', why: problem, blocker };
  if (step !== 'queued') return { state: 'under-way', why: '' };
  if (obstacle === undefined) return { state: 'queued', why: '' };
  return { state: 'waits', why: problemText(obstacle), blocker: obstacle };
}

export function isLate({ open, deadline, endsAt }: Progress): boolean {
  return open > 0 && deadline > 0 && endsAt > deadline;
}

export function planAlarms(plan: Progress, now: number): Alarm[] {
  return [...(isLate(plan) ? [lateAlarm(plan)] : []), ...waitingAlarms(plan, now)];
}

function lateAlarm({ id, keys, open, deadline }: Progress): Alarm {
  const summary = `rotation plan ${id} misses its deadline, ${new Date(deadline).toISOString()}: ${open} of ${keys.length} keys are not replaced yet`;
  return alarm('rotation-plan-late', {
    about: [id],
    summary,
    remedy: [
      { command: lastmileLine`rotate status ${id}`, note: 'see what each key waits for' },
      { page: 'docs/runbooks/alerts.md#a-plan-is-late', note: 'finish the remaining rotations' },
      { command: lastmileLine`rotate cancel ${id} --reason '…'`, when: 'the rotation is no longer wanted' },
    ],
  });
}

function waitingAlarms({ id, keys }: Progress, now: number): Alarm[] {
  const waiting = keys.filter(({ state }) => state === 'waits');
  const tasks = waiting.flatMap(({ key, blocker }) => (blocker ? blockedRotation(key, blocker) : []));
  return blockerAlarms(tasks, now, {
    summary: (group) =>
      `rotation plan ${id} waits with ${group.length} of ${keys.length} keys: ${group[0].blocker.fact}`,
    details: { command: lastmileLine`rotate status ${id}`, note: "follow the plan's progress" },
  });
}
