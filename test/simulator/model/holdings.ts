/** Check 1: what a workload holds still decrypts or verifies, unless an operator gave it up. */

import type { Limit } from './limits.ts';
import type { Item, Use } from './outcome.ts';
import { KEYS } from './terms.ts';
import type { Verdicts } from './verdicts.ts';

export class Holdings {
  items: Item[] = [];
  readonly destroyedVersions = new Set<string>();
  readonly #verdicts: Verdicts;
  readonly #givenUp = new Set<string>();
  /** By version: the decryptions refused in its waiting period. Absent if an operator has overridden them. */
  readonly #refusedReads = new Map<string, Use[]>();

  constructor(verdicts: Verdicts) {
    this.#verdicts = verdicts;
  }

  of(key: string, version?: number): Item[] {
    return this.items.filter((item) => item.key === key && (version ?? item.version) === item.version);
  }

  keep(item: Item): void {
    this.items.push(item);
  }

  forget(key: string, version: number): void {
    this.items = this.items.filter((item) => item.key !== key || item.version !== version);
  }

  rewrapped(old: Item, next: Item): void {
    this.items = this.items.map((item) => (item === old ? next : item));
    for (const copy of this.items) {
      if (copy.bytes === old.bytes) copy.isLeftBehind = true;
    }
  }

  /** Records that an operator accepted the loss of what `KEY@VERSION` produced. */
  giveUp(version: string): void {
    this.#givenUp.add(version);
  }

  scheduled(version: string, isDespiteReads: boolean): void {
    if (isDespiteReads) this.#refusedReads.delete(version);
    else this.#refusedReads.set(version, []);
  }

  check(use: Use): void {
    const { input, operation, response, refusal, host } = use;
    if (input === undefined) return;
    if (input.key === KEYS.data && refusal?.message.includes('destroy-scheduled'))
      this.#refusedReads.get(`${input.key}@${input.version}`)?.push(use);
    if (operation !== 'decrypt' || response === undefined) return;
    if (Buffer.compare(response.plaintext, input.content) === 0) return;
    this.#verdicts.violation('data-unreadable', `${host} returned another plaintext`);
  }

  /** Call this when a broker shows a version as destroyed. */
  destroyed(key: string, version: number): void {
    const name = `${key}@${version}`;
    this.destroyedVersions.add(name);
    for (const read of this.#refusedReads.get(name) ?? [])
      this.#lose(`${name} is destroyed, but was still read`, read.unnoticed);
    this.#refusedReads.delete(name);
    const lost = this.of(key, version);
    this.forget(key, version);
    if (this.#givenUp.has(name)) return;
    for (const { isLeftBehind, madeBy } of lost)
      this.#lose(
        `${name} is destroyed, but a workload still needs it`,
        isLeftBehind ? 'oldCopies' : madeBy.unnoticed,
      );
  }

  #lose(text: string, limit: Limit | undefined): void {
    if (limit === undefined) this.#verdicts.violation('data-destroyed', text);
    else this.#verdicts.excuse(limit);
  }
}
