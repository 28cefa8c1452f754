/** Delays activation after the overlap until the workloads that depend on a key have fetched its next version. */

import type { KeyPolicy } from '../../../policy/decision.ts';
import { defaultMs } from '../../../policy/schema/defaults.ts';
import { lastmile } from '../../base/command-hint.ts';
import { pruningTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import { Blocked, type Blocker } from '../blockers/blocker.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import type { KeyConsumers } from '../consumers/key-consumers.ts';
import type { KeyCatalog } from '../key-catalog.ts';
import { dueAt } from './rotation-state.ts';

/** The default if the policy sets no lookback. */
export const LOOKBACK_MS = defaultMs('lookback');
const MAX_NAMED = 3;

interface AwarenessOptions {
  readonly catalog: Pick<KeyCatalog, 'find'>;
  readonly consumers: Pick<KeyConsumers, 'unawareOf'>;
  readonly sharedUses: Pick<SharedUses, 'unawareOf'>;
  readonly terms: (key: string) => KeyPolicy | undefined;
  readonly clock: ScheduleClock;
}

/** @throws Blocked; Failure if a peer does not respond */
export async function waitForConsumers(row: RotationRow, options: AwarenessOptions): Promise<void> {
  const since = lookbackStart(row, options);
  if (since === undefined) return;
  const { sharedUses } = options;
  const elsewhere = await sharedUses.unawareOf(row.key, row.version, since);
  const awaited = awaitedConsumers(row, options, elsewhere);
  if (awaited !== undefined) throw new Blocked(awaited);
}

/** Returns the time after which a fetch counts, or undefined if this rotation waits for no workloads. */
function lookbackStart(
  { key, waitMs }: RotationRow,
  { catalog, terms, clock }: AwarenessOptions,
): number | undefined {
  // With no active version, there is nothing for consumers to migrate from.
  if (waitMs === undefined || catalog.find(key, 0) === undefined) return undefined;
  // The confirmation says that every verifier has the version. Exporting a key for them does not make a workload one.
  if (terms(key)?.rotation.needs === 'distribution') return undefined;
  return pruningTime(clock) - (terms(key)?.rotation.lookbackMs ?? LOOKBACK_MS);
}

/** Describes the workloads that block activation, if any. `elsewhere` holds the peers' responses. */
export function awaitedConsumers(
  row: RotationRow,
  options: AwarenessOptions,
  elsewhere: readonly ReturnType<KeyConsumers['unawareOf']>[] = [],
): Blocker | undefined {
  const { consumers, terms, clock } = options;
  const { key, version, waitMs = 0 } = row;
  const since = lookbackStart(row, options);
  if (since === undefined) return undefined;
  const all = [consumers.unawareOf(key, version, since), ...elsewhere];
  const workloads = [...new Set(all.flatMap((one) => one.workloads))].sort();
  const hasOthers = all.some((one) => one.hasOthers);
  const isOver = isPastWaitLimit(row, clock.now());
  const goesOn = terms(key)?.rotation.afterLimit === 'activate';
  if ((workloads.length === 0 && !hasOthers) || (goesOn && isPastWaitLimit(row, pruningTime(clock)))) {
    return undefined;
  }
  const who = [namesOf(workloads), hasOthers ? 'untracked workloads' : ''].filter(Boolean).join(', ');
  const what = `${who} ${workloads.length === 1 && !hasOthers ? 'has' : 'have'} not fetched version ${version}`;
  if (isOver) {
    return {
      id: 'rotation-stopped',
      fact: `${what}, and the wait limit has passed`,
      advice: `: ${lastmile`keys rotation resume ${key} --reason '…'`} continues without them`,
    };
  }
  const untilMs = dueAt(row) + waitMs;
  return {
    id: 'rotation-awaits-clients',
    version,
    untilMs,
    ...(goesOn && { goesOn }),
    fact: what,
    advice: `; waiting until ${new Date(untilMs).toISOString()}, when the rotation ${goesOn ? 'continues' : 'stops'}; resuming does not end this wait, but ${lastmile`keys activate ${key}@${version} --reason '…'`} activates it now`,
  };
}

export function namesOf(workloads: readonly string[]): string {
  const more = workloads.length - MAX_NAMED;
  return [...workloads.slice(0, MAX_NAMED), ...(more > 0 ? [`${more} more`] : [])].join(', ');
}

/** Sets the pause flag. Resuming after the wait limit also stops waiting for workloads. */
export function pausedOrResumed(row: RotationRow, isPaused: boolean, now: number): RotationRow {
  const isWaitOver = !isPaused && isPastWaitLimit(row, now);
  return { ...row, isPaused, ...(isWaitOver ? { waitMs: undefined } : {}) };
}

export function isPastWaitLimit(row: RotationRow, now: number): boolean {
  return (
    (row.step === 'activate' || row.step === 'deactivate') &&
    row.waitMs !== undefined &&
    now >= dueAt(row) + row.waitMs
  );
}
