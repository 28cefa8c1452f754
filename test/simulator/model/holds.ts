/** Check 3: a restored version whose HSMs have a newer one produces nothing until an operator resumes it. */

import { hasSucceeded, type Use } from './outcome.ts';
import type { Verdicts } from './verdicts.ts';

interface Restore {
  /** Each `KEY@VERSION` in the backup. Undefined if that is unknown. */
  readonly backedUp: readonly string[] | undefined;
  /** Each `KEY@VERSION` on any HSM, and on those that the broker can search at once. */
  readonly onHsms: readonly string[];
  readonly onWorkingHsms: readonly string[];
}

const keyOf = (id: string) => id.split('@')[0];
const numberOf = (id: string) => Number(id.split('@')[1]);

export class Holds {
  readonly #verdicts: Verdicts;
  /** The keys that a restore may have held. */
  readonly #suspects = new Set<string>();
  /** Each `KEY@VERSION` that the last restore must hold. */
  #held = new Set<string>();

  constructor(verdicts: Verdicts) {
    this.#verdicts = verdicts;
  }

  /** Only a version that has served a workload must count: a foreign object may have been dismissed before the backup. */
  restored({ backedUp = [], onHsms, onWorkingHsms }: Restore, uses: readonly Use[]): void {
    const isNewer = (id: string) =>
      backedUp.every((old) => keyOf(old) !== keyOf(id) || numberOf(old) < numberOf(id));
    for (const id of onHsms.filter(isNewer)) this.#suspects.add(keyOf(id));
    const served = new Set(
      uses.filter(hasSucceeded).map(({ key, response }) => `${key}@${response.version}`),
    );
    const superseded = onWorkingHsms.filter((id) => isNewer(id) && served.has(id)).map(keyOf);
    this.#held = new Set(backedUp.filter((id) => superseded.includes(keyOf(id))));
  }

  resumed(id: string): void {
    this.#held.delete(id);
  }

  /** A reverted disk may predate the restore. */
  reverted(): void {
    this.#held.clear();
  }

  mayHold(key: string): boolean {
    return this.#suspects.has(key);
  }

  check(use: Use): void {
    const { host, key, operation, input, response } = use;
    const produces = input === undefined || operation === 're-encrypt';
    if (!produces || !hasSucceeded(use) || !this.#held.has(`${key}@${response.version}`)) return;
    this.#verdicts.violation(
      'restriction-lost',
      `${host} allowed ${operation} with ${key}@${response.version}, which a restore must hold`,
    );
  }
}
