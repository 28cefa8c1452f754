/** Check 1: what a workload holds still decrypts or verifies, unless an operator gave it up. */

import type { Limit } from './limits.ts';
import type { Model } from './model.ts';
import { hasSucceeded, type Item, mayHaveRun, type Use } from './outcome.ts';
import { DESTROY_AFTER, HOUR, KEYS, MINUTE, RECENT_READ } from './terms.ts';

/** The largest error of a simulated clock that a starting broker can mistake for a short downtime. */
const UNNOTICED_CLOCK_ERROR = 9 * HOUR;

interface Destruction {
  readonly order: number;
  readonly at: number;
  /** The options of `keys destroy`. */
  readonly options: string;
  /** False if the command succeeded without a warning about a recent read. */
  readonly mayHaveWarned: boolean;
  readonly refusedReads: Use[];
  /** Set if the deployment may have gone back to an earlier request for the same version. */
  rewoundBy?: Limit;
}

export class Holdings {
  items: Item[] = [];
  readonly destroyedVersions = new Set<string>();
  /** The last request to destroy each `KEY@VERSION`. */
  readonly destructions = new Map<string, Destruction>();
  readonly #model: Model;
  readonly #givenUp = new Set<string>();
  /** The last `order` at which some broker used each version by default. */
  readonly #currentUntil = new Map<string, number>();

