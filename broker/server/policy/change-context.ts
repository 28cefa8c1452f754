/** Collects what a broker knows when it judges a policy change, so that every path gives the same verdict. */

import type { KnownNames } from '../../../policy/load/lint-rules.ts';
import type { PolicyOptions } from '../../../policy/load/load.ts';
import type { PerTokenKeys } from '../../keys/public-keys.ts';
import type { CountKeeper } from './count-keeper.ts';
import { policyHash } from './history.ts';
import type { PolicyToRead, readPolicy } from './reader.ts';
import type { RecoveryHold } from './recovery-hold.ts';

export interface ChangeContext {
  readonly file: string;
  readonly hold: RecoveryHold;
  readonly administrators: readonly string[];
  readonly trustDomain: string;
  readonly counts?: Pick<CountKeeper, 'history'> | undefined;
  /** Known keys and workloads, used to warn about rules that match none of them. */
  readonly names?: (() => Omit<KnownNames, 'trustDomain' | 'evidenceSources'>) | undefined;
  /** A new policy that requires other evidence is rejected. An active one stays, but the affected rules do not match. */
  readonly evidenceSources?: KnownNames['evidenceSources'];
  /** Keys that have different material on each of their tokens. */
  readonly severalKeys?: (() => readonly PerTokenKeys[]) | undefined;
  readonly readPolicy?: typeof readPolicy | undefined;
}

export function loadOptions(context: ChangeContext): PolicyOptions & { readonly now: number } {
  const { file, administrators, trustDomain, evidenceSources, names } = context;
  return { file, administrators, trustDomain, evidenceSources, now: Date.now(), ...names?.() };
}

/** @param active the hash of this broker's policy, which may be a recovery's fallback, or empty */
export function changeToRead(
  context: ChangeContext,
  bytes: Uint8Array,
  before: Uint8Array | undefined,
  active: string,
): PolicyToRead {
  const { hold, counts, severalKeys } = context;
  const latest = hold.latest(active);
  const given = loadOptions(context);
  return {
    bytes,
    before,
    wasActive: latest !== active && latest === policyHash(bytes),
    mayHaveBeenActive: hold.isAfterRecovery,
    options: { ...given, countHistory: counts?.history(given.now) },
    several: severalKeys?.(),
  };
}
