/** Restores claims on pool keys from the audit log, so that a stale state hands no key out twice. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { CLAIM_OPERATION } from '../../keys/pools/key-pools.ts';
import type { PoolClaim, PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';
import type { Replayer, StateDifferences } from './differences.ts';
import { type EntryPosition, entryPosition, stageOf } from './restrictions.ts';

type Logged = readonly [PoolClaim, EntryPosition];

export class PoolClaimReplay implements Replayer {
  readonly #rows: PoolClaimRows;
  readonly #made: Logged[] = [];
  /** Changes with an unknown outcome, by the leaf index of their first entry. */
  readonly #unfinished = new Map<unknown, Logged>();

  constructor(rows: PoolClaimRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    const claim = claimIn(entry);
    if (claim === undefined) return;
    const stage = stageOf(entry);
    if (stage === 'begun') this.#unfinished.set(entry.leaf, [claim, entryPosition(entry)]);
    if (stage === 'made' || stage === 'not-made') this.#unfinished.delete(entry.detail?.['begun']);
    if (stage === 'made') this.#made.push([claim, entryPosition(entry)]);
  }

  settle(differences: StateDifferences): void {
    for (const [claim, place] of this.#made) {
      if (this.#rows.keep(claim)) differences.add('pool-claim', claim.key, place);
    }
    // A crash before the write looks the same as a lost write, so this is no sign of a stale state.
    for (const [claim] of this.#unfinished.values()) {
      if (claim.state === 'released') this.#rows.keep(claim);
      else this.#rows.spend(claim.key);
    }
  }
}

function claimIn({ kind, operation, key, subject, detail }: Entry): PoolClaim | undefined {
  if (kind !== 'method' || operation !== CLAIM_OPERATION || key === undefined) return undefined;
  const { state, version, request, id, label } = detail ?? {};
  if (state !== 'claimed' && state !== 'released') return undefined;
  const names = { request: String(request), id: String(id), label: String(label) };
  return { key, state, version: Number(version), workload: subject, ...names };
}
