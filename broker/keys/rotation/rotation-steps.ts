/** Implements the key rotation steps: prepare, activate and deactivate. `Rotations` schedules and stores them. */

import type { KeyPolicy } from '../../../policy/decision.ts';
import { WALLET_ALGORITHM } from '../../../policy/rule/wallet-keys.ts';
import { auditedBrokerChange } from '../../audit/entry/audited-change.ts';
import type { AuditLog, EntryValue } from '../../audit/entry/entry.ts';
import type { VersionUse, VersionUses } from '../../audit/entry/version-use.ts';
import { lastmile } from '../../base/command-hint.ts';
import { isFutureDated, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { KeySetAgeStore } from '../../state/tables/key-set-age-rows.ts';
import { changesOf, type RotationRow } from '../../state/tables/rotation-rows.ts';
import { Blocked, type Blocker, clockBlocker, frozenBlocker, problemText } from '../blockers/blocker.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import type { KeyConsumers } from '../consumers/key-consumers.ts';
import type { KeyAdministration } from '../key-administration.ts';
import { type KeyCatalog, type KeyVersion, settingsOf } from '../key-catalog.ts';
import { isInService, unsuspendedState } from '../key-state.ts';
import { type KeyLifecycle, TRANSITIONS, type Transition } from '../lifecycle/key-lifecycle.ts';
import { hasSameChecks, newestOwn, unmetChange } from '../new-key-request.ts';
import { requireCreatingRole } from '../new-object.ts';
import { isImported } from '../provenance.ts';
import type { UnknownVersions } from '../unknown/unknown-versions.ts';
import { newAlgorithms, requireAccepted } from './algorithm-switch.ts';
import { waitForConsumers } from './consumer-wait.ts';
import { AUTOMATIC, type RotationRequest } from './plan-rotation.ts';
import { awaitedConfirmation, waitForSigners, withWaitLimit } from './rollout-wait.ts';
import { dueAt, replacedBy, type Step, unsuitableBlocker } from './rotation-state.ts';
import { outputOfVersion, type VersionOutput } from './version-output.ts';

export interface RotationStepOptions {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions' | 'names' | 'follow' | 'logKey'>;
  readonly terms: (key: string) => KeyPolicy | undefined;
  readonly consumers: Pick<KeyConsumers, 'unawareOf' | 'verifiersOf' | 'signersOf' | 'follow'>;
  readonly administration: Pick<KeyAdministration, 'checkNext' | 'prepareNext'>;
  readonly unknownVersions?: Pick<UnknownVersions, 'holdsSchedule'> | undefined;
  readonly lifecycle: Pick<KeyLifecycle, 'check' | 'change'>;
  readonly freezes: Pick<Freezes, 'isFrozen' | 'isWorkloadFrozen'>;
  /** True if activating this key's versions needs approval but importing them does not. */
  readonly isImportUnchecked: (key: string) => boolean;
  /** Says what to do if `next` belongs to an issuer and has no certificate in the policy. */
  readonly missingIssuerCertificate?: (next: KeyVersion) => Blocker | undefined;
  readonly keySetAges: KeySetAgeStore;
  readonly cluster: Pick<Cluster, 'hold'> | undefined;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly reader: VersionUses;
  readonly sharedUses: Pick<SharedUses, 'unawareOf' | 'signersOf' | 'usesAtPeers' | 'awaitedLog'>;
  /** When a backup was last restored as a new log, in Unix milliseconds. */
  readonly restoredAt?: number | undefined;
  /** The broker's clock, which ignores changes to the system time. */
  readonly clock: ScheduleClock;
}

/** An expected wait, as opposed to a failure. */
export interface Wait {
  readonly awaited: string;
  /** Unix milliseconds. Absent if unknown. */
  readonly until?: number;
  /** Set if the clock prolongs the wait. */
  readonly blocker?: Blocker;
}

type TimedWait = Wait & { readonly until: number };

/** The longest `publish.maxAge` that a policy may set. */
const MAX_CACHE_MS = 86_400_000;

type Outcome = RotationRow | Wait | 'over';

/** Replaces `planRotation` and `ROTATION_STEPS` for the log key. */
export interface LogKeySteps
  extends Record<keyof typeof ROTATION_STEPS, (row: RotationRow) => Promise<Outcome>> {
  readonly key: string;
  /** @throws Failure if the key cannot be rotated as requested */
  plan(request: RotationRequest): RotationRow;
  /** Retires the next version. Throws Failure CONFLICT if rollback is no longer possible. */
  rollBack(row: Pick<RotationRow, 'key' | 'version' | 'by' | 'reason'>): Promise<void>;
}

/** Each step is idempotent and throws if it is blocked. */
export const ROTATION_STEPS: Record<
  Exclude<Step, 'queued'>,
  (row: RotationRow, options: RotationStepOptions) => Promise<Outcome>
> = {
  async prepare(row, options) {
    const { catalog, clock, terms, keySetAges } = options;
    // Waiting here would refuse a manual rotation. The schedule starts another once the hold ends.
    if (await isHeld(row, options)) return 'over';
    const next = await prepareNext(row, options);
    const since = clock.now();
    // With no active version, there is nothing for verifiers to migrate from.
    const published = catalog.find(row.key, 0) === undefined ? undefined : terms(row.key)?.publication;
    const cachedUntil =
      published === undefined ? 0 : await keySetAges.handOut(published.as, published.maxAgeMs, since);
    // Only a wrong date records an expiry beyond the longest cache lifetime.
    const isMisdated = isFutureDated(cachedUntil - MAX_CACHE_MS, clock);
    const cachedMs = isMisdated ? (published?.maxAgeMs ?? 0) : Math.ceil(cachedUntil - since);
    const { changes: _applied, ...rest } = row;
    return {
      ...rest,
      version: next.version,
      algorithm: templateSelector(next, catalog) ?? row.algorithm,
      step: 'activate',
      since,
      overlapMs: Math.max(row.overlapMs, cachedMs),
    };
  },

  async activate(row, options) {
    const { catalog, clock, terms } = options;
    const next = catalog.find(row.key, row.version);
    if (next !== undefined && next.state !== 'active') {
      requireUsable(next);
      // Approving a rotation, or a policy that rotates, does not approve an imported key.
      if (isImported(next) && options.isImportUnchecked(row.key)) {
        throw new Blocked({
          id: 'rotation-needs-approval',
          version: row.version,
          fact: 'its next version was imported and needs its own approval',
          advice: `: ${lastmile`keys activate ${row.key}@${row.version} --reason '…'`}`,
        });
      }
      const missing = awaitedConfirmation(row, options);
      if (missing !== undefined) throw new Blocked(missing);
      await waitForConsumers(row, options);
      requireAccepted(next, catalog, terms(row.key), row.overruleWorkloads ? undefined : options.consumers);
      const windows = row.by === AUTOMATIC ? terms(row.key)?.rotation.windows : undefined;
      if (windows?.isOpen(clock.now(), clock.uncertaintyMs()) === false)
        return { awaited: `the window ${windows.text}` };
      await applyTransition('activate', next, row, options);
    }
    return afterActivation(row, options);
  },

  async deactivate(row, options) {
    const { catalog, clock } = options;
    const uses = await usesOfReplaced(row, options);
    let first: TimedWait | undefined;
    for (const earlier of replacedBy(row.version, catalog.versions(row.key))) {
      const made = outputOfVersion(earlier, uses);
      if (isLeftToOperator(row, earlier, made)) continue;
      // A CA version ignores `keep`: after deactivation, renewalInfo tells all certificate holders to renew at once.
      const signsCrls = uses.some((use) => use.version === earlier.version && use.operation === 'sign-crl');
      const isDue = (row.keepMs !== undefined && !signsCrls) || made.expiresAt <= clock.earliestNow();
      // A workload that goes on signing postpones the last expiry for ever, so it is named before that.
      if (isDue || made.pinnedAt > dueAt(row)) {
        // Without an active successor, nobody must be told to leave this version.
        requireUsable(catalog.find(row.key, row.version));
        options.lifecycle.check('deactivate', row.key, earlier.version, row.version);
        await waitForSigners(row, earlier, options);
      }
      if (isDue) {
        // Require the new version to stay active. It could be revoked concurrently, leaving none.
        await applyTransition('deactivate', earlier, row, options, row.version);
      } else if (first === undefined || made.expiresAt < first.until) {
        first = awaitedExpiry(earlier, made.expiresAt, clock);
      }
    }
    return first ?? 'over';
  },
};

/** True if only an operator may deactivate the version, because its output has an unknown lifetime. */
function isLeftToOperator({ keepMs }: RotationRow, earlier: KeyVersion, made: VersionOutput): boolean {
  if (made.isAllExpiring) return false;
  // `keep` does not apply to a wallet: its address may hold or receive funds, which a deactivated version cannot move.
  return keepMs === undefined || earlier.algorithms.includes(WALLET_ALGORITHM);
}

/**
 * A rotation can outlive its next version: after a restore, or if the replacement of a compromised version needed an
 * approval or could not be stored. @throws Failure CONFLICT if the version is permanently out of use
 */
function requireUsable(next: KeyVersion | undefined): void {
  if (next === undefined) return;
  if (isInService(unsuspendedState(next))) return;
  const end = lastmile`keys rotation roll-back ${next.name} --reason '…'`;
  const start = lastmile`keys rotate ${next.name} --reason '…'`;
  throw new Blocked({
    id: 'rotation-version-lost',
    fact: `${next.id} is ${next.state}`,
    advice: `: end the rotation with ${end}, and start another with ${start}`,
  });
}

/** @throws Failure CONFLICT if the step depends on when output expires, and a former member's log is awaited */
async function usesOfReplaced(
  row: RotationRow,
  { catalog, reader, sharedUses }: RotationStepOptions,
): Promise<readonly VersionUse[]> {
  const replaced = replacedBy(row.version, catalog.versions(row.key));
  const elsewhere = await sharedUses.usesAtPeers(replaced, 'listed');
  const uses = [...(await reader.versionUses(row.key)), ...elsewhere];
  for (const earlier of replaced) {
    const signsCrls = uses.some((use) => use.version === earlier.version && use.operation === 'sign-crl');
    const waitsForExpiry =
      row.keepMs === undefined ? outputOfVersion(earlier, uses).isAllExpiring : signsCrls;
    const awaited = waitsForExpiry ? await sharedUses.awaitedLog(earlier) : undefined;
    if (awaited !== undefined) throw new Blocked(awaited);
  }
  return uses;
}

function awaitedExpiry({ version }: KeyVersion, expiresAt: number, clock: ScheduleClock): TimedWait {
  const awaited = `the last JWT or certificate of version ${version} to expire`;
  const blocker = clockBlocker(expiresAt, expiresAt - clock.earliestNow(), clock);
  if (blocker === undefined) return { awaited, until: expiresAt };
  return { awaited: `${awaited} (${problemText(blocker)})`, until: expiresAt, blocker };
}

/** A scheduled rotation may have begun before the disk's snapshot was taken, or while a token was unreachable. */
async function isHeld(row: RotationRow, { catalog, unknownVersions }: RotationStepOptions): Promise<boolean> {
  if (row.by !== AUTOMATIC) return false;
  // The replacement of a compromised or lost version is never held.
  if (row.waitMs === undefined || catalog.find(row.key, 0) === undefined) return false;
  return (await unknownVersions?.holdsSchedule(row.key)) === true;
}

function afterActivation(row: RotationRow, options: RotationStepOptions): RotationRow | 'over' {
  const { catalog, clock } = options;
  if (replacedBy(row.version, catalog.versions(row.key)).length === 0) return 'over';
  return { ...withWaitLimit(row, options), step: 'deactivate', since: clock.now() };
}

/**
 * Returns where a rotation stands after operators changed its versions by hand, or undefined if its step still applies.
 * A next version that was compromised or discarded is left to `Rotations.replaceLost`.
 */
export function followStates(
  row: RotationRow,
  options: RotationStepOptions,
): RotationRow | 'over' | undefined {
  const versions = options.catalog.versions(row.key);
  const next = versions.find(({ version }) => version === row.version);
  if (next === undefined) return undefined;
  const state = unsuspendedState(next);
  if (row.step === 'activate') return state === 'active' ? afterActivation(row, options) : undefined;
  if (row.step !== 'deactivate') return undefined;
  const isLeft = versions.some((one) => one.version < row.version && unsuspendedState(one) === 'active');
  return state === 'deactivated' || (next.state === 'active' && !isLeft) ? 'over' : undefined;
}

/** Returns an algorithm that makes `next` the `templateVersion` if it must be recreated. Undefined if none is needed. */
function templateSelector(next: KeyVersion, catalog: RotationStepOptions['catalog']): string | undefined {
  const [added] = newAlgorithms(next, catalog);
  if (added !== undefined) return added;
  return hasSameChecks(next, catalog.find(next.name, 0) ?? next) ? undefined : next.algorithms[0];
}

/** Creates the next version, or reuses one that an operator or an earlier attempt prepared. */
async function prepareNext(row: RotationRow, options: RotationStepOptions): Promise<KeyVersion> {
  const { catalog, administration } = options;
  const { key } = row;
  const changes = changesOf(row);
  const spread = options.terms(key)?.rotation.spread;
  try {
    const { holders } = administration.checkNext(key, changes, { spread });
    requireCreatingRole(holders);
    // The frozen token may be the one that the key was stolen from.
    const frozen = holders.find(({ name }) => options.freezes.isFrozen('token', name));
    if (frozen !== undefined) {
      const advice = `: ${lastmile`keys prepare KEY --token OTHER --reason '…'`} creates the next version without it`;
      throw new Blocked({ ...frozenBlocker('token', frozen.name), advice });
    }
    // Check before the audit entry, because the step is retried until the absent member returns.
    const hold = options.cluster?.hold;
    if (hold !== undefined) throw hold;
    return await auditedKeyChange('Admin.PrepareKeyVersion', row, {}, options, () =>
      // Name the tokens that were checked: a frozen token may start serving meanwhile.
      administration.prepareNext(
        key,
        holders.map(({ name }) => name),
        changes,
      ),
    );
  } catch (error) {
    const newest = newestOwn(catalog.versions(key));
    if (newest?.state !== 'pre-activation') throw error;
    // Its tokens may differ: `keys prepare --token` is the way around one that blocks the rotation.
    const flaw = row.changes && unmetChange(newest, row.changes);
    if (flaw !== undefined) throw new Blocked(unsuitableBlocker(newest, flaw));
    return newest;
  }
}

/** Audits the transition. `remaining` is a version that must stay active, or 0. */
export async function applyTransition(
  transition: Extract<Transition, 'activate' | 'deactivate' | 'roll-back'>,
  { name, version }: KeyVersion,
  row: RotationRow,
  options: RotationStepOptions,
  remaining = 0,
): Promise<void> {
  const method = transition === 'activate' ? 'Activate' : 'Deactivate';
  const rolledBack = transition === 'roll-back';
  const { to: state } = TRANSITIONS[transition];
  const { lifecycle } = options;
  // Check before auditing, or a blocked step would write an entry on every retry.
  lifecycle.check(transition, name, version, remaining);
  await auditedKeyChange(
    `Admin.${method}KeyVersion`,
    row,
    { version, state, ...(rolledBack && { rolledBack }) },
    options,
    () =>
      // A rollback must work on a paused rotation too.
      lifecycle.change(transition, name, version, remaining, rolledBack ? undefined : row),
  );
}

/** Audits a change like an operator's call, with the broker acting on behalf of the rotation's requester. */
export function auditedKeyChange(
  operation: string,
  row: Pick<RotationRow, 'key' | 'by' | 'reason'>,
  more: { readonly [name: string]: EntryValue },
  { audit }: Pick<RotationStepOptions, 'audit'>,
  change: () => Promise<KeyVersion>,
): Promise<KeyVersion> {
  return auditedBrokerChange(audit, operation, row, more, async (note) => {
    const changed = await change();
    note({ settings: settingsOf(changed) });
    return changed;
  });
}
