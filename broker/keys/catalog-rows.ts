/** Versions of keys as the state has them, and as steps of the journal tell of them. */

import type { Algorithm, KeyPurpose, KeySpec } from '../../hsm-adapters/algorithms.ts';
import {
  type KeyRows,
  type KeyVersionRow,
  stateAfterRestriction,
  type TokenObjectRow,
} from '../state/key-rows.ts';
import type { CallOf } from '../state/shared/call.ts';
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

/** The row as it will be once the journal has these restrictions: at the broker that was told of them they hold already. */
export function restricted(row: KeyVersionRow, unsent: readonly CallOf<KeyRows>[]): KeyVersionRow {
  let now = row;
  for (const { method, parameters } of unsent) {
    if (method !== 'restrict' || parameters[0] !== row.name || parameters[1] !== row.version) continue;
    const [, , wanted, at] = parameters;
    const state = stateAfterRestriction(now.state, wanted);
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
