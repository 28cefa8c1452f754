/** How far a bulk plan is. Nothing of it is stored: the catalog and the rotations say it, so that no crash can make it wrong. */

import { lastmile } from '../../../common/command-hint.ts';
import type { PlanKey, PlanRow, PlanTerms } from '../../../state/tables/plan-rows.ts';
import type { FirmwareHistory } from '../../tokens/firmware-history.ts';
import type { Rotation } from '../step.ts';
import { endOf, type MakingTime } from './estimate.ts';
import { affectedToken } from './selectors.ts';
import { flawOf, type PlanSources } from './sources.ts';

interface KeyProgress extends PlanKey {
  /** `not-replaced`: its rotation was rolled back or cancelled, or what took its place is no better. */
  readonly state: 'queued' | 'under-way' | 'waits' | 'replaced' | 'not-replaced';
  readonly why: string;
  /** Until the next version is in use. */
  readonly rotation?: Rotation;
}

export interface Progress extends PlanTerms {
  readonly keys: readonly KeyProgress[];
  /** Keys that it has yet to replace. */
  readonly open: number;
  /** Milliseconds of the Unix epoch at which they are replaced if nobody is waited for. */
  readonly endsAt: number;
}

/** @param obstacles what keeps queued keys from their turn, by key */
export function progressOf(
  plan: PlanRow,
  obstacles: ReadonlyMap<string, string>,
  makingTime: MakingTime,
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
      // The successor of a compromised or lost version is made at once, on whatever tokens there are.
      const flaw = flawOf(inUse, plan.algorithm, isAffected, history);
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
    .map(({ key, overlapMs }) => ({ overlapMs, makingMs: makingTime(catalog.versions(key).at(-1)!) ?? 0 }));
  const made = open.flatMap(({ version, dueAt }) => (version === 0 ? [] : dueAt));
  return { ...plan, keys, open: open.length, endsAt: endOf(toMake, made, plan.atMost, clock.now()) };
}

/** It cannot be done by its deadline any more. */
export function isLate({ open, deadline, endsAt }: Progress): boolean {
  return open > 0 && deadline > 0 && endsAt > deadline;
}

/** For `lastmile status`. */
export function warningsOf(plan: Progress): readonly string[] {
  const { id, keys, open, deadline } = plan;
  const waiting = keys.filter(({ state }) => state === 'waits');
  const found = [
    ...(isLate(plan)
      ? [
          `misses its deadline, ${new Date(deadline).toISOString()}: ${open} of ${keys.length} keys are not replaced yet`,
        ]
      : []),
    ...(waiting.length > 0
      ? [`waits with ${waiting.length} of ${keys.length} keys: ${waiting[0]!.why}`]
      : []),
  ];
  return found.map((text) => `rotation plan ${id} ${text}; ${lastmile`rotate status ${id}`}`);
}
