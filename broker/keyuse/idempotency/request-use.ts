/**
 * One request that carries an id, over all its tries: what was taken for it, what it is built of, what tokens were asked.
 */

import { hash as digestNow, randomUUID } from 'node:crypto';
import type { Allowance } from '../../../policy/decision.ts';
import type { Attempt, EntryValue } from '../../audit/entry/entry.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { digestOfBody, type RequestStore, type RequestTry } from '../../state/tables/request-rows.ts';
import type { StateWriter, Write } from '../../state/tables/writes.ts';
import type { Call } from './call.ts';
import { rowOf, type StoredResult, storedRequest } from './stored-request.ts';

/** Bytes of a `request_id`: too many to be chosen twice by chance, few enough to stand in every entry. */
export const MIN_REQUEST_ID_BYTES = 16;
export const MAX_REQUEST_ID_BYTES = 64;

/** What a request has taken under the rule that decided, in the form in which entries tell it. */
export interface CostRecord {
  /** `costsOf` the rule: what was taken counts only while the rule still means the same. */
  readonly costs: string;
  readonly rule: string;
  readonly charges: readonly EntryValue[];
  readonly guards: readonly EntryValue[];
  /** The use of an approval; `record` as its entry cites it. */
  readonly approval?: { readonly id: string; readonly use: number; readonly record: EntryValue } | undefined;
}

/** What earlier tries of a request have left behind. */
interface Earlier {
  /** Undefined: nothing had to be taken, or it is not known any more what. */
  readonly record?: CostRecord | undefined;
  /** SHA-256 of what was built and may have been used: nothing else is used for this request. */
  readonly content?: Uint8Array | undefined;
  /** Those that no entry tells of yet. */
  readonly attempts: readonly Attempt[];
  /** Leaf index of the entry that tells of the use. */
  readonly leafIndex?: number | undefined;
  /** Windows have counted it: in this life of the broker, or from the log. Otherwise who goes on with it takes them anew. */
  readonly isCounted: boolean;
  /** Of the rule, where the log alone remembers: its limits have counted the request. */
  readonly countedBy?: string | undefined;
}

/** Entries of requests that had limits to count or more, found by who asked under which id. */
interface LoggedRequests {
  find(
    subject: string,
    id: string,
  ): { readonly leafIndex: number; readonly digest: string; readonly rule: string } | undefined;
}

/** What is known of requests that carry an id, and what makes their digests. */
export interface RequestMemory {
  readonly store: Pick<RequestStore, 'find' | 'isOvertaken'>;
  /** Other brokers write these rows too, and this one may not have seen that yet. */
  readonly isShared?: boolean;
  readonly writer: StateWriter;
  readonly logged: LoggedRequests;
  readonly secret: Uint8Array;
}

/** A result that was released. */
export interface Released {
  /** What it keeps in memory beside the answer. */
  readonly bytes: number;
  /** Whether this caller may have it once more, judged as it was at first; on record when it may. @throws Failure */
  handOut(caller: Caller, call: Call): Promise<void>;
}

/** Which request this is, as its caller names it. */
interface RequestName {
  /** SPIFFE ID: another workload's requests are others. */
  readonly subject: string;
  /** As entries have it: base64url. */
  readonly id: string;
  /** Likewise. Of the request's fields but its id and whether it would wait, made with the broker's secret. */
  readonly digest: string;
}

/**
 * Answers whether a try may use what an earlier one took.
 *
 * Owned by `Answers`, which lets one try run at a time, and handed to a use as `call.request`. What it has to write is
 * written together with what is taken, before a token is asked: a crash at any moment leaves either nothing taken, or a
 * record of what was taken and for which bytes. So does an answer of the store that gets lost: the next try looks it up.
 */
