/** What each step of a rotation does to the key. `Rotations` says when, and keeps the row. */

import type { KeyTerms } from '../../../policy/decision.ts';
import type { AuditLog, EntryValue } from '../../audit/entry/entry.ts';
import { recordedOwnChange } from '../../audit/entry/recorded-change.ts';
import type { VersionUses } from '../../audit/entry/version-use.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { KeySetAgeStore } from '../../state/tables/key-set-age-rows.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import type { SharedUses } from '../cluster/shared-uses.ts';
import type { KeyConsumers } from '../consumers/key-consumers.ts';
import type { KeyAdministration } from '../key-administration.ts';
import { type KeyCatalog, type KeyVersion, settingsOf } from '../key-catalog.ts';
import { type KeyLifecycle, TRANSITIONS, type Transition } from '../lifecycle/key-lifecycle.ts';
import { requireAccepted, switchesTo } from './algorithm-switch.ts';
import { waitForConsumers } from './awareness.ts';
import { madeWith } from './made-with.ts';
import { AUTOMATIC, type RotationRequest } from './plan.ts';
import { replacedBy, type Step } from './step.ts';

export interface DeedOptions {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions' | 'names'>;
  /** `keys` of the policy in force. */
  readonly terms: (key: string) => KeyTerms | undefined;
  readonly consumers: Pick<KeyConsumers, 'unawareOf' | 'verifiersOf' | 'follow'>;
  readonly administration: Pick<KeyAdministration, 'checkNext' | 'prepareNext'>;
  readonly lifecycle: Pick<KeyLifecycle, 'check' | 'change'>;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  /** People have to agree to the activation of this key's versions, and nobody to their import. */
  readonly isImportUnchecked: (key: string) => boolean;
  readonly keySetAges: KeySetAgeStore;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly reader: VersionUses;
  /** Undefined: this broker is alone. */
  readonly sharedUses?: Pick<SharedUses, 'unawareOf' | 'usesElsewhere'> | undefined;
  /** When a backup was last restored as a new log, in milliseconds of the Unix epoch. */
  readonly restoredAt?: number | undefined;
  /** The broker's own: it does not follow when somebody sets the machine's. */
  readonly clock: { readonly now: () => number; readonly doubtMs: () => number };
}

/** A wait that is part of the plan. */
export interface Wait {
  readonly awaited: string;
  /** Milliseconds of the Unix epoch; absent: not known. */
  readonly until?: number;
}

/** The row with its next step, a wait, or the end of the rotation. */
type Outcome = RotationRow | Wait | 'over';

/** What takes the place of `planOf` and `DEEDS` for the key that signs the log. */
export interface LogKeySteps extends Record<keyof typeof DEEDS, (row: RotationRow) => Promise<Outcome>> {
  readonly key: string;
  /** @throws Failure when it cannot be replaced so */
  plan(request: RotationRequest): RotationRow;
  /** Retires the next version. @throws Failure CONFLICT when there is no way back any more */
  rollBack(row: Pick<RotationRow, 'key' | 'version' | 'by' | 'reason'>): Promise<void>;
}

/** Each can be done again, and throws what keeps it from being done. */
export const DEEDS: Record<
  Exclude<Step, 'queued'>,
  (row: RotationRow, options: DeedOptions) => Promise<Outcome>
