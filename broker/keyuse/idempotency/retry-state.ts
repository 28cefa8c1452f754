/** Tracks the reservations, built content and token attempts of a request with a `request_id` across its retries. */

import { hash as digestNow, randomUUID } from 'node:crypto';
import type { Allowance } from '../../../policy/decision.ts';
import type { Attempt, EntryValue } from '../../audit/entry/entry.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { isUnacknowledged } from '../../state/sqlite/port.ts';
import { digestOfBody, type RequestAttempt, type RequestStore } from '../../state/tables/request-rows.ts';
import type { StateWriter, Write } from '../../state/tables/writes.ts';
import type { Call } from './call.ts';
import { type FoundTries, type LoggedRequests, triesOfGeneratedContent } from './first-entry.ts';
import type { RequestSecret } from './request-secret.ts';
import { rowOf, type StoredResult, storedRequest } from './stored-request.ts';

/** A `request_id` is long enough to avoid chance collisions and short enough to fit in every audit entry. */
export const MIN_REQUEST_ID_BYTES = 16;
export const MAX_REQUEST_ID_BYTES = 64;
/** Expects a row, and matches the body of none. */
const NO_DIGEST = '';

/** A request's reservations under the deciding rule, encoded as in audit entries. */
export interface ReservationRecord {
  /** The rule's digest from `allowanceDigest`. The reservations can be reused only while it is unchanged. */
  readonly costs: string;
  readonly rule: string;
  readonly charges: readonly EntryValue[];
  readonly guards: readonly EntryValue[];
  /** The approval use. `record` is the form that the audit entry cites. */
  readonly approval?: { readonly id: string; readonly use: number; readonly record: EntryValue } | undefined;
}

interface EarlierTries {
  /** Undefined if nothing was reserved or the record is no longer available. */
  readonly record?: ReservationRecord | undefined;
  /** The SHA-256 of built content that may have been signed. The request may not use any other content. */
  readonly content?: Uint8Array | undefined;
  /** Attempts that have not been audited yet. */
  readonly attempts: readonly Attempt[];
  /**
   * Set for a row of a cluster, whose writer can release it until this try takes it over. An entry that lists its
   * attempts counts as proof of its charges, so they are kept apart from `attempts`.
   */
  readonly borrowed?: { readonly attempts: readonly Attempt[] } | undefined;
  /** The entry that carries the charges. */
  readonly leafIndex?: number | undefined;
  /** True if that entry also describes the stored result. */
  readonly describesResult?: boolean | undefined;
  /** True if rate limit windows already include the request. If not, the retry is charged. */
  readonly isCounted: boolean;
  /** The rule whose limits counted the request. Set if only the audit log remembers the request. */
  readonly countedBy?: string | undefined;
}

/** The stores for idempotent requests. */
export interface IdempotencyStores {
  readonly store: Pick<RequestStore, 'find' | 'isOvertaken'>;
  /** True in a cluster, where other brokers write the same rows and the local replica can lag. */
  readonly isShared?: boolean;
  readonly writer: StateWriter;
  readonly logged: LoggedRequests;
  readonly secret: RequestSecret;
}

/** A result that was returned to the caller and can be returned again. */
export interface RepeatableResult {
  /** The memory that it occupies in addition to the response. */
  readonly bytes: number;
  /** Repeats the original checks for this caller, and audits the retry if they pass. @throws Failure */
  handOut(caller: Caller, call: Call): Promise<void>;
}

/** Base64url digests of all request fields except the id and `wait_for_approval`. */
export interface RequestDigests {
  readonly digest: string;
  /** The digest keyed with the request secret. Set while stored digests may have that form. */
  readonly keyedDigest?: string | undefined;
}

interface RequestKey extends RequestDigests {
  /** The caller's SPIFFE ID. Request ids are scoped to it. */
  readonly subject: string;
  /** In base64url, as in audit entries. */
  readonly id: string;
  /** True if a digest could confirm a guess at the request's input. Nothing about the request is then stored. */
  readonly isSecret: boolean;
}

