/** Converts state rows to key versions, and finds the keys that journal records affect. */

import type { Algorithm, KeyPurpose, KeySpec } from '../../hsm-adapters/algorithms.ts';
import type { CallOf } from '../state/cluster/call.ts';
import {
  type KeyRows,
  type KeyVersionRow,
  restrictedState,
  type TokenObjectRow,
} from '../state/tables/key-rows.ts';
import type { KeyVersion, TokenObject, Verification } from './key-catalog.ts';
import type { KeyState } from './key-state.ts';

export function fromRow({ extraUsages, ...row }: KeyVersionRow): KeyVersion {
  return {
    ...row,
    id: `${row.name}#${row.version}`,
    purpose: row.purpose as KeyPurpose,
    algorithms: row.algorithms as readonly Algorithm[],
    spec: JSON.parse(row.spec) as KeySpec,
    ...(extraUsages === undefined ? {} : { extraUsages }),
    state: row.state as KeyState,
    verify: row.verify as Verification,
    objects: row.objects.filter(({ takenOffAt }) => takenOffAt === '').map(objectOf),
    takenOff: row.objects.filter(({ takenOffAt }) => takenOffAt !== '').map(objectOf),
  };
}

function objectOf({ takenOffAt: _, ...object }: TokenObjectRow): TokenObject {
  return object;
}

export type KeyRestriction = Readonly<Parameters<KeyRows['restrict']>>;

/** Overlays the pending restrictions, which the broker that received them enforces before they are stored. */
export function withRestrictions(version: KeyVersion, pending: readonly KeyRestriction[]): KeyVersion {
  let now = version;
  for (const [name, number, wanted, at] of pending) {
    if (name !== version.name || number !== version.version) continue;
    const restricted = restrictedState(now, wanted, at);
    if (restricted !== undefined) now = { ...now, ...restricted, state: restricted.state as KeyState };
    if (wanted.startsWith('compromised') && now.compromisedAt === '') now = { ...now, compromisedAt: at };
  }
  return now;
}

export function keysNamedIn(calls: readonly CallOf<KeyRows>[]): ReadonlySet<string> {
  return new Set(
    calls.flatMap(({ method, parameters }) => {
      if (method === 'takeOff') return parameters[1].map(({ name }) => name);
      const [first = []] = parameters;
      return typeof first === 'object' && 'name' in first ? first.name : first;
    }),
  );
}
