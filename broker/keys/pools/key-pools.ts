/** Tracks the pools of keys that an operator creates ahead, for programs that expect to generate their own. */

import { isPoolKeyName, parsePoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { operationsReturning } from '../../../policy/operations.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { type Port, portOf } from '../../state/sqlite/port.ts';
import { type PoolClaim, PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { distinctPublicKeys } from '../public-keys.ts';
import { isLost } from '../replicas.ts';
import type { TokenKeys } from '../token-keys.ts';

/** The operation of the audit entries around a claim or a release. Their `detail` is the `PoolClaim`. */
export const CLAIM_OPERATION = 'KeyUse.ClaimKey';

const SIGNING = operationsReturning('signature');

/** An `unavailable` key has no claim, and cannot be handed out now. */
type PoolKeyState =
  PoolClaim | { readonly key: string; readonly state: 'unclaimed' | 'unavailable' | 'spent' };

/** The keys of one type in one pool. */
export interface PoolSummary {
  readonly pool: string;
  readonly type: string;
  /** Sorted by name. It includes claimed keys that a restore has lost, whose names must not be used again. */
  readonly keys: readonly PoolKeyState[];
}

interface KeyPoolsOptions {
  readonly store: StateStore;
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions' | 'names' | 'namesWithin'>;
  readonly keys: TokenKeys;
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly cluster: Pick<Cluster, 'confirmed'> | undefined;
}

/** Reads come from the local state by primary key, and only for pool keys. */
export class KeyPools {
  readonly #options: KeyPoolsOptions;
  readonly #rows: PoolClaimRows;
  readonly #shared: Port<PoolClaimRows>;

  constructor(options: KeyPoolsOptions) {
    this.#options = options;
    this.#rows = new PoolClaimRows(options.store);
    this.#shared = portOf(PoolClaimRows, options.store);
  }

  /** `key` must be a pool key's name. */
  stateOf(key: string): PoolKeyState {
    const { catalog, freezes, keys } = this.#options;
    const row = this.#rows.find(key);
    if (row !== undefined) return row;
    const version = catalog.find(key, 0);
    if (version === undefined) return { key, state: 'unavailable' };
    // An imported key has a past, and an adopted one may have had a claim that was lost with the state.
    if (version.provenance !== 'created' && version.provenance !== 'replicated') {
      return { key, state: 'spent' };
    }
    if (freezes.isFrozen('key', key)) return { key, state: 'unavailable' };
    // The program publishes one public key, which must verify the signatures of every token.
    if (distinctPublicKeys(version).length !== 1) return { key, state: 'unavailable' };
    // The program would publish a key that never signs.
    if (isLost(version, keys)) return { key, state: 'unavailable' };
    return { key, state: 'unclaimed' };
  }

  claimOfRequest(workload: string, request: string): PoolClaim | undefined {
    return this.#rows.ofRequest(workload, request);
  }

  /** Yields the newest keys first, so that a claim does not pass over the pool's whole past. */
  *unclaimed(pool: string, type: string): Generator<KeyVersion> {
    const { catalog } = this.#options;
    const names = catalog.namesWithin(pool);
    for (let i = names.length - 1; i >= 0; i--) {
      const name = names[i] ?? '';
      const parsed = parsePoolKeyName(name);
      if (parsed?.pool !== pool || parsed.type !== type) continue;
      const version = catalog.find(name, 0);
      if (version !== undefined && this.stateOf(name).state === 'unclaimed') yield version;
    }
  }

  /** Only the claimant signs with a pool key, so a key that is handed out has never signed for a workload. */
  rejectionReason(workload: string, operation: string, version: KeyVersion | undefined): Failure | undefined {
    if (version === undefined) return undefined;
    if (operation === 'claim-key') return this.#claimProblem(version.name);
    if (!SIGNING.has(operation) || !isPoolKeyName(version.name)) return undefined;
    const found = this.stateOf(version.name);
    if (found.state !== 'claimed' || found.workload !== workload) {
      return new Failure('KEY_UNUSABLE', 'this is a pool key, and this workload holds no claim on it', {
        because: 'key-pool',
      });
    }
    if (found.version === version.version) return undefined;
    return new Failure(
      'KEY_UNUSABLE',
      `only the claimed version of this pool key signs: name version ${found.version}`,
      { because: 'key-pool' },
    );
  }

  #claimProblem(key: string): Failure | undefined {
    if (!isPoolKeyName(key)) {
      return new Failure('KEY_UNUSABLE', 'this is not a pool key', { because: 'key-pool' });
    }
    const { state } = this.stateOf(key);
    return state === 'unclaimed'
      ? undefined
      : new Failure('KEY_UNUSABLE', `this pool key is ${state}`, { because: 'key-pool' });
  }

  /** Atomic across the cluster, and durable when it resolves. Returns false if it lost a race. */
  take(claim: PoolClaim): Promise<boolean> {
    return this.#shared.take(claim);
  }

  release({ key, workload }: PoolClaim): Promise<void> {
    return this.#shared.release(key, workload);
  }

  /** Waits briefly for the peers, since the caller's next request may reach one of them. Never rejects. */
  async propagated(): Promise<void> {
    await this.#options.cluster?.confirmed();
  }

  summaries(): readonly PoolSummary[] {
    const { catalog } = this.#options;
    const names = new Set([...catalog.names().filter(isPoolKeyName), ...this.#rows.names()]);
    const found = new Map<string, { pool: string; type: string; keys: PoolKeyState[] }>();
    for (const name of [...names].sort()) {
      const parsed = parsePoolKeyName(name);
      if (parsed === undefined) continue;
      const { pool, type } = parsed;
      const summary = found.getOrInsertComputed(`${pool} ${type}`, () => ({ pool, type, keys: [] }));
      summary.keys.push(this.stateOf(name));
    }
    return [...found.values()];
  }
}