/**
 * Decides whether a retry may reuse an earlier try's reservations. `ResponseCache` owns each instance. The request's
 * row is written atomically with its reservations, before the token call. A crash or a lost acknowledgement therefore
 * leaves either no reservation, or a record of it and of the content for the next try.
 */
export class RetryState implements RequestKey {
  readonly subject: string;
  readonly id: string;
  readonly digest: string;
  readonly keyedDigest: string | undefined;
  readonly isSecret: boolean;
  /** The time that the content is built for, in Unix milliseconds. */
  at: number;
  /** The random values in the built content, in the order requested. Every try uses the same ones. */
  readonly randoms: Uint8Array[] = [];
  earlier: EarlierTries | undefined;
  result: StoredResult | undefined;
  /** The key version of the last try, if known. */
  version: number | undefined;
  /**
   * Where the signed content comes from. The broker has `built` it for a key version from the request alone, or has
   * `generated` it with its own dates and random values. Content with other such values is another use.
   */
  origin: 'caller' | 'built' | 'generated' = 'caller';
  /** Counts the versions of the row that this process has produced. */
  revision = 0;
  /** Set once this process has returned a result. */
  released: RepeatableResult | undefined;
  readonly #memory: IdempotencyStores;
  #isLookedUp = false;
  #isStored = false;
  /** In a cluster, the condition for this try's writes. Set once the try relies on its row, or on the row's absence. */
  #try: RequestAttempt | undefined;
  /** True once this try knows that its row is durable. */
  #hasWritten = false;
  #record: ReservationRecord | undefined;
  #content: Uint8Array | undefined;
  #attempts: readonly Attempt[] = [];

  constructor(request: RequestKey, at: number, memory: IdempotencyStores) {
    this.subject = request.subject;
    this.id = request.id;
    this.digest = request.digest;
    this.keyedDigest = request.keyedDigest;
    this.isSecret = request.isSecret;
    this.at = at;
    this.#memory = memory;
  }

  /** The digest for the request's row and audit entry. Undefined if neither may hold one. */
  get storedDigest(): string | undefined {
    return this.isSecret ? undefined : this.digest;
  }

