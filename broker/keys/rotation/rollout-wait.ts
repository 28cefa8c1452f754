/**
 * Holds a rotation until its versions are in place. With `rotation.needs`, activation waits for a confirmation. In every
 * planned rotation, deactivation waits for the workloads that still sign with the old version.
 */

import type { RotationPolicy } from '../../../policy/decision.ts';
import { lastmile } from '../../base/command-hint.ts';
import { pruningTime } from '../../common/schedule-clock.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import { Blocked, type Blocker } from '../blockers/blocker.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { isPastWaitLimit, namesOf, pausedOrResumed } from './consumer-wait.ts';
import { WAIT_LIMIT_MS } from './plan-rotation.ts';
import { dueAt } from './rotation-state.ts';
import type { RotationStepOptions } from './rotation-steps.ts';

/** The shortest time without a signature after which a workload counts as having left a version. */
const MIN_QUIET_MS = 30_000;

type Options = Pick<RotationStepOptions, 'catalog' | 'terms' | 'clock' | 'missingIssuerCertificate'>;

/** A confirmation names the version, so that it lapses if the version is replaced. */
export function confirmed(row: RotationRow): RotationRow {
  return { ...row, confirmedVersion: row.version };
}

export function isConfirmed(row: RotationRow): boolean {
  return row.confirmedVersion === row.version;
}

/** Returns the key's settings if its next version awaits a confirmation. An urgent rotation awaits none. */
function unconfirmed(row: RotationRow, { catalog, terms }: Options): RotationPolicy | undefined {
  const rotation = terms(row.key)?.rotation;
  const isNext = row.step === 'activate' && catalog.find(row.key, row.version)?.state === 'pre-activation';
  return rotation?.needs === undefined || !isNext || row.waitMs === undefined || isConfirmed(row)
    ? undefined
    : rotation;
}

/** Resuming past the wait limit ends a wait for workloads, but never waives a confirmation. */
export function withPause(row: RotationRow, isPaused: boolean, options: RotationStepOptions): RotationRow {
  if (unconfirmed(row, options)) return { ...row, isPaused };
  const changed = pausedOrResumed(row, isPaused, options.clock.now());
  // The confirmation tells it from an urgent rotation, so that `withWaitLimit` restores the wait for signers.
  return changed.waitMs === row.waitMs ? changed : confirmed(changed);
}

/** An operator who ended one wait has not ended those of the next step, or of a replacement version. */
export function withWaitLimit(row: RotationRow, { terms }: Options): RotationRow {
  if (!isConfirmed(row)) return row;
  return { ...row, waitMs: row.waitMs ?? terms(row.key)?.rotation.waitLimitMs ?? WAIT_LIMIT_MS };
}

/** Says who must do what before the activation, if anything. */
export function awaitedConfirmation(row: RotationRow, options: Options): Blocker | undefined {
  const next = row.step === 'activate' ? options.catalog.find(row.key, row.version) : undefined;
  const uncertified = next?.state === 'pre-activation' && options.missingIssuerCertificate?.(next);
  if (uncertified) return uncertified;
  const { needs, confirmedBy = [] } = unconfirmed(row, options) ?? {};
  if (needs === undefined) return undefined;
  const { key, version } = row;
  const task =
    needs === 'certificate'
      ? `${lastmile`keys csr ${key} --like CERTIFICATE`} writes the request. Once it is installed`
      : `${lastmile`keys show ${key}`} prints its public key. Once every verifier has it`;
  const workloads =
    confirmedBy.length === 0 ? '' : `${namesOf(confirmedBy.map(({ text }) => text))} confirms, or `;
  const untilMs = dueAt(row);
  const isExpected = confirmedBy.length > 0 && options.clock.now() < untilMs;
  return {
    id: isExpected ? 'rotation-awaits-confirmation' : 'rotation-needs-confirmation',
    version,
    needs,
    untilMs,
    fact: `version ${version} ${needs === 'certificate' ? 'needs a certificate' : 'must be distributed'}`,
    advice: `: ${task}, ${workloads}an operator runs ${lastmile`keys confirm ${key}@${version} --reason '…'`}`,
  };
}

/**
 * A workload still signs with `old` if it pinned it within the `keep` period, counted back from now and capped by the
 * wait limit. @throws Blocked; Failure if a peer does not respond
 */
export async function waitForSigners(
  row: RotationRow,
  old: KeyVersion,
  options: RotationStepOptions,
): Promise<void> {
  const { consumers, sharedUses, freezes, terms, clock } = options;
  const { key, keepMs = 0, waitMs } = row;
  const { afterLimit } = terms(key)?.rotation ?? {};
  const isOver = isPastWaitLimit(row, clock.now());
  if (waitMs === undefined) return;
  if (afterLimit === 'activate' && isPastWaitLimit(row, pruningTime(clock))) return;
  const since = pruningTime(clock) - Math.max(MIN_QUIET_MS, Math.min(keepMs, waitMs));
  const elsewhere = await sharedUses.signersOf(key, old.version, since);
  const signers = [...new Set([...consumers.signersOf(key, old.version, since), ...elsewhere])]
    .filter((workload) => !freezes.isWorkloadFrozen(workload))
    .sort();
  if (signers.length === 0) return;
  const untilMs = dueAt(row) + waitMs;
  const limit = isOver ? 'the wait limit has passed' : `waiting until ${new Date(untilMs).toISOString()}`;
  const fact = `version ${old.version} still signs for ${namesOf(signers)}`;
  const advice = `: switch each to version ${row.version}; ${limit}; ${lastmile`keys deactivate ${key}@${old.version} --reason '…'`} ends its use now`;
  if (isOver) throw new Blocked({ id: 'rotation-stopped', fact, advice });
  throw new Blocked({ id: 'rotation-awaits-signers', fact, advice, version: old.version, untilMs });
}