  constructor(model: Model) {
    this.#model = model;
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

  isStillCurrent(version: string): void {
    this.#currentUntil.set(version, this.#model.order);
  }

  rewind(order: number, limit: Limit): void {
    for (const destruction of this.destructions.values()) {
      if (destruction.order > order) destruction.rewoundBy = limit;
    }
  }

  /** Returns the requests that made, or may have made, a ciphertext of the version that nobody has rewrapped. */
  outstanding(version: number): Use[] {
    const uses = this.#model.uses.filter(({ key }) => key === KEYS.data);
    const rewraps = uses.filter((use) => use.operation === 're-encrypt' && hasSucceeded(use));
    const rewrapped = new Set(rewraps.map(({ input }) => input.madeBy));
    const made = uses.filter((use) => use.operation !== 'decrypt' && mayHaveRun(use));
    return made.filter((use) => (use.response?.version ?? version) === version && !rewrapped.has(use));
  }

  /** Returns the decryptions and verifications that a version was asked for since `time` and its last rewrap. */
  readsSince(time: number, key: string, version: number, isRewrap = mayHaveRun): Use[] {
    const uses = this.#model.uses.filter(({ input }) => input?.key === key && input.version === version);
    const lastRewrap = uses.findLastIndex((use) => use.operation === 're-encrypt' && isRewrap(use));
    return uses.slice(lastRewrap + 1).filter(({ operation, at }) => operation !== 're-encrypt' && at > time);
  }

  /** Records a `keys destroy` that may have run. If it has, nothing may need the version any more. */
  scheduled(name: string, options: string, answer: { readWarning?: string } | undefined): void {
    const { order } = this.#model;
    const mayHaveWarned = answer === undefined || Boolean(answer.readWarning);
    this.destructions.set(name, { order, at: this.#model.now(), options, mayHaveWarned, refusedReads: [] });
    if (answer !== undefined) this.#checkUnneeded(name, 'is to be destroyed');
  }

  check(use: Use): void {
    const { input, operation, response, refusal, host } = use;
    if (input === undefined) return;
    if (input.key !== KEYS.code && refusal?.message.includes('destroy-scheduled')) {
      this.destructions.get(`${input.key}@${input.version}`)?.refusedReads.push(use);
    }
    if (operation !== 'decrypt' || response === undefined) return;
    if (Buffer.compare(response.plaintext, input.content) === 0) return;
    this.#model.verdicts.violation('data-unreadable', `${host} returned another plaintext`);
  }

  /** Call this when a broker shows that a version's destruction is scheduled. */
  checkScheduled(name: string, host: string): void {
    const { situation } = this.#model;
    const isCutOff = situation.foundedAt !== undefined && situation.withoutDatabaseSince(host) !== undefined;
    // A member with an older state learns of a cancellation from the database, and destroys nothing until then.
    const mayBeBehind = isCutOff && situation.has('recovery') && this.destructions.has(name);
    this.#checkWanted(name, mayBeBehind ? 'databaseOutage' : undefined);
  }

  /** Returns false if no operator asked for the version's destruction, or one cancelled it. */
  #checkWanted(name: string, limit?: Limit): boolean {
    const isWanted = this.#model.restrictions.stateOf(`destroy ${name}`) !== 'lifted';
    if (!isWanted) this.#lose(`a broker destroys ${name}, but nobody wants that`, limit);
    return isWanted;
  }

  /** Call this when a broker shows a version as destroyed. */
  destroyed(key: string, version: number): void {
    const name = `${key}@${version}`;
    if (this.destroyedVersions.has(name)) return;
    this.destroyedVersions.add(name);
    if (!this.#checkWanted(name)) return;
    const destruction = this.destructions.get(name);
    this.#checkWait(name, destruction);
    const refusedReads = destruction.options.includes('--despite-reads') ? [] : destruction.refusedReads;
    for (const read of refusedReads) this.#lose(`${name} is destroyed, but was still read`, read.unnoticed);
    this.#checkUnneeded(name, 'is destroyed');
    this.forget(key, version);
  }

  #checkWait(name: string, { at, rewoundBy }: Destruction): void {
    const earlyMs = at + DESTROY_AFTER - MINUTE - this.#model.now();
    if (earlyMs <= 0) return;
    const isClockError = earlyMs <= this.#model.clocks.wrongStarts * UNNOTICED_CLOCK_ERROR;
    this.#lose(
      `${name} is destroyed before its waiting period ends`,
      isClockError ? 'wrongClock' : rewoundBy,
    );
  }

  #checkUnneeded(name: string, fate: string): void {
    if (this.#givenUp.has(name)) return;
    const [key, version] = name.split('@');
    for (const use of this.#validJwts(key, Number(version))) {
      const limit = use.at <= this.#model.clocks.wrongUntil && 'wrongClock';
      this.#lose(`${name} ${fate}, but one of its JWTs is valid`, use.lostBy ? 'unknownJwts' : limit);
    }
    const acceptsMacs = key === KEYS.mac && this.destructions.get(name).options.includes('--despite-gaps');
    for (const item of this.of(key, Number(version))) {
      if (key === KEYS.code) this.#model.verdicts.excuse('oldSignatures');
      else if (acceptsMacs || item.isLeftBehind) this.#checkUnread(item, fate);
      else this.#lose(`${name} ${fate}, but a workload still needs it`, item.madeBy.unnoticed);
    }
  }

  #validJwts(key: string, version: number): Use[] {
    const { uses, now } = this.#model;
    const signed = uses.filter(
      (use) => use.key === key && use.response?.jwt && use.response.version === version,
    );
    return signed.filter(({ paidAt, fields }) => paidAt + (fields.lifetimeSeconds - 10) * 1000 > now());
  }

  /** No count includes an old copy or a MAC, so only its reads show that it is needed. */
  #checkUnread(item: Item, fate: string): void {
    const name = `${item.key}@${item.version}`;
    const { at, order, options, mayHaveWarned } = this.destructions.get(name);
    const since = at - RECENT_READ + MINUTE;
    const reads = this.readsSince(since, item.key, item.version).filter(
      (use) => use.input === item && hasSucceeded(use),
    );
    if (reads.length === 0) this.#model.verdicts.excuse('unreadCopies');
    for (const read of reads) {
      if (options.includes('--accept-reads') && read.order < order) continue;
      const text = `${name} ${fate}, but was read lately`;
      const precedesReplacement = read.order <= this.#currentUntil.get(name);
      if (!precedesReplacement) this.#lose(text, read.unnoticed);
      else if (mayHaveWarned) this.#lose(text, 'readBeforeReplacement');
      else this.#lose(`${text}, and nothing warned of it`, this.#model.mayHaveLosses && 'incompleteHistory');
    }
  }

  #lose(text: string, limit?: Limit): void {
    this.#model.verdicts.violationUnless(limit, 'data-destroyed', text);
  }
}