  get #idBytes(): Buffer {
    return Buffer.from(this.id, 'base64url');
  }

  #matches(stored: string): boolean {
    return stored === this.digest || stored === this.keyedDigest;
  }

  /** True if the full result is stored, even if the rule reserves nothing. */
  get isKept(): boolean {
    return this.result !== undefined;
  }

  /** The key version that a retry must use, if approvers approved that version or the built content names it. */
  get boundVersion(): number | undefined {
    const record = this.earlier?.record;
    if (record?.approval !== undefined) return this.version;
    if (this.origin === 'caller') return undefined;
    return this.isKept || record !== undefined ? this.version : undefined;
  }

  /**
   * Loads the state that outlives a restart or an eviction. Only uses that reserve or store something call it.
   * @throws Failure REQUEST_INVALID if the id belongs to a different request; BUSY if the state cannot be read
   */
  async lookUp(): Promise<void> {
    if (this.isSecret) return;
    if (this.#isLookedUp || this.earlier !== undefined) return;
    const { row, logged } = await this.#findEarlierTries().catch((cause: unknown) => {
      if (cause instanceof Failure && cause.reason === 'REQUEST_INVALID') throw cause;
      throw new Failure('BUSY', 'earlier attempts of this request cannot be looked up now', { cause });
    });
    this.#isLookedUp = true;
    if (row !== undefined) {
      this.at = row.at;
      this.version = row.version;
      this.randoms.splice(0, this.randoms.length, ...row.randoms);
      this.result = row.result;
      this.#isStored = true;
      this.#record = row.record;
      this.#content = row.content;
      this.#attempts = row.attempts;
    } else if (logged === undefined) return;
    this.earlier = {
      record: row?.record,
      content: row?.content,
      ...this.#unauditedAttempts(row, logged !== undefined),
      leafIndex: logged?.leafIndex,
      describesResult: logged?.describesResult,
      isCounted: logged !== undefined,
      countedBy: row?.record === undefined ? logged?.rule : undefined,
    };
  }

  async #findEarlierTries(): Promise<FoundTries> {
    const { store, logged } = this.#memory;
    const found = await store.find(this.subject, this.#idBytes);
    const row = found && storedRequest(found);
    this.#expectRow(found && digestOfBody(found));
    const indexed = logged.find(this.subject, this.id);
    if (row !== undefined && !this.#matches(Buffer.from(row.digest).toString('base64url'))) {
      throw requestIdReused();
    }
    if (indexed !== undefined && !this.#matches(indexed.digest)) throw requestIdReused();
    if (this.origin !== 'generated') return { row, logged: indexed };
    return await triesOfGeneratedContent(logged, indexed, row);
  }

  #unauditedAttempts(
    row: Pick<EarlierTries, 'attempts'> | undefined,
    isLogged: boolean,
  ): Pick<EarlierTries, 'attempts' | 'borrowed'> {
    if (row === undefined) return { attempts: [] };
    const attempts = isLogged ? [] : row.attempts;
    if (this.#memory.isShared === true) return { attempts: [], borrowed: { attempts } };
    return { attempts };
  }

  /** True if another broker has advanced the request. This try can write no more, and the row must be reloaded. */
  async isOvertaken(): Promise<boolean> {
    const by = this.#expectation;
    return by !== undefined && this.#memory.store.isOvertaken(this.subject, this.#idBytes, by);
  }

  /** Call it once the writes from `take` are durable. */
  noteWritten(): void {
    this.#hasWritten = this.#isStored;
  }

  /** A row that this try has written must still exist: another broker may have used it before it was pruned. */
  get #expectation(): RequestAttempt | undefined {
    const by = this.#try;
    if (by === undefined || !this.#hasWritten) return by;
    return { writer: by.writer, found: by.found ?? NO_DIGEST };
  }

  /** Prepends the attempts of a shared row. Call it only for a try that may have used the key, and so owns the row. */
  withBorrowedAttempts(attempts: readonly Attempt[]): readonly Attempt[] {
    const borrowed = this.earlier?.borrowed;
    return borrowed === undefined ? attempts : [...borrowed.attempts, ...attempts];
  }

  /** Takes over a shared row for a use without a token. Other uses do so in `beforeSend`. @throws Failure */
  async takeOver(): Promise<void> {
    if (this.earlier?.borrowed === undefined) return;
    // Nobody releases a row with a result.
    if (this.isKept) return;
    try {
      await this.#memory.writer.write(this.#put());
    } catch (cause) {
      throw cause instanceof Failure ? cause : new Failure('BUSY', 'the retry cannot be recorded', { cause });
    }
  }

  /** Returns the alternative whose earlier reservation this try can reuse, or undefined if it must make its own. */
  reusableAllowance(alternatives: readonly Allowance[]): Allowance | undefined {
    const { record, countedBy } = this.earlier ?? {};
    if (record !== undefined)
      return alternatives.find((allowance) => allowanceDigest(allowance) === record.costs);
    if (countedBy === undefined) return undefined;
    return alternatives.find(
      ({ rule, guards, quorum }) => rule === countedBy && guards.length === 0 && quorum === undefined,
    );
  }

  /** Records the reservations. Commit the returned writes atomically with the durable reservation. */
  take(record: ReservationRecord): readonly Write[] {
    this.#record = record;
    return this.#put();
  }

  /** Updates the record after this try has reserved something that an earlier try did not. */
  complete(record: ReservationRecord): void {
    if (this.earlier !== undefined) this.earlier = { ...this.earlier, record };
  }

  /**
   * Records the content and token. Commit the returned writes, if any, with the content's reservation, before the send.
   * @throws Failure POLICY_DENIED if an earlier try may have used different content
   */
  beforeSend(content: Uint8Array, token: string): readonly Write[] {
    // The request digest already covers caller-supplied content. That content may be secret, so its hash is not stored.
    if (this.origin !== 'caller') {
      const before = this.#content ?? this.earlier?.content;
      if (before !== undefined && !sameBytes(before, content)) throw retryContentDiffers();
      this.#content = Uint8Array.from(content);
    }
    if (!this.#isStored) return [];
    this.#attempts = [...this.#attempts, interrupted(token)];
    return this.#put();
  }

  /** Stores the result. Call it before writing the audit entry. */
  async keep(result: StoredResult): Promise<void> {
    const { revision } = this;
    const hasRow = this.#isStored;
    this.result = result;
    try {
      await this.#memory.writer.write(this.#put());
    } catch (error) {
      if (!isUnacknowledged(error)) this.revision = revision;
      // Without a row, no other try can sign this content, so a database outage need not withhold it.
      const isOutage = error instanceof Failure && error.reason === 'STATE_UNAVAILABLE';
      if (hasRow || !isOutage) throw error;
    }
  }

  /** Undoes this try's record. Commit the returned writes atomically with the release of its reservations. */
  forget(): readonly Write[] {
    // An earlier try's reservations remain.
    const isTaken = this.earlier !== undefined;
    const isChanged = this.#record !== this.earlier?.record;
    this.#record = this.earlier?.record;
    if (isTaken) return this.#isStored && isChanged ? this.#put() : [];
    this.#content = undefined;
    this.#attempts = [];
    if (!this.#isStored) return [];
    this.#isStored = false;
    const condition = this.#condition();
    this.#hasWritten = false;
    return [...condition, { kind: 'remove-request', subject: this.subject, id: this.#idBytes }];
  }

  /** Records a finished try that counts as a use. `leafIndex` is undefined if its entry could not be written. */
  used(
    record: ReservationRecord | undefined,
    attempts: readonly Attempt[],
    leafIndex: number | undefined,
  ): void {
    this.earlier = {
      record: record ?? this.earlier?.record,
      content: this.#content ?? this.earlier?.content,
      attempts: leafIndex === undefined ? attempts : [],
      leafIndex: this.earlier?.leafIndex ?? leafIndex,
      isCounted: true,
      countedBy: this.earlier?.countedBy,
    };
  }

  #expectRow(found: string | undefined): void {
    if (this.#memory.isShared === true) this.#try = { writer: randomUUID(), found };
  }

  #condition(): readonly Write[] {
    if (this.#try === undefined) this.#expectRow(undefined);
    const by = this.#expectation;
    return by === undefined ? [] : [{ kind: 'own-request', subject: this.subject, id: this.#idBytes, by }];
  }

  #put(): readonly Write[] {
    const digest = this.storedDigest;
    if (digest === undefined) return [];
    this.#isStored = true;
    this.revision++;
    const condition = this.#condition();
    const row = rowOf(
      {
        subject: this.subject,
        id: this.#idBytes,
        digest: Buffer.from(digest, 'base64url'),
        at: this.at,
        version: this.version,
        randoms: this.randoms,
        record: this.#record,
        content: this.#content,
        attempts: this.#attempts,
        result: this.result,
      },
      this.#try?.writer,
    );
    return [...condition, { kind: 'put-request', row }];
  }
}

/** Hashes a rule's limits, guards and quorum, so the digest changes only if the rule's demands do. */
export function allowanceDigest({ rule, limits, guards, quorum }: Allowance): string {
  const plain = JSON.stringify([rule, limits, guards, quorum ?? null], (_name, value: unknown) =>
    typeof value === 'bigint' ? `${value}n` : value,
  );
  return digestNow('sha256', plain, 'base64url');
}

export function requestIdReused(): Failure {
  return new Failure(
    'REQUEST_INVALID',
    'request_id was already used for a different request: choose a new one for each request',
  );
}

export function resultOfAnotherRun(): Failure {
  return new Failure(
    'POLICY_DENIED',
    'the result for this request_id belongs to another run: choose a new id',
    { because: 'request-id-reused' },
  );
}

export function retryContentDiffers(): Failure {
  return new Failure('POLICY_DENIED', 'a retry must use the identical bytes', {
    because: 'request-id-reused',
  });
}

/** An attempt with an unknown outcome, stored before the send in case the broker stops before the response. */
function interrupted(token: string): Attempt {
  return { token, outcome: 'failed', performed: 'unknown', reason: 'INTERRUPTED', micros: 0 };
}
