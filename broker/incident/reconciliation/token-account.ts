/** Reconciles all keys on one token against its usage count, and tracks the open findings. */

import { Tally, type TokenMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import type { FindingKind } from '../../audit/tlog/reconciled/record.ts';
import { optionalCode } from '../../common/optional-code.ts';
import { messageOf } from '../../common/unknown.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import type { UsageCountSource } from './config.ts';
import { KeyAccount, type TallySnapshots } from './key-account.ts';
import type { Finding, KeyRow, TokenRecord } from './records.ts';
import type { Cursor } from './token-log.ts';
import { type Pause, resultWithin, whileTokenPaused } from './waiting.ts';

/** Each counter costs a round trip to the HSM, which blocks the worker. */
const COUNTERS_PER_BATCH = 16;
const COUNTERS_MS = 5000;
const UNUSED = new Tally();

export const loadTokenLogCode = optionalCode('usage logs', () => import('./token-log.ts'));

interface Reading {
  readonly pause: Pause;
  /** False during an upgrade, when another process also uses the token. A count that is read then is discarded. */
  readonly isAlone: () => boolean;
}

export class TokenAccount {
  readonly serial: string;
  readonly meter: TokenMeter;
  /** The token's latest name in lastmile.yaml. */
  name: string;
  /** `log PATH` or `counter ATTRIBUTE`. Undefined if broker bypass cannot be detected on this token. */
  source: string | undefined;
  /** RFC 3339 times of the first and the latest reading of `source`. */
  since: string | undefined;
  until: string | undefined;
  readonly unrecorded: (Finding & { readonly after: string | undefined })[] = [];
  readonly #catalog: Pick<KeyCatalog, 'all'>;
  readonly #now: () => number;
  /** These three maps are keyed by CKA_ID. */
  readonly #accounts = new Map<string, KeyAccount>();
  readonly #versions = new Map<string, KeyVersion>();
  readonly #open = new Map<string, Partial<Record<FindingKind, number>>>();
  /** Objects seen in the catalog at an earlier reading. A backward clock step must not make them look new. */
  readonly #adopted = new Set<string>();
  #cursor: Cursor | undefined;
  #readProblem: string | undefined;
  /** When this broker learned that one of its processes exited without recording its calls to the token. */
  #interruptedAt: number | undefined;

  /** `now` returns milliseconds of a monotonic clock. */
  constructor(serial: string, meter: TokenMeter, catalog: Pick<KeyCatalog, 'all'>, now: () => number) {
    this.serial = serial;
    this.name = serial;
    this.meter = meter;
    this.#catalog = catalog;
    this.#now = now;
  }

  account(ckaId: string): KeyAccount {
    let account = this.#accounts.get(ckaId);
    if (account === undefined) {
      account = new KeyAccount(this.meter.of(ckaId));
      this.#accounts.set(ckaId, account);
    }
    return account;
  }

  restore(record: TokenRecord): void {
    ({ name: this.name, source: this.source, since: this.since, until: this.until } = record);
    this.#cursor = record.cursor;
    if (record.interrupted === true) this.interrupt();
    for (const row of record.keys) {
      if (row.ckaId !== '') this.account(row.ckaId).restore(row);
      if (row.open !== undefined) this.#open.set(row.ckaId, { ...row.open });
    }
    this.#listKeys();
  }

  interrupt(): void {
    this.#interruptedAt = this.#now();
  }

  /** Compares entries with the workers' reports so far. `graceMs` is how long a request may lack its entry. */
  compareWorkers(graceMs: number): void {
    this.#listKeys();
    for (const [ckaId, account] of this.#accounts) {
      this.#found('worker-differs', ckaId, account.compareWorker());
      this.#found('no-entry', ckaId, account.compareEntries(this.#now(), graceMs));
    }
  }

  /** A failed reading sets `problem`, and the next reading catches up. */
  async compareToken(count: UsageCountSource | undefined, reading: Reading): Promise<void> {
    this.#setSource(
      count && (count.log === undefined ? `counter 0x${count.counter.toString(16)}` : `log ${count.log}`),
    );
    if (count === undefined) return;
    const [began, time] = [this.#now(), new Date().toISOString()];
    try {
      if (count.log === undefined) await this.#readCounters(count.counter, count.delayMs, reading);
      else await this.#readLog(count.log, count.delayMs, reading);
    } catch (error) {
      this.#readProblem = `its count cannot be read: ${(messageOf(error)).slice(0, 256)}`;
      return;
    }
    this.since ??= time;
    this.until = time;
    if (began - (this.#interruptedAt ?? began) >= count.delayMs) this.#interruptedAt = undefined;
  }

  /** The reason why a broker bypass could go undetected despite the token's count, if any. */
  get problem(): string | undefined {
    return [this.#readProblem ?? [], this.shortfall ?? []].flat().join('; ') || undefined;
  }

  get readProblem(): string | undefined {
    return this.#readProblem;
  }

  /** Describes the broker's calls that the token's count lacks, if any. */
  get shortfall(): string | undefined {
    const behind = [...this.#accounts.values()].reduce((sum, account) => sum + account.behind, 0);
    if (behind === 0) return undefined;
    return `its count lacks ${behind} of the broker’s own calls, which can hide as many bypasses: the count has stopped, was edited, or needs a longer \`delay\``;
  }

  /** Unacknowledged findings, summed by key and kind. */
  get findings(): readonly Finding[] {
    return [...this.#open].flatMap(([ckaId, open]) =>
      Object.entries(open).map(([kind, count]) => this.#finding(kind as FindingKind, ckaId, count)),
    );
  }

  acknowledge(): void {
    this.#open.clear();
    for (const account of this.#accounts.values()) account.writeOff();
  }

  totals() {
    return [...this.#accounts]
      .filter(([, account]) => Object.values(account.totals()).some((count) => count > 0))
      .map(([ckaId, account]) => ({
        key: this.#versions.get(ckaId)?.id ?? ckaId,
        ckaId,
        ...account.totals(),
      }));
  }

  /** Returns a snapshot record, and a callback to run once it is durable. */
  record(): { readonly record: TokenRecord; readonly recorded: () => void } {
    const { serial: token, name, source, since, until, problem } = this;
    const periods = new Map([...this.#accounts].map(([ckaId, account]) => [ckaId, account.period()]));
    const keys = [...new Set([...periods.keys(), ...this.#open.keys()])].flatMap((ckaId): KeyRow[] => {
      const balance = source === undefined ? undefined : this.#accounts.get(ckaId)?.balance();
      const row = { ...periods.get(ckaId)?.counts, ...balance, open: this.#open.get(ckaId) };
      if (Object.values(row).every((value) => value === undefined)) return [];
      return [{ ...row, ckaId, key: this.#versions.get(ckaId)?.id }];
    });
    const interrupted = (source !== undefined && this.#interruptedAt !== undefined) || undefined;
    return {
      record: { token, name, source, since, until, problem, cursor: this.#cursor, interrupted, keys },
      recorded: () => {
        for (const { recorded } of periods.values()) recorded();
      },
    };
  }

  /** Resets the reading state if the source changed, because counts from different sources are not comparable. */
  #setSource(source: string | undefined): void {
    if (source === this.source) return;
    this.source = source;
    this.since = this.until = this.#cursor = this.#readProblem = undefined;
    for (const account of this.#accounts.values()) {
      account.counter = undefined;
      account.writeOff();
    }
  }

  async #readLog(path: string, delayMs: number, reading: Reading): Promise<void> {
    const { TokenLog } = await loadTokenLogCode();
    await using opened = new AsyncDisposableStack();
    const take = async () => opened.use(await TokenLog.open(path));
    const { taken: log, cutOf } = await this.#cut(take, () => this.meter.tallies.keys(), delayMs, reading);
    this.#listKeys();
    // Count only the broker's objects. Other applications may use their own objects on the same token.
    const counted = new Map([...this.#accounts.keys()].map((ckaId) => [ckaId, 0]));
    const { cursor, isNew, unreadableLines } = await log.read(this.#cursor, this.serial, (ckaId) => {
      const before = counted.get(ckaId);
      if (before !== undefined) counted.set(ckaId, before + 1);
    });
    // Do not await below. A record must see the cursor and the balances both before this reading, or both after it.
    this.#found('count-broken', '', unreadableLines + Number(isNew && this.#cursor !== undefined));
    if (isNew) this.since = undefined;
    this.#cursor = cursor;
    this.#readProblem = undefined;
    for (const [ckaId, calls] of counted) {
      const version = this.#versions.get(ckaId);
      // Ignore uses of an object from before the broker imported it.
      const wasForeign =
        version === undefined ||
        (['bound', 'adopted'].includes(version.provenance) &&
          version.createdAt >= (this.until ?? '') &&
          !this.#adopted.has(ckaId));
      if (version !== undefined) this.#adopted.add(ckaId);
      if (isNew || wasForeign) this.account(ckaId).takeBaseline();
      this.#compare(ckaId, calls, cutOf(ckaId));
    }
  }

  async #readCounters(attribute: number, delayMs: number, reading: Reading): Promise<void> {
    this.#listKeys();
    const wanted = [...this.#versions]
      .filter(([, { state }]) => !isDestroyedOrDestroying(state))
      .map(([ckaId]) => ckaId);
    const without: string[] = [];
    for (let at = 0; at < wanted.length; at += COUNTERS_PER_BATCH) {
      const ckaIds = wanted.slice(at, at + COUNTERS_PER_BATCH);
      // Use the oldest worker, because a replacement worker may not have bound every key yet.
      const take = () => resultWithin(COUNTERS_MS, [...this.meter.workers][0]?.count({ attribute, ckaIds }));
      const { taken: counters, cutOf } = await this.#cut(take, () => ckaIds, delayMs, reading);
      if (counters === undefined) throw new Error('no worker responds');
      for (const ckaId of ckaIds) {
        const counter = counters.get(ckaId);
        if (counter === undefined) without.push(this.#versions.get(ckaId)!.id);
        else this.#compareCounter(ckaId, counter, cutOf(ckaId));
      }
    }
    if (without.length > 0 && without.length === wanted.length) throw new Error('no key has that counter');
    this.#readProblem =
      without.length === 0
        ? undefined
        : `not observable for keys without a counter: ${without.length}, such as ${without[0]}`;
  }

  #compareCounter(ckaId: string, counter: number, cut: TallySnapshots): void {
    const account = this.account(ckaId);
    const counted = counter - (account.counter ?? counter);
    if (counted < 0) this.#found('count-broken', ckaId, 1);
    if (counted < 0 || account.counter === undefined) account.takeBaseline();
    account.counter = counter;
    this.#compare(ckaId, Math.max(0, counted), cut);
  }

  /** Reads the token's count between two snapshots of the tallies. */
  #cut<T>(take: () => Promise<T>, ckaIds: () => Iterable<string>, delayMs: number, reading: Reading) {
    const copy = () => new Map([...ckaIds()].map((ckaId) => [ckaId, { ...this.meter.of(ckaId) }]));
    return whileTokenPaused(this.meter, reading.pause, async () => {
      const [before, now] = [copy(), this.#now()];
      const taken = await take();
      const after = copy();
      if (!reading.isAlone()) throw new Error('an upgrade is under way');
      const cutOf = (ckaId: string): TallySnapshots => ({
        before: before.get(ckaId) ?? UNUSED,
        after: after.get(ckaId) ?? UNUSED,
        now,
        delayMs,
      });
      return { taken, cutOf };
    });
  }

  #compare(ckaId: string, counted: number, cut: TallySnapshots): void {
    const kind = this.#interruptedAt === undefined ? 'around-the-broker' : 'undecided';
    this.#found(kind, ckaId, this.account(ckaId).compareToken(counted, cut), this.until);
  }

  #found(kind: FindingKind, ckaId: string, count: number, after?: string): void {
    if (count === 0) return;
    const open = this.#open.get(ckaId);
    this.#open.set(ckaId, { ...open, [kind]: (open?.[kind] ?? 0) + count });
    this.unrecorded.push({ ...this.#finding(kind, ckaId, count), after });
  }

  #finding(kind: FindingKind, ckaId: string, count: number): Finding {
    return { kind, serial: this.serial, token: this.name, ckaId, key: this.#versions.get(ckaId), count };
  }

  /** Lists key versions in every state, because use of a retired version is the most suspicious. */
  #listKeys(): void {
    for (const version of this.#catalog.all())
      for (const { tokenSerial, ckaId } of everyObject(version))
        if (tokenSerial === this.serial) this.#versions.set(ckaId, version);
    for (const ckaId of [...this.#versions.keys(), ...this.meter.tallies.keys()]) this.account(ckaId);
  }
}