export class RequestUse implements RequestName {
  readonly subject: string;
  readonly id: string;
  readonly digest: string;
  /** Milliseconds of the Unix epoch: the moment for which its content is built. */
  at: number;
  /** What was drawn for what is built, in the order in which its builder asks: the same for every try. */
  readonly randoms: Uint8Array[] = [];
  earlier: Earlier | undefined;
  result: StoredResult | undefined;
  /** Of the key, that the last try was for. Undefined: not known yet. */
  version: number | undefined;
  /** The broker builds what is used: other bytes, of another moment or with another serial, are another use. */
  isBuilt = false;
  /** Its result; undefined: none was released, by this life of the broker. */
  released: Released | undefined;
  readonly #memory: Omit<RequestMemory, 'secret'>;
  #isLookedUp = false;
  #isStored = false;
  /** Among several brokers, once it has gone by its row or by there being none. */
  #try: RequestTry | undefined;
  #record: CostRecord | undefined;
  #content: Uint8Array | undefined;
  #attempts: readonly Attempt[] = [];

  constructor({ subject, id, digest }: RequestName, at: number, memory: Omit<RequestMemory, 'secret'>) {
    this.subject = subject;
    this.id = id;
    this.digest = digest;
    this.at = at;
    this.#memory = memory;
  }

