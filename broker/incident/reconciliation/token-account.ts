/** Reconciles all keys on one token against its usage count, and tracks the open findings. */

import type { CounterSource } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { Tally, type TokenMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import type { FindingKind } from '../../audit/tlog/reconciled/record.ts';
import { messageOf } from '../../base/unknown.ts';
import { optionalCode } from '../../common/optional-code.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import { CollectorWatch } from './collector-watch.ts';
import type { UsageCountSource } from './config.ts';
import { CountGaps, describeGaps } from './count-gaps.ts';
import { CounterReader, counterName } from './counter-reader.ts';
import { KeyAccount, type TallySnapshots } from './key-account.ts';
import type { Finding, KeyRow, TokenRecord } from './records.ts';
import type { Cursor } from './token-log.ts';
import { type Pause, whileTokenPaused } from './waiting.ts';

const UNUSED = new Tally();

export const loadTokenLogCode = optionalCode('usage logs', () => import('./token-log.ts'));

interface Reading {
  /** Undefined for a reading that need not wait for calls in flight. */
  readonly pause: Pause | undefined;
  /** False during an upgrade, when another process also uses the token. A count that is read then is discarded. */
  readonly isAlone: () => boolean;
  /** True if a caller awaits the result, which is then worth a pause for every used counter. */
  readonly isOnDemand: boolean;
}

function joined(...problems: readonly (string | undefined)[]): string | undefined {
  return problems.filter((problem) => problem !== undefined).join('; ') || undefined;
}

/** False if a line of a usage log is about another object, which shares the version's ID. */
function isOfType(version: KeyVersion | undefined, keyType: string | undefined): boolean {
  if (version === undefined || keyType === undefined) return true;
  const { type } = version.spec;
  return keyType === (type === 'hmac' || type === 'aes' ? type : 'asymmetric');
}

export class TokenAccount {
  readonly serial: string;
  readonly meter: TokenMeter;
  /** The token's latest name in lastmile.yaml. */
  name: string;
  /** `log PATH`, `counter ATTRIBUTE` or `counter API`. Undefined if broker bypass cannot be detected on this token. */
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
  readonly #gaps = new CountGaps();
  #collector: CollectorWatch;
  readonly #counters: CounterReader;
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
    this.#counters = new CounterReader(this, {
      versions: this.#versions,
      listKeys: () => this.#listKeys(),
      compare: (ckaId, counted, cut) => this.#compare(ckaId, counted, cut),
      countBroken: (ckaId) => this.#found('count-broken', ckaId, 1),
    });
    this.#collector = new CollectorWatch(now);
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
    this.#gaps.open = record.gaps;
    this.#collector.heard(record.heartbeat);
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

  /**
   * Notes that the token's count has lost a period, which leaves the token's keys unproven. `reason` is a clause.
   * The caller must also stop expecting the lost calls, with `KeyAccount.takeBaseline` or `forgiveMissing`.
   */
  noteGap(reason: string): void {
    this.#gaps.note(reason);
    this.since = undefined;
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
      count && (count.log === undefined ? `counter ${counterName(count.counter)}` : `log ${count.log}`),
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
    this.until = this.#collector.completeUntil(this.since, time);
    const delayMs = Math.max(count.delayMs, this.#collector.lagMs());
    if (began - (this.#interruptedAt ?? began) >= delayMs) this.#interruptedAt = undefined;
  }

  /** True if the token's log has a collector that has not yet vouched for the time `at` of the monotonic clock. */
  awaitsHeartbeat(at: number): boolean {
    return this.#collector.isBehind(at);
  }

  get hasLowCounter(): boolean {
    return this.source === `counter ${counterName('api')}` && this.#counters.hasLowCounter;
  }

  /** Describes the unacknowledged gaps in the token's count, if any. */
  get gap(): string | undefined {
    return describeGaps(this.#gaps.open);
  }

  get readProblem(): string | undefined {
    return this.#readProblem;
  }

  /** Describes the broker's calls that the token's count lacks, if any. */
  get shortfall(): string | undefined {
    const observed = [...this.#accounts].filter(([ckaId]) => !this.#collector.isUnobserved(ckaId));
    const behind = observed.reduce((sum, [, account]) => sum + account.behind, 0);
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
    this.#gaps.open = undefined;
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
    const { serial: token, name, source, since, until } = this;
    const gapPeriod = this.#gaps.period();
    const problem = joined(this.#readProblem, gapPeriod.problem, this.shortfall);
    const position = { gaps: this.#gaps.open, cursor: this.#cursor, heartbeat: this.#collector.heartbeat };
    const periods = new Map([...this.#accounts].map(([ckaId, account]) => [ckaId, account.period()]));
    const keys = [...new Set([...periods.keys(), ...this.#open.keys()])].flatMap((ckaId): KeyRow[] => {
      const balance = source === undefined ? undefined : this.#accounts.get(ckaId)?.balance();
      const row = { ...periods.get(ckaId)?.counts, ...balance, open: this.#open.get(ckaId) };
      if (Object.values(row).every((value) => value === undefined)) return [];
      return [{ ...row, ckaId, key: this.#versions.get(ckaId)?.id }];
    });
    const interrupted = (source !== undefined && this.#interruptedAt !== undefined) || undefined;
    return {
      record: { token, name, source, since, until, problem, ...position, interrupted, keys },
      recorded: () => {
        gapPeriod.recorded();
        for (const { recorded } of periods.values()) recorded();
      },
    };
  }

  /**
   * Resets the reading state if the source changed, because counts from different sources are not comparable.
   * The new `since` tells dossiers that a period was not compared.
   */
  #setSource(source: string | undefined): void {
    if (source === this.source) return;
    this.source = source;
    this.since = this.until = this.#cursor = this.#readProblem = undefined;
    this.#collector = new CollectorWatch(this.#now);
    for (const account of this.#accounts.values()) {
      account.counter = undefined;
      account.writeOff();
    }
  }

  async #readLog(path: string, delayMs: number, reading: Reading): Promise<void> {
    const { TokenLog } = await loadTokenLogCode();
    await using opened = new AsyncDisposableStack();
    const take = async () => opened.use(await TokenLog.open(path));
    const {
      taken: log,
      cutOf,
      now,
    } = await this.#cut(take, () => this.meter.tallies.keys(), delayMs, reading);
    this.#listKeys();
    // Count only the broker's objects. Other applications may use their own objects on the same token.
    const counted = new Map([...this.#accounts.keys()].map((ckaId) => [ckaId, 0]));
    const read = await log.read(this.#cursor, this.serial, (ckaId, keyType) => {
      const before = counted.get(ckaId);
      if (before !== undefined && isOfType(this.#versions.get(ckaId), keyType)) {
        counted.set(ckaId, before + 1);
      }
    });
    const { cursor, isNew, unreadableLines, heartbeat, gaps } = read;
    // Do not await below. A record must see the cursor and the balances both before this reading, or both after it.
    this.#found('count-broken', '', unreadableLines + Number(isNew && this.#cursor !== undefined));
    if (isNew) this.since = undefined;
    this.#cursor = cursor;
    this.#collector.heard(heartbeat);
    for (const reason of gaps) this.noteGap(reason);
    // Calls since the latest heartbeat are not overdue, however long the collector is silent.
    const lagMs = Math.max(delayMs, this.#collector.read(now, gaps.length > 0));
    for (const [ckaId, calls] of counted) {
      const account = this.account(ckaId);
      const cut = { ...cutOf(ckaId), delayMs: lagMs };
      if (this.#wasForeign(ckaId) || isNew) account.takeBaseline();
      if (gaps.length > 0) account.forgiveMissing(cut);
      this.#compare(ckaId, calls, cut);
      this.#collector.compared(ckaId, account.totals().token, account.behind);
    }
    this.#readProblem = joined(this.#collector.silence(delayMs), this.#unobserved());
  }

  /** True if the log may have uses of the object from before the broker imported it. Ask once for each reading. */
  #wasForeign(ckaId: string): boolean {
    const version = this.#versions.get(ckaId);
    if (version === undefined) return true;
    if (this.#adopted.has(ckaId)) return false;
    this.#adopted.add(ckaId);
    return ['bound', 'adopted'].includes(version.provenance) && version.createdAt >= (this.until ?? '');
  }

  #unobserved(): string | undefined {
    const keys = [...this.#versions]
      .filter(([ckaId, { state }]) => !isDestroyedOrDestroying(state) && this.#collector.isUnobserved(ckaId))
      .map(([, { id }]) => id);
    if (keys.length === 0) return undefined;
    return `cannot be detected for keys that its log does not name by their CKA_ID: ${keys.length}, such as ${keys[0]}`;
  }

  async #readCounters(source: CounterSource, delayMs: number, reading: Reading): Promise<void> {
    this.#readProblem = await this.#counters.read(source, reading.isOnDemand, (take, ckaIds, needsPause) =>
      this.#cut(take, () => ckaIds, delayMs, { ...reading, pause: needsPause ? reading.pause : undefined }),
    );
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
      return { taken, cutOf, now };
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
