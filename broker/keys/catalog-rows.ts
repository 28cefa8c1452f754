/** Versions of keys as the state has them, and as steps of the journal tell of them. */

import type { Algorithm, KeyPurpose, KeySpec } from '../../hsm-adapters/algorithms.ts';
import type { CallOf } from '../state/cluster/call.ts';
import {
  type KeyRows,
  type KeyVersionRow,
  stateAfterRestriction,
  type TokenObjectRow,
} from '../state/tables/key-rows.ts';
import type { KeyVersion, TokenObject, Verification } from './key-catalog.ts';
import type { KeyState } from './key-state.ts';

export function fromRow(row: KeyVersionRow): KeyVersion {
  return {
    ...row,
    id: `${row.name}#${row.version}`,
    purpose: row.purpose as KeyPurpose,
    algorithms: row.algorithms as readonly Algorithm[],
    spec: JSON.parse(row.spec) as KeySpec,
    state: row.state as KeyState,
    verify: row.verify as Verification,
    objects: row.objects.filter(({ takenOffAt }) => takenOffAt === '').map(objectOf),
    takenOff: row.objects.filter(({ takenOffAt }) => takenOffAt !== '').map(objectOf),
  };
}

function objectOf({ takenOffAt: _, ...object }: TokenObjectRow): TokenObject {
  return object;
}

/** The arguments of a `KeyRows.restrict` call. */
export type KeyRestriction = Readonly<Parameters<KeyRows['restrict']>>;

/** The version as it will be once these restrictions are stored. At the broker that received them they apply already. */
export function restricted(version: KeyVersion, pending: readonly KeyRestriction[]): KeyVersion {
  let now = version;
  for (const [name, number, wanted, at] of pending) {
    if (name !== version.name || number !== version.version) continue;
    const state = stateAfterRestriction(now.state, wanted) as KeyState;
    if (state !== now.state) now = { ...now, state, stateSince: at };
    if (wanted.startsWith('compromised') && now.compromisedAt === '') now = { ...now, compromisedAt: at };
  }
  return now;
}

/** The keys that these steps may have changed. */
export function keysNamedIn(calls: readonly CallOf<KeyRows>[]): ReadonlySet<string> {
  return new Set(
    calls.flatMap(({ method, parameters }) => {
      if (method === 'takeOff') return parameters[1].map(({ name }) => name);
      const [first = []] = parameters;
      return typeof first === 'object' && 'name' in first ? first.name : first;
    }),
  );
}