> = {
  async prepare(row, options) {
    const { catalog, clock, terms, keySetAges } = options;
    const next = await prepareNext(row, options);
    const since = clock.now();
    // Nobody has to get used to what takes the place of none.
    const published = catalog.find(row.key, 0) === undefined ? undefined : terms(row.key)?.publication;
    const cachedUntil =
      published === undefined ? 0 : await keySetAges.handOut(published.as, published.maxAgeMs, since);
    return {
      ...row,
      version: next.version,
      // Of one that an operator prepared, in case it has to be made again.
      algorithm: switchesTo(next, catalog) ?? row.algorithm,
      step: 'activate',
      since,
      overlapMs: Math.max(row.overlapMs, Math.ceil(cachedUntil - since)),
    };
  },

  async activate(row, options) {
    const { catalog, clock, terms } = options;
    const next = catalog.find(row.key, row.version);
    if (next !== undefined && next.state !== 'active') {
      // Who agreed to a rotation, or to a policy that rotates, has not agreed to a key that somebody brought.
      if (['bound', 'imported'].includes(next.provenance) && options.isImportUnchecked(row.key))
        throw new Failure(
          'CONFLICT',
          `its next version was imported, and people have to agree to that one: ${lastmile`keys activate ${row.key}@${row.version} --reason '…'`}`,
        );
      await waitForConsumers(row, options);
      requireAccepted(next, catalog, terms(row.key), row.overruleWorkloads ? undefined : options.consumers);
      const windows = row.by === AUTOMATIC ? terms(row.key)?.rotation.windows : undefined;
      if (windows?.isOpen(clock.now(), clock.doubtMs()) === false)
        return { awaited: `the window ${windows.text}` };
      await bring('activate', next, row, options);
    }
    const isLeft = replacedBy(row.version, catalog.versions(row.key)).length > 0;
    return isLeft ? { ...row, step: 'deactivate', since: clock.now() } : 'over';
  },

  async deactivate(row, options) {
    const { catalog, clock, reader, sharedUses } = options;
    const elsewhere = await sharedUses?.usesElsewhere(
      replacedBy(row.version, catalog.versions(row.key)),
      'listed',
    );
    const uses = [...(await reader.versionUses(row.key)), ...(elsewhere ?? [])];
    let first: Required<Wait> | undefined;
    for (const earlier of replacedBy(row.version, catalog.versions(row.key))) {
      const made = madeWith(earlier, uses);
      // Nobody knows how long what it made lives: an operator ends it.
      if (row.keepMs === undefined && !made.isAllExpiring) continue;
      // Whatever `keep` says: once it is deactivated, renewalInfo tells all its holders to renew at once.
      const signsCrls = uses.some((use) => use.version === earlier.version && use.operation === 'sign-crl');
      if ((row.keepMs !== undefined && !signsCrls) || made.expiresAt <= clock.now() - clock.doubtMs())
        // Never the last one: the next may be given up meanwhile.
        await bring('deactivate', earlier, row, options, row.version);
      else if (first === undefined || made.expiresAt < first.until)
        first = {
          awaited: `the last JWT or certificate of version ${earlier.version} to expire`,
          until: made.expiresAt,
        };
    }
    return first ?? 'over';
  },
};

/** One that is prepared already, by an operator or by this very plan, is the next one. */
async function prepareNext(row: RotationRequest, options: DeedOptions): Promise<KeyVersion> {
  const { catalog, administration } = options;
  const { key, algorithm } = row;
  try {
    const { holders } = administration.checkNext(key, [], algorithm);
    // It may be the very token that the key was stolen from.
    const frozen = holders.find(({ name }) => options.freezes.isFrozen('token', name));
    if (frozen !== undefined)
      throw new Failure(
        'CONFLICT',
        `token ${frozen.name} is frozen: ${lastmile`keys prepare KEY --token OTHER --reason '…'`} makes the next version without it`,
      );
    return await recorded('Admin.PrepareKeyVersion', row, {}, options, () =>
      administration.prepareNext(key, [], algorithm),
    );
  } catch (error) {
    const newest = catalog.versions(key).at(-1);
    if (newest?.state !== 'pre-activation') throw error;
    return newest;
  }
}

/** @param remaining a version that has to stay active; 0: none */
export async function bring(
  transition: Transition,
  { name, version }: KeyVersion,
  row: RotationRow,
  options: DeedOptions,
  remaining = 0,
): Promise<void> {
  const method = `${transition[0]!.toUpperCase()}${transition.slice(1)}`;
  const { to: state } = TRANSITIONS[transition];
  const { lifecycle } = options;
  // What is not tried is not on record: it would be as often as it is looked at.
  lifecycle.check(transition, name, version, remaining);
  await recorded(`Admin.${method}KeyVersion`, row, { version, state }, options, () =>
    // A rotation that is paused is rolled back too.
    lifecycle.change(transition, name, version, remaining, transition === 'suspend' ? undefined : row),
  );
}

/** On record as when an operator does it: of the broker itself, for whoever began the rotation. */
export function recorded(
  operation: string,
  row: Pick<RotationRow, 'key' | 'by' | 'reason'>,
  more: { readonly [name: string]: EntryValue },
  { audit }: Pick<DeedOptions, 'audit'>,
  change: () => Promise<KeyVersion>,
): Promise<KeyVersion> {
  return recordedOwnChange(audit, operation, row, more, async (note) => {
    const changed = await change();
    note({ settings: settingsOf(changed) });
    return changed;
  });
}
