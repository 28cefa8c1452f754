/**
 * Stores the values that guards have seen, any of which may have been signed. A `monotonic` value takes about 60 bytes,
 * and only the last few are kept. A `unique` value takes about 90 bytes, and is kept forever.
 */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { LogRows } from './log-rows.ts';

/** A guarded value as the audit log records it: a number, or the SHA-256 of a string. */
export type GuardValue = {
  readonly guard: string;
} & (
  | { readonly kind: 'monotonic'; readonly value: bigint }
  | { readonly kind: 'unique'; readonly hash: Uint8Array }
);

/**
 * Reserves a value for one content, identified by its SHA-256. A `monotonic` value must exceed every value that may
 * have been signed. A reserved value is accepted again only for identical content.
 */
export type GuardClaim = GuardValue & {
  readonly key: string;
  readonly content: Uint8Array;
} & (
    | {
        readonly kind: 'monotonic';
        /** A value that has been, or may have been, signed. Lower values can be deleted. */
        readonly signed: bigint | undefined;
      }
    /** `maxValues` limits the number of values that the guard stores for the key. */
    | { readonly kind: 'unique'; readonly maxValues: number }
  );

/** The guarded values of one key use, from the audit log. */
export interface LoggedGuards {
  readonly key: string;
  readonly guards: readonly GuardValue[];
  /** The SHA-256 of the signed content, if the entry has it. Only that content may be retried with these values. */
  readonly content?: Uint8Array | undefined;
}

export interface GuardHead {
  readonly guard: string;
  readonly key: string;
  readonly kind: GuardValue['kind'];
  readonly count: number;
  /** Set only for a `monotonic` guard that has a value. */
  readonly highest: bigint | undefined;
}

/** The port for comparing guarded values with the audit log. Values are reserved through `Claim`s instead. */
export type GuardStore = Port<Pick<GuardRows, 'progress' | 'absorb' | 'heads'>>;

const UNKNOWN_CONTENT = new Uint8Array(32);

type History = { readonly id: number; readonly count: number };

interface ContentRow {
  readonly content: Uint8Array;
}

