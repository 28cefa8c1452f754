/** The freezes in force: of workloads, keys, tokens, trust domains, credentials, approvers, issuers, subjects and rules. */

import { parseSpiffeId } from '../../policy/names/spiffe-id.ts';
import type { RestrictionWrites } from './restriction-writes.ts';
import type { FreezeRow, FreezeStore } from './tables/freeze-rows.ts';

export const FREEZE_KINDS = [
  'workload',
  'key',
  'token',
  'trust-domain',
  'credential',
  'approver',
  'issuer',
  'subject',
  'rule',
] as const;
export type FreezeKind = (typeof FREEZE_KINDS)[number];

/**
 * The kill switch: durable in the store, asked in memory, so that no use waits for a store to know whether it is frozen.
 * A change is effective for the very next question, and every operation asks again just before it leaves for a token.
 *
 * Whatever the store answers, and whenever: a freeze holds from `put` on, and until the store has said that it is lifted.
 */
export class Freezes {
  readonly #store: FreezeStore;
  readonly #writes: RestrictionWrites;
  readonly #rows = new Map<string, FreezeRow>();
  readonly #rules = new Set<string>();
  /** Spares every use of a key the search for one. */
  #hasHadTokens = false;
  /** Of the devices that the token of this name in lastmile.yaml is and has been: a freeze of one of them is that token's. */
  serialsOf: (token: string) => readonly string[] = () => [];

  /** @param rows what the store has */
  constructor(store: FreezeStore, writes: RestrictionWrites, rows: readonly FreezeRow[]) {
    this.#store = store;
    this.#writes = writes;
    for (const row of rows) this.#hold(row);
  }

  #hold(row: FreezeRow): void {
    this.#rows.set(subjectOf(row), row);
    this.#hasHadTokens ||= row.kind === 'token';
    if (row.kind === 'rule') this.#rules.add(row.subject);
  }

  /** These, and no others, hold from now on. Of two about the same, the later. */
  protected holdOnly(rows: readonly FreezeRow[]): void {
    this.#rows.clear();
    this.#rules.clear();
    for (const row of rows) this.#hold(row);
  }

  /** Ids of the frozen rules. */
  get rules(): ReadonlySet<string> {
    return this.#rules;
  }

  static async open(store: FreezeStore, writes: RestrictionWrites): Promise<Freezes> {
    return new Freezes(store, writes, await store.all());
  }

  isFrozen(kind: FreezeKind, subject: string): boolean {
    if (this.#rows.size === 0) return false;
    return kind === 'token' ? this.ofToken(subject) !== undefined : this.#rows.has(`${kind} ${subject}`);
  }

  /** A freeze that holds for the token of this name. */
  ofToken(name: string): FreezeRow | undefined {
    if (!this.#hasHadTokens) return undefined;
    for (const subject of [name, ...this.serialsOf(name)]) {
      const row = this.get('token', subject);
      if (row !== undefined) return row;
    }
    return undefined;
  }

  /** What a freeze of this token names. */
  subjectFor(token: { readonly name: string; readonly knownSerial: string | undefined }): string {
    return token.name;
  }

  /** By its id, its SPIFFE ID or its trust domain: an approver who has no SPIFFE ID is stopped by the first alone. */
  isApproverFrozen({
    id,
    spiffeId,
  }: {
    readonly id: string;
    readonly spiffeId?: string | undefined;
  }): boolean {
    if (this.#rows.size === 0) return false;
    return (
      this.isFrozen('approver', id) ||
      (spiffeId !== undefined &&
        (this.isFrozen('workload', spiffeId) ||
          this.isFrozen('trust-domain', parseSpiffeId(spiffeId).trustDomain)))
    );
  }

  /** Whether it holds at this broker of a cluster alone so far. */
  isUnsent(_row: FreezeRow): boolean {
    return false;
  }

  get(kind: FreezeKind, subject: string): FreezeRow | undefined {
    return this.#rows.get(`${kind} ${subject}`);
  }

  /**
   * In force at once, and when it rejects too: who freezes in an emergency is not refused because a disk is full.
   *
   * @throws Failure when it is in force, and not known to be in the state: that is written again until it is. Meanwhile its
   *   entry alone outlives the broker
   */
  put(row: FreezeRow): Promise<void> {
    return this.#writes.restrict({
      about: `freeze ${subjectOf(row)}`,
      outcome: 'frozen',
      apply: () => this.#hold(row),
      write: () => this.#store.put(row),
    });
  }

  /**
   * Whether it was lifted: not when somebody has frozen the same again since `row` was read, here or at another broker.
   *
   * @throws what the store throws: then the freeze holds
   */
  async lift(row: FreezeRow): Promise<boolean> {
    const subject = subjectOf(row);
    if (this.#rows.get(subject) !== row) return false;
    let newer: FreezeRow | undefined;
    try {
      newer = await this.#writes.allow(`freeze ${subject}`, () => this.#store.remove(row));
    } catch (error) {
      // The answer may have got lost after the deed: what holds here has to hold after a restart.
      if (this.#rows.get(subject) === row)
        this.#writes.forbidAgain(`freeze ${subject}`, () => this.#store.put(row));
      throw error;
    }
    // The store was asked, and others were heard meanwhile: a freeze that was put since is not the one that was lifted.
    if (this.#rows.get(subject) !== row) return false;
    this.#rows.delete(subject);
    if (row.kind === 'rule') this.#rules.delete(row.subject);
    if (newer !== undefined) this.#hold(newer);
    return newer === undefined;
  }

  list(): readonly FreezeRow[] {
    return [...this.#rows.values()];
  }
}

export function subjectOf({ kind, subject }: FreezeRow): string {
  return `${kind} ${subject}`;
}
