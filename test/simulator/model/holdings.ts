/** Check 1: what a workload holds still decrypts or verifies, unless an operator gave it up. */

import type { Item, Use } from './outcome.ts';
import type { Verdicts } from './verdicts.ts';

export class Holdings {
  items: Item[] = [];
  readonly destroyedVersions = new Set<string>();
  readonly #verdicts: Verdicts;
  readonly #givenUp = new Set<string>();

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
      if (copy.bytes === old.bytes) copy.leftBehind = 'unread';
    }
  }

  /** Records that an operator accepted the loss of what `KEY@VERSION` produced. */
  giveUp(version: string): void {
    this.#givenUp.add(version);
  }

  check({ input, operation, response, refusal, host }: Use): void {
    if (input === undefined) return;
    // These two outcomes show that a broker looked at the ciphertext's version.
    const wasSeen = response !== undefined || refusal.reason === 'KEY_UNUSABLE';
    if (input.leftBehind !== undefined && wasSeen) input.leftBehind = 'read';
    if (operation !== 'decrypt' || response === undefined) return;
    if (Buffer.compare(response.plaintext, input.content) === 0) return;
    this.#verdicts.violation('data-unreadable', `${host} returned another plaintext`);
  }

  /** Call this when a broker shows a version as destroyed. */
  destroyed(key: string, version: number): void {
    this.destroyedVersions.add(`${key}@${version}`);
    const lost = this.of(key, version);
    this.forget(key, version);
    if (this.#givenUp.has(`${key}@${version}`)) return;
    for (const { leftBehind, madeBy } of lost) {
      if (leftBehind === 'unread') this.#verdicts.excuse('oldCopies');
      else if (madeBy.lostBy === 'reverted-broker') this.#verdicts.excuse('revertedBroker');
      else {
        const cause = leftBehind === 'read' ? 'copy-still-read' : madeBy.lostBy;
        this.#verdicts.violation(
          'data-destroyed',
          `${key}@${version} is destroyed, but a workload still needs it`,
          cause ? [cause] : [],
        );
      }
    }
  }
}
