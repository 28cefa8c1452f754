/** Derives a bulk rotation's progress from the catalog and the rotations, so a crash cannot make it wrong. */

import { lastmile } from '../../../common/command-hint.ts';
import type { PlanKey, PlanRow, PlanTerms } from '../../../state/tables/plan-rows.ts';
import type { FirmwareHistory } from '../../tokens/firmware-history.ts';
import type { Rotation } from '../rotation-state.ts';
import { pausedHint } from '../rotation-state.ts';
import { estimateCompletion, type KeyGenerationTime } from './estimate.ts';
import { affectedToken } from './selectors.ts';
import { type PlanSources, unsuitableReason } from './sources.ts';

interface KeyProgress extends PlanKey {
  /** `not-replaced` means that the rotation was rolled back or cancelled, or that the new version is unsuitable too. */
  readonly state: 'queued' | 'under-way' | 'waits' | 'replaced' | 'not-replaced';
  readonly why: string;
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
  obstacles: ReadonlyMap<string, string>,
  generationTime: KeyGenerationTime,
  history: FirmwareHistory | undefined,
  { catalog, rotations, clock }: PlanSources,
): Progress {
  const isAffected = affectedToken(plan.selectors);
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
      const flaw = unsuitableReason(inUse, plan.algorithm, isAffected, history);
      if (flaw === undefined) return { ...one, state: 'replaced', why: '' };
      return {
        ...one,
        state: 'not-replaced',
        why: `the version in use now is ${flaw}: start the plan once more, with --again`,
      };
    }
    const isQueued = rotation.step === 'queued';
    const why = rotation.isPaused
      ? 'an operator: it is paused'
      : isQueued
        ? (obstacles.get(one.key) ?? '')
        : rotation.problem;
    return { ...one, rotation, why, state: why !== '' ? 'waits' : isQueued ? 'queued' : 'under-way' };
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

export function isLate({ open, deadline, endsAt }: Progress): boolean {
  return open > 0 && deadline > 0 && endsAt > deadline;
}

export function warningsOf(plan: Progress): readonly string[] {
  const { id, keys, open, deadline } = plan;
  const waiting = keys.filter(({ state }) => state === 'waits');
  const found: string[] = [];
  if (isLate(plan)) {
    found.push(
      `misses its deadline, ${new Date(deadline).toISOString()}: ${open} of ${keys.length} keys are not replaced yet`,
    );
  }
  const [first] = waiting;
  if (first !== undefined) {
    const why = first.rotation?.isPaused ? pausedHint(first.rotation) : first.why;
    found.push(`waits with ${waiting.length} of ${keys.length} keys: ${why}`);
  }
  return found.map((text) => `rotation plan ${id} ${text}; ${lastmile`rotate status ${id}`}`);
}
