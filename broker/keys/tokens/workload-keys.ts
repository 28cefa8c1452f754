/** Tells readiness whether the broker can use any of the workloads' keys, without a scan in the health check. */

import { isLogKeyName, isReservedKeyName } from '../../../policy/names/key-name.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isDestroyedOrDestroying } from '../key-state.ts';
import { needsToken } from '../replicas.ts';
import type { TokenKeys } from '../token-keys.ts';
import type { TokenFitness } from './token-fitness.ts';

type Catalog = Pick<KeyCatalog, 'all' | 'find' | 'logKey'>;
type Keys = Pick<TokenKeys, 'failureOnsets' | 'testAgain'>;

/** Only the tokens count: a version that is frozen or suspended is usable here if a token could use it. */
export class WorkloadKeys {
  readonly #catalog: Catalog;
  readonly #keys: Keys;
  readonly #fitness: Pick<TokenFitness, 'servesAny' | 'isHeld'>;
  /** One of the needed versions, if the last search found none that is usable. */
  #sample: KeyVersion | undefined;
  /** `failureOnsets` at the last search. */
  #onsets = 0;
  #isTesting = false;

  constructor(catalog: Catalog, keys: Keys, fitness: Pick<TokenFitness, 'servesAny' | 'isHeld'>) {
    this.#catalog = catalog;
    this.#keys = keys;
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
  async search(): Promise<void> {
    const versions = this.#catalog.all().filter((version) => this.#isForWorkloads(version));
    this.#chooseSample(versions);
    if (this.#isTesting || !this.#hasNewLoss(versions)) return;
    this.#isTesting = true;
    await this.#testUntilOnePasses(versions);
    this.#isTesting = false;
  }

  /** True if a version has begun to fail since the last search, and a needed version has no token. */
  #hasNewLoss(versions: readonly KeyVersion[]): boolean {
    const before = this.#onsets;
    this.#onsets = this.#keys.failureOnsets;
    if (this.#onsets === before) return false;
    return versions.some((version) => needsToken(version) && !this.#fitness.servesAny(version));
  }

  /** The other keys may be gone too, and no request would show that for an idle one. */
  async #testUntilOnePasses(versions: readonly KeyVersion[]): Promise<void> {
    for (const version of versions) {
      if (!this.#fitness.servesAny(version)) continue;
      await this.#keys.testAgain(version);
      if (this.#fitness.servesAny(version)) return;
    }
    this.#chooseSample(versions);
  }

  #chooseSample(versions: readonly KeyVersion[]): void {
    const isAnyUsable = versions.some((version) => this.#fitness.servesAny(version));
    const needed = isAnyUsable ? [] : versions.filter(needsToken);
    this.#sample = needed.findLast((version) => this.#fitness.isHeld(version)) ?? needed.at(-1);
  }

  #isForWorkloads({ name, state }: KeyVersion): boolean {
    if (isReservedKeyName(name) || isLogKeyName(name, this.#catalog.logKey)) return false;
    return !isDestroyedOrDestroying(state);
  }
}
