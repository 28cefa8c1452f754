/** For whom a rotation waits after the overlap: workloads that would notice the next version, and do not know it. */

import type { KeyTerms } from '../../../policy/decision.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import type { KeyConsumers } from '../consumers/key-consumers.ts';
import type { KeyCatalog } from '../key-catalog.ts';
import { dueAt } from './step.ts';

/** Where the policy says nothing else. */
export const LOOKBACK_MS = 7 * 86_400_000;
const NAMED = 3;

interface AwarenessOptions {
  readonly catalog: Pick<KeyCatalog, 'find'>;
  readonly consumers: Pick<KeyConsumers, 'unawareOf'>;
  readonly sharedUses?: Pick<SharedUses, 'unawareOf'> | undefined;
  readonly terms: (key: string) => KeyTerms | undefined;
  readonly clock: { readonly now: () => number };
}

/** The next version is not used yet, because of somebody who does not know it. */
export class Unaware extends Failure {
  /** It goes on when an operator says so. */
  readonly isStopped: boolean;

  constructor(message: string, isStopped: boolean) {
    super('CONFLICT', message);
    this.isStopped = isStopped;
  }
}

/** @throws Unaware; Failure when another broker does not say */
export async function waitForConsumers(row: RotationRow, options: AwarenessOptions): Promise<void> {
  const since = lookbackStart(row, options);
  if (since === undefined) return;
  const { sharedUses } = options;
  const elsewhere = sharedUses === undefined ? [] : await sharedUses.unawareOf(row.key, row.version, since);
  const awaited = awaitedConsumers(row, options, elsewhere);
  if (awaited !== '') throw new Unaware(awaited, hasStopped(row, options.clock.now()));
}

/** Workloads that fetched the key since then count. Undefined: this rotation waits for none. */
function lookbackStart(
  { key, waitMs }: RotationRow,
  { catalog, terms, clock }: AwarenessOptions,
): number | undefined {
  // Nobody has to get used to what takes the place of none.
  if (waitMs === undefined || catalog.find(key, 0) === undefined) return undefined;
  return clock.now() - (terms(key)?.rotation.lookbackMs ?? LOOKBACK_MS);
}

/**
 * Says which workloads hold up the activation, until when, and which command proceeds without them. Empty: none does.
 *
 * @param elsewhere the answers of the cluster's other brokers
 */
export function awaitedConsumers(
  row: RotationRow,
  options: AwarenessOptions,
  elsewhere: readonly ReturnType<KeyConsumers['unawareOf']>[] = [],
): string {
  const { consumers, terms, clock } = options;
  const { key, version, waitMs = 0 } = row;
  const since = lookbackStart(row, options);
  if (since === undefined) return '';
  const all = [consumers.unawareOf(key, version, since), ...elsewhere];
  const workloads = [...new Set(all.flatMap((one) => one.workloads))].sort();
  const hasOthers = all.some((one) => one.hasOthers);
  const isOver = hasStopped(row, clock.now());
  const goesOn = terms(key)?.rotation.afterLimit === 'activate';
  if ((workloads.length === 0 && !hasOthers) || (isOver && goesOn)) return '';
  const more = workloads.length - NAMED;
  const who = [
    ...workloads.slice(0, NAMED),
    ...(more > 0 ? [`${more} more`] : []),
    ...(hasOthers ? ['others than are remembered'] : []),
  ];
  const what = `${who.join(', ')} ${who.length === 1 && !hasOthers ? 'does' : 'do'} not know version ${version}`;
  if (isOver)
    return `${what}, and the time for it is over: ${lastmile`keys rotation resume ${key} --reason '…'`} goes on without them`;
  const until = new Date(dueAt(row) + waitMs).toISOString();
  return `${what}, and may until ${until}, when the rotation ${goesOn ? 'goes on' : 'stops'}; resuming does not end this wait, ${lastmile`keys activate ${key}@${version} --reason '…'`} activates it now`;
}

/** What an operator resumes after that time goes on without those who do not know the next version. */
export function pausedOrResumed(row: RotationRow, isPaused: boolean, now: number): RotationRow {
  const isWaitOver = !isPaused && hasStopped(row, now);
  return { ...row, isPaused, ...(isWaitOver ? { waitMs: undefined } : {}) };
}

/** Whether the time is over in which they were to learn of it. */
function hasStopped(row: RotationRow, now: number): boolean {
  return row.step === 'activate' && row.waitMs !== undefined && now >= dueAt(row) + row.waitMs;
}
