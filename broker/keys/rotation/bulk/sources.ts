/** Defines the inputs of bulk rotation plans and checks what blocks a key. Plans act only through `Rotations`. */

import type { KeyPolicy } from '../../../../policy/decision.ts';
import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Freezes } from '../../../state/freezes.ts';
import { changesOf, type KeyChanges, type RotationRow } from '../../../state/tables/rotation-rows.ts';
import { type Blocker, blockerOf, frozenBlocker } from '../../blockers/blocker.ts';
import type { KeyConsumers } from '../../consumers/key-consumers.ts';
import type { KeyAdministration } from '../../key-administration.ts';
import type { KeyCatalog, KeyVersion } from '../../key-catalog.ts';
import { newestOwn, unmetChange } from '../../new-key-request.ts';
import type { TokenKeys } from '../../token-keys.ts';
import type { FirmwareHistory } from '../../tokens/firmware-history.ts';
import type { Rotations } from '../key-rotation.ts';
import { unsuitableBlocker } from '../rotation-state.ts';
import type { affectedToken } from './selectors.ts';

export interface PlanSources {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions' | 'names' | 'logKey'>;
  readonly keys: Pick<TokenKeys, 'tokens' | 'tokenOf' | 'bindings' | 'report' | 'isUntested'>;
  readonly administration: Pick<KeyAdministration, 'checkNext'>;
  readonly rotations: () => Pick<Rotations, 'of' | 'list' | 'release' | 'withStepsSuspended'>;
  readonly consumers: Pick<KeyConsumers, 'unawareOf'>;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly terms: (key: string) => KeyPolicy | undefined;
  /** True if a certificate profile issues with this version. */
  readonly isIssuer: (version: KeyVersion) => boolean;
  readonly isWallet: (version: KeyVersion) => boolean;
  readonly reader: Pick<LogReader, 'queryPage' | 'versionUses'>;
  readonly clock: { readonly now: () => number };
}

/** Returns why a version is unsuitable as the plan's replacement, or undefined. For `holders`, see `unmetChange`. */
export function unsuitableReason(
  version: KeyVersion,
  changes: KeyChanges,
  isAffected: ReturnType<typeof affectedToken>,
  history: FirmwareHistory | undefined,
  holders?: readonly string[],
): string | undefined {
  if (isAffected !== undefined && history?.bornOn(version).some(isAffected)) return 'affected too';
  return unmetChange(version, changes, holders);
}

/** Returns why the next version cannot be created now, or would be affected too. Undefined if nothing blocks it. */
export function rotationBlocker(
  row: Pick<RotationRow, 'key' | 'algorithm' | 'changes'>,
  isAffected: ReturnType<typeof affectedToken>,
  history: FirmwareHistory,
  { catalog, administration, freezes, terms }: PlanSources,
): Blocker | undefined {
  const { key } = row;
  const versions = catalog.versions(key);
  const changes = changesOf(row);
  // A compromised version needs a successor. One that an operator suspended or deactivated does not.
  if (
    catalog.find(key, 0) === undefined &&
    newestOwn(versions.filter(({ state }) => state !== 'pre-activation'))?.compromisedAt === ''
  ) {
    return {
      id: 'rotation-key-out-of-use',
      fact: 'an operator: it was taken out of use',
      advice: `; ${lastmile`keys rotation roll-back KEY --reason '…'`} takes it out of the plan`,
    };
  }
  const next = newestOwn(versions);
  if (next?.state === 'pre-activation') {
    const flaw = unsuitableReason(next, changes, isAffected, history);
    return flaw === undefined ? undefined : unsuitableBlocker(next, flaw);
  }
  try {
    const { holders } = administration.checkNext(key, changes, { spread: terms(key)?.rotation.spread });
    const frozen = holders.find(({ name }) => freezes.isFrozen('token', name));
    if (frozen !== undefined) {
      return { ...frozenBlocker('token', frozen.name), fact: `token ${frozen.name}, which is frozen` };
    }
    if (isAffected === undefined) return undefined;
    // Use the audit log instead of the token's own report, because the next plan will use the log.
    const unfit = holders.filter(({ knownSerial = '' }) => {
      const facts = history.latest(knownSerial);
      return facts === undefined || isAffected(facts);
    });
    if (unfit.length === 0) return undefined;
    const names = unfit.map(({ name }) => `token ${name}`).sort();
    const fact = `${names.join(' and ')} to be updated or replaced: a version created there now would be affected too`;
    return { id: 'rotation-token-affected', fact };
  } catch (error) {
    if (error instanceof Failure) return blockerOf(error, error.message);
    throw error;
  }
}
