/** Tells readiness whether the broker can use any of the workloads' keys, without a scan in the health check. */

import { isLogKeyName, isReservedKeyName } from '../../../policy/names/key-name.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isDestroyedOrDestroying } from '../key-state.ts';
import { needsToken } from '../replicas.ts';
import type { TokenFitness } from './token-fitness.ts';

type Catalog = Pick<KeyCatalog, 'all' | 'find' | 'logKey'>;

/** Only the tokens count: a version that is frozen or suspended is usable here if a token could use it. */
export class WorkloadKeys {
  readonly #catalog: Catalog;
  readonly #fitness: Pick<TokenFitness, 'servesAny' | 'isHeld'>;
  /** One of the needed versions, if the last search found none that is usable. */
  #sample: KeyVersion | undefined;

  constructor(catalog: Catalog, fitness: Pick<TokenFitness, 'servesAny' | 'isHeld'>) {
    this.#catalog = catalog;
    this.#fitness = fitness;
  }

  /** False without keys. It also checks one version, so that a token's return need not wait for the next search. */
  get areAllUnusable(): boolean {
    const sample = this.#sample && this.#catalog.find(this.#sample.name, this.#sample.version);
    if (sample === undefined) return false;
    if (needsToken(sample) && !this.#fitness.servesAny(sample)) return true;
    this.#sample = undefined;
    return false;
  }

  /** Call every `SELF_TEST_RETRY_MS`. It stops at the first usable version. */
  search(): void {
    const versions = this.#catalog.all().filter((version) => this.#isForWorkloads(version));
    const isAnyUsable = versions.some((version) => this.#fitness.servesAny(version));
    const needed = isAnyUsable ? [] : versions.filter(needsToken);
    this.#sample = needed.findLast((version) => this.#fitness.isHeld(version)) ?? needed.at(-1);
  }

  #isForWorkloads({ name, state }: KeyVersion): boolean {
    if (isReservedKeyName(name) || isLogKeyName(name, this.#catalog.logKey)) return false;
    return !isDestroyedOrDestroying(state);
  }
}