  /** As the state has it. */
  get #stored(): { readonly subject: string; readonly id: Buffer; readonly digest: Buffer } {
    const { subject, id, digest } = this;
    return { subject, id: Buffer.from(id, 'base64url'), digest: Buffer.from(digest, 'base64url') };
  }

  /** Its result is kept whole, whatever its rule costs. */
  get isKept(): boolean {
    return this.result !== undefined;
  }

  /**
   * The version of the key that a further try is for, whichever is in use then: people have agreed to that one, or what was built
   * names it. Undefined: any.
   */
  get boundVersion(): number | undefined {
    const record = this.earlier?.record;
    const isBound = record?.approval !== undefined || (this.isBuilt && (this.isKept || record !== undefined));
    return isBound ? this.version : undefined;
  }

  /**
   * What is durable of it, from before the broker started or from before it was forgotten. For uses that take something
   * or keep a result: whatever takes nothing asks no store.
   *
   * @throws Failure REQUEST_INVALID when it was another request; BUSY when nobody can say
   */
  async lookUp(): Promise<void> {
    if (this.#isLookedUp || this.earlier !== undefined) return;
    const { subject, id, digest } = this.#stored;
    let row: ReturnType<typeof storedRequest> | undefined;
    let logged: ReturnType<LoggedRequests['find']>;
    try {
      const found = await this.#memory.store.find(subject, id);
      row = found && storedRequest(found);
      this.#goBy(found && digestOfBody(found));
      logged = this.#memory.logged.find(subject, this.id);
    } catch (cause) {
      throw new Failure('BUSY', 'what was done for this request before cannot be looked up now', { cause });
    }
    if (
      (row !== undefined && !sameBytes(row.digest, digest)) ||
      (logged !== undefined && logged.digest !== this.digest)
    )
      throw anotherRequest();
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
      attempts: logged === undefined ? (row?.attempts ?? []) : [],
      leafIndex: logged?.leafIndex,
      isCounted: logged !== undefined,
      countedBy: row?.record === undefined ? logged?.rule : undefined,
    };
  }

  /** Whether another broker has gone on with it: nothing can be written for this one any more, and it has to be looked up anew. */
  async isOvertaken(): Promise<boolean> {
    if (this.#try === undefined) return false;
    return this.#memory.store.isOvertaken(this.subject, this.#stored.id, this.#try);
  }

  /** The alternative under which an earlier try took what this one needs; undefined: it takes its own. */
  again(alternatives: readonly Allowance[]): Allowance | undefined {
    const { record, countedBy } = this.earlier ?? {};
    if (record !== undefined) return alternatives.find((allowance) => costsOf(allowance) === record.costs);
    if (countedBy === undefined) return undefined;
    return alternatives.find(
      ({ rule, guards, quorum }) => rule === countedBy && guards.length === 0 && quorum === undefined,
    );
  }

  /** To be written together with what is taken that outlives the broker. */
  take(record: CostRecord): readonly Write[] {
    this.#record = record;
    return this.#put();
  }

  /** An earlier try took less than its rule asks for, and the rest is taken now. */
  complete(record: CostRecord): void {
    if (this.earlier !== undefined) this.earlier = { ...this.earlier, record };
  }

  /**
   * The next frame may use this content, at this token. To be written before it leaves, together with what the content
   * costs; nothing, where nothing is known of the request that outlives the broker.
   *
   * @throws Failure POLICY_DENIED when other content may have been used
   */
  leave(content: Uint8Array, token: string): readonly Write[] {
    // What is not built is what was asked for, which the digest of the request tells; and digests of secrets are not kept.
    if (this.isBuilt) {
      const before = this.#content ?? this.earlier?.content;
      if (before !== undefined && !sameBytes(before, content)) throw onlyIdentical();
      this.#content = Uint8Array.from(content);
    }
    if (!this.#isStored) return [];
    this.#attempts = [...this.#attempts, interrupted(token)];
    return this.#put();
  }

  /** Keeps what came out, before its entry is written. */
  async keep(result: StoredResult): Promise<void> {
    this.result = result;
    await this.#memory.writer.write(this.#put());
  }

  /** What this try took was given back: it never was. To be written together with that. */
  forget(): readonly Write[] {
    // What an earlier try took is still taken.
    const isTaken = this.earlier !== undefined;
    const isChanged = this.#record !== this.earlier?.record;
    this.#record = this.earlier?.record;
    if (isTaken) return this.#isStored && isChanged ? this.#put() : [];
    this.#content = undefined;
    this.#attempts = [];
    if (!this.#isStored) return [];
    this.#isStored = false;
    return [...this.#condition(), { kind: 'remove-request', subject: this.subject, id: this.#stored.id }];
  }

  /** A try is over whose use counts, whatever came of it. `leafIndex`: of its entry; undefined: none could be written. */
  used(record: CostRecord | undefined, attempts: readonly Attempt[], leafIndex: number | undefined): void {
    this.earlier = {
      record: record ?? this.earlier?.record,
      content: this.#content ?? this.earlier?.content,
      attempts: leafIndex === undefined ? attempts : [],
      leafIndex: this.earlier?.leafIndex ?? leafIndex,
      isCounted: true,
      countedBy: this.earlier?.countedBy,
    };
  }

  #goBy(found: string | undefined): void {
    if (this.#memory.isShared === true) this.#try = { writer: randomUUID(), found };
  }

  #condition(): readonly Write[] {
    if (this.#try === undefined) this.#goBy(undefined);
    const by = this.#try;
    return by === undefined ? [] : [{ kind: 'own-request', subject: this.subject, id: this.#stored.id, by }];
  }

  #put(): readonly Write[] {
    this.#isStored = true;
    const condition = this.#condition();
    const row = rowOf(
      {
        ...this.#stored,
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

/** What a rule asks of a request, as a digest: the same as long as the rule means the same for it. */
export function costsOf({ rule, limits, guards, quorum }: Allowance): string {
  const plain = JSON.stringify([rule, limits, guards, quorum ?? null], (_name, value: unknown) =>
    typeof value === 'bigint' ? `${value}n` : value,
  );
  return digestNow('sha256', plain, 'base64url');
}

export function anotherRequest(): Failure {
  return new Failure(
    'REQUEST_INVALID',
    'request_id names another request: choose a new one for each request',
  );
}

export function onlyIdentical(): Failure {
  return new Failure('POLICY_DENIED', 'only the identical bytes may be tried again');
}

/** Of a frame that left before the broker ended: nobody knows what became of it. */
function interrupted(token: string): Attempt {
  return { token, outcome: 'failed', performed: 'unknown', reason: 'INTERRUPTED', micros: 0 };
}