export class GuardRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Reserves the claim in the caller's transaction. Returns the reason for a refusal, or undefined on success. */
  take(claim: GuardClaim): 'not-higher' | 'other-content' | 'too-many-values' | undefined {
    const { id, count } = this.#history(claim);
    if (claim.kind === 'monotonic') {
      const { value, content, signed } = claim;
      const highest = this.#highest(id);
      if (highest === undefined || value > highest.value) {
        this.#putNumber(id, value, content);
        if (signed !== undefined) this.#deleteNumbersBelow(id, signed);
        return undefined;
      }
      if (value < highest.value || !isSame(highest.content, content)) return 'not-higher';
    } else {
      const known = this.#contentOf(id, claim.hash);
      if (known === undefined) {
        if (count >= claim.maxValues) return 'too-many-values';
        this.#putValue(id, claim.hash, claim.content);
        return undefined;
      }
      if (!isSame(known, claim.content)) return 'other-content';
    }
    this.#addReservations(id, claim, 1);
    return undefined;
  }

  /** The value is freed only when all reservations are released, because any other holder may have signed it. */
  giveBack(claim: GuardClaim): void {
    const { id } = this.#history(claim);
    this.#addReservations(id, claim, -1);
    if (claim.kind === 'monotonic') {
      this.#store
        .sql('DELETE FROM guard_number WHERE history = ? AND value = ? AND reservations <= 0')
        .run(id, claim.value);
      return;
    }
    const { changes } = this.#store
      .sql('DELETE FROM guard_value WHERE history = ? AND hash = ? AND reservations <= 0')
      .run(id, claim.hash);
    this.#store.sql('UPDATE guard_history SET count = count - ? WHERE id = ?').run(changes, id);
  }

  /** Adds the uses' missing values and stores the audit log progress. Returns the number added for each use. */
  absorb(uses: readonly LoggedGuards[], progress: number): readonly number[] {
    return this.#store.transaction(() => {
      new LogRows(this.#store).putProgress('guards', progress);
      return uses.map(
        ({ key, guards, content = UNKNOWN_CONTENT }) =>
          guards.filter((guard) => this.#addIfMissing({ ...guard, key }, content)).length,
      );
    });
  }

  /** Returns the number of values that `absorb` would add for each use. */
  lacking(uses: readonly LoggedGuards[]): readonly number[] {
    return uses.map(({ key, guards }) => guards.filter((guard) => this.#lacks({ ...guard, key })).length);
  }

  /** Like `absorb` without the progress: a cluster shares the values, but each broker has its own audit log. */
  add(uses: readonly LoggedGuards[]): void {
    this.#store.transaction(() => {
      for (const { key, guards, content = UNKNOWN_CONTENT } of uses)
        for (const guard of guards) this.#addIfMissing({ ...guard, key }, content);
    });
  }

  /** True if the claim's value is stored for the claim's content. */
  has(claim: GuardClaim): boolean {
    const id = this.#find(claim)?.id;
    if (id === undefined) return false;
    const content =
      claim.kind === 'unique' ? this.#contentOf(id, claim.hash) : this.#contentAt(id, claim.value);
    return content !== undefined && isSame(content, claim.content);
  }

  /**
   * Stores a claim that succeeded in lost records. It replaces a reservation for other content, which those records
   * released, and counts as one more holder, so that no other holder's release frees the value.
   */
  keep(claim: GuardClaim): void {
    const { id } = this.#history(claim);
    const update = 'ON CONFLICT DO UPDATE SET content = excluded.content, reservations = reservations + 1';
    if (claim.kind === 'monotonic') {
      this.#store
        .sql(`INSERT INTO guard_number (history, value, content) VALUES (?, ?, ?) ${update}`)
        .run(id, claim.value, claim.content);
    } else if (this.#contentOf(id, claim.hash) === undefined) {
      this.#putValue(id, claim.hash, claim.content);
    } else {
      this.#store
        .sql(`INSERT INTO guard_value (history, hash, content) VALUES (?, ?, ?) ${update}`)
        .run(id, claim.hash, claim.content);
    }
  }

  /** Returns the number of audit entries that the values are known to be consistent with. */
  progress(): number {
    return new LogRows(this.#store).progress('guards');
  }

  heads(): readonly GuardHead[] {
    const statement = this.#store.sql(
      `SELECT guard, key, kind, count, (SELECT max(value) FROM guard_number WHERE history = id) AS highest
       FROM guard_history ORDER BY id`,
    );
    statement.setReadBigInts(true);
    const rows = statement.all() as unknown as readonly {
      guard: string;
      key: string;
      kind: GuardValue['kind'];
      count: bigint;
      highest: bigint | null;
    }[];
    return rows.map(({ guard, key, kind, count, highest }) => ({
      guard: guard.slice(kind.length + 1),
      key,
      kind,
      count: Number(count),
      highest: highest ?? undefined,
    }));
  }

  #lacks(logged: GuardValue & { readonly key: string }): boolean {
    const id = this.#find(logged)?.id;
    if (id === undefined) return true;
    if (logged.kind === 'unique') return this.#contentOf(id, logged.hash) === undefined;
    const highest = this.#highest(id);
    return highest === undefined || highest.value < logged.value;
  }

  /** Adds the value if it is missing, and returns true if so. */
  #addIfMissing(logged: GuardValue & { readonly key: string }, content: Uint8Array): boolean {
    const { id } = this.#history(logged);
    if (logged.kind === 'unique') {
      if (this.#contentOf(id, logged.hash) !== undefined) return false;
      this.#putValue(id, logged.hash, content);
      return true;
    }
    const highest = this.#highest(id);
    if (highest !== undefined && highest.value >= logged.value) return false;
    this.#putNumber(id, logged.value, content);
    this.#deleteNumbersBelow(id, logged.value);
    return true;
  }

  #find({ guard, key, kind }: Pick<GuardHead, 'guard' | 'key' | 'kind'>): History | undefined {
    return this.#store
      .sql('SELECT id, count FROM guard_history WHERE guard = ? AND key = ?')
      .get(`${kind} ${guard}`, key) as History | undefined;
  }

  #history(of: Pick<GuardHead, 'guard' | 'key' | 'kind'>): History {
    const { guard, key, kind } = of;
    const row =
      this.#find(of) ??
      this.#store
        .sql('INSERT INTO guard_history (guard, key, kind, count) VALUES (?, ?, ?, 0) RETURNING id, count')
        .get(`${kind} ${guard}`, key, kind);
    return row as History;
  }

  #highest(history: number): (ContentRow & { readonly value: bigint }) | undefined {
    const statement = this.#store.sql(
      'SELECT value, content FROM guard_number WHERE history = ? ORDER BY value DESC LIMIT 1',
    );
    statement.setReadBigInts(true);
    return statement.get(history) as (ContentRow & { readonly value: bigint }) | undefined;
  }

  #contentAt(history: number, value: bigint): Uint8Array | undefined {
    const row = this.#store
      .sql('SELECT content FROM guard_number WHERE history = ? AND value = ?')
      .get(history, value) as ContentRow | undefined;
    return row?.content;
  }

  #putNumber(history: number, value: bigint, content: Uint8Array): void {
    this.#store
      .sql('INSERT INTO guard_number (history, value, content) VALUES (?, ?, ?)')
      .run(history, value, content);
  }

  #deleteNumbersBelow(history: number, value: bigint): void {
    this.#store.sql('DELETE FROM guard_number WHERE history = ? AND value < ?').run(history, value);
  }

  #contentOf(history: number, hash: Uint8Array): Uint8Array | undefined {
    const row = this.#store
      .sql('SELECT content FROM guard_value WHERE history = ? AND hash = ?')
      .get(history, hash) as ContentRow | undefined;
    return row?.content;
  }

  #putValue(history: number, hash: Uint8Array, content: Uint8Array): void {
    this.#store
      .sql('INSERT INTO guard_value (history, hash, content) VALUES (?, ?, ?)')
      .run(history, hash, content);
    this.#store.sql('UPDATE guard_history SET count = count + 1 WHERE id = ?').run(history);
  }

  #addReservations(history: number, claim: GuardClaim, count: number): void {
    if (claim.kind === 'monotonic') {
      this.#store
        .sql('UPDATE guard_number SET reservations = reservations + ? WHERE history = ? AND value = ?')
        .run(count, history, claim.value);
    } else {
      this.#store
        .sql('UPDATE guard_value SET reservations = reservations + ? WHERE history = ? AND hash = ?')
        .run(count, history, claim.hash);
    }
  }
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}
