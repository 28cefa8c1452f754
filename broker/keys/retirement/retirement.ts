/**
 * Decides when an old signing version may be retired, which withdraws its public key from verifiers.
 *
 * The decision is stored in the replicated catalog, so all brokers publish the same keys whatever their clocks say.
 */

import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import type { VersionUses } from '../../audit/entry/version-use.ts';
import { commandName } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Freezes } from '../../state/freezes.ts';
import { isRolledBack, type StateTime } from '../../state/tables/key-rows.ts';
import { type Blocker, problemText } from '../blockers/blocker.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { outputOfVersion } from '../rotation/version-output.ts';

export interface RetirementOptions {
  readonly catalog: Pick<KeyCatalog, 'find' | 'names' | 'versions' | 'changeStates'>;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  /** Its totals include pruned entries and the logs that a restore replaced. */
  readonly reader: VersionUses;
  readonly sharedUses: Pick<SharedUses, 'usesAtPeers' | 'awaitedLog'>;
  /** When the version's last stored certificate expires, or 0. This covers brokers that have left the cluster. */
  readonly lastCertificateExpiry: (version: KeyVersion) => number;
  readonly clock: { readonly now: () => number; readonly earliestNow: () => number };
}

/** Versions per query, which keeps a peer's response within a heartbeat. */
export const RETIREMENT_BATCH = 16;

export class Retirement {
  readonly #options: RetirementOptions;

  constructor(options: RetirementOptions) {
    this.#options = options;
  }

  /** Returns why the version cannot be retired, however old it is. */
  obstacle(version: KeyVersion): string | undefined {
    const { catalog, freezes } = this.#options;
    const { name, purpose, state, stateSince } = version;
    if (isReservedKeyName(name)) return 'the key is reserved for the broker';
    if (purpose !== 'sign') return 'not a signing key: stored data may need it';
    if (state === 'active')
      return `still active: run ${commandName('keys deactivate')}, or set \`rotation.keep\``;
    if (state !== 'deactivated') return `${state}, not deactivated`;
    if (Number.isNaN(Date.parse(stateSince))) return 'the time of its deactivation is unknown';
    if (freezes.isFrozen('key', name)) return 'the key is frozen';
    if (isRolledBack(version) && catalog.find(name, 0) === undefined)
      return 'rolled back, and the key has no active version';
    return undefined;
  }

  /** Returns why the version must wait for a former member's log, which may have a JWT that is still valid. */
  async awaitedLog(version: KeyVersion): Promise<Blocker | undefined> {
    return await this.#options.sharedUses.awaitedLog(version);
  }

  /**
   * Returns, for deactivated versions of one key, the later of the deactivation and the last output's expiry.
   * @throws Failure if any member of the cluster does not respond; AuditError
   */
  async unneededSince(versions: readonly KeyVersion[]): Promise<ReadonlyMap<KeyVersion, number>> {
    const { reader, sharedUses, lastCertificateExpiry } = this.#options;
    const [first] = versions;
    if (first === undefined) return new Map();
    const elsewhere = await sharedUses.usesAtPeers(versions, 'listed');
    const uses = [...(await reader.versionUses(first.name)), ...elsewhere];
    const sinceOf = (version: KeyVersion): number =>
      Math.max(
        Date.parse(version.stateSince),
        outputOfVersion(version, uses).expiresAt,
        lastCertificateExpiry(version),
      );
    return new Map(versions.map((version) => [version, sinceOf(version)]));
  }

  /** Returns why a retirement that is due at this time must wait. */
  waitReason(dueAt: number): string | undefined {
    const { clock } = this.#options;
    if (dueAt <= clock.earliestNow()) return undefined;
    if (dueAt > clock.now()) return `not due until ${new Date(dueAt).toISOString()}`;
    return `due only by a clock that is in doubt: see ${commandName('status')}`;
  }

  /** Durable when it resolves. @throws Failure CONFLICT if the version has changed */
  async retire(version: KeyVersion): Promise<KeyVersion> {
    const obstacle = problemText(await this.awaitedLog(version)) || this.obstacle(version);
    if (obstacle !== undefined) {
      throw new Failure('CONFLICT', `${version.id} is not retired: ${obstacle}`, { because: 'data-at-risk' });
    }
    const at: StateTime = { stateSince: version.stateSince, stateMark: 'retired' };
    const changed = await this.#options.catalog.changeStates([version], 'deactivated', [], undefined, at);
    if (changed?.[0] === undefined) {
      throw new Failure('CONFLICT', `${version.id} has changed meanwhile`, {
        because: 'changed-concurrently',
      });
    }
    return changed[0];
  }
}

/** Returns why a retired version is destroyed only if an operator names it. */
export function destructionObstacle({ provenance }: KeyVersion): string | undefined {
  if (provenance === 'created' || provenance === 'replicated') return undefined;
  return `it may have uses that the audit log does not show, so only ${commandName('keys destroy')} destroys it`;
}
