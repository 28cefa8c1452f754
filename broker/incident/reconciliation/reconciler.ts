/** Periodically compares the audit log with worker and token counts, and carries the balances across restarts. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { UseMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { SerialWork } from '../../base/serial-work.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../keys/key-state.ts';
import type { ReconciliationConfig } from './config.ts';
import { STALE_COUNTER_MS } from './counter-reader.ts';
import { callsOfSelfTest, callsOfUse, type OnCalls } from './entry-calls.ts';
import { type Finding, findingEntry, lastRecord, recordEntries, stateOf } from './records.ts';
import { TokenAccount } from './token-account.ts';
import { type Pause, resultWithin } from './waiting.ts';

interface ReconcilerOptions {
  readonly audit: Pick<Sequencer, 'append' | 'size' | 'reader'>;
  readonly catalog: Pick<KeyCatalog, 'all' | 'find' | 'versions'>;
  readonly meter: UseMeter;
  /** The tokens in lastmile.yaml. `serial` is undefined until the token is first reached. */
  readonly tokens: () => readonly { name: string; serial: string | undefined; pause: Pause }[];
  /** Resolves when the named token has no self-test pending. */
  readonly selfTestsEnded?: (token: string) => Promise<void>;
  /** `entryGraceMs` is the maximum time between a request to a worker and its audit entry. */
  readonly settings: () => ReconciliationConfig & { readonly entryGraceMs: number };
  readonly logKey: string;
  /** Size of the log before `meter` began to count, or when this broker took over the log in an upgrade. */
  readonly firstLeaf: number;
  /** True after an upgrade. `meter` then includes the self-tests run while the predecessor was serving. */
  readonly isSuccessor: boolean;
  /** Receives each finding once, even if the audit log cannot be written. */
  readonly onFindings: (findings: readonly Finding[]) => void;
  readonly log: Log;
  /** Milliseconds of a monotonic clock. */
  readonly now?: () => number;
  readonly sleep?: (ms: number) => Promise<void>;
}

const WORKER_MS = 2000;
/** A round reads a usage log again this often, and at most this many times, until its collector has caught up. */
const REREAD_MS = 1000;
const REREADS = 4;
/** Kept short, because an upgrade holds requests while the broker closes. */
const CLOSING_MS = 100;
/** Rewriting unchanged state shows that the count is still read, and keeps the newest record from being pruned. */
const RENEW_MS = 3_600_000;

export class Reconciler {
  /** Tokens whose worker did not report in the last round. */
  silent: readonly string[] = [];
  /** The error that prevented restoring earlier balances and findings, if any. */
  lostState: string | undefined;
  /** Resolves once earlier balances and findings are restored, or `lostState` is set. */
  readonly restored: Promise<true>;
  isRestored = false;
  readonly #options: ReconcilerOptions;
  readonly #now: () => number;
  readonly #accounts = new Map<string, TokenAccount>();
  readonly #closing = new AbortController();
  readonly #reported = new WeakSet<Finding>();
  readonly #queue = new SerialWork();
  #nextRound: Promise<void> | undefined;
  #isNextRoundOnDemand = false;
  #timer: NodeJS.Timeout | undefined;
  #upgradeFrom: number | undefined;
  #roundAt: number;
  /** The time and the `stateOf` value of the newest record. */
  #recorded = { at: Number.NEGATIVE_INFINITY, state: '' };
  #writing: Promise<unknown> | undefined;

  /** Reads the last record in the background, so that startup does not wait for it. */
  constructor(options: ReconcilerOptions) {
    this.#options = options;
    this.#now = options.now ?? (() => performance.now());
    this.#roundAt = this.#now();
    this.restored = this.#restore()
      .catch((error: unknown) => {
        if (this.#closing.signal.aborted) return;
        this.lostState = String(error);
        for (const account of this.#accounts.values()) account.interrupt();
        options.log('error', 'reconciliation cannot resume from its last record', { error: this.lostState });
      })
      .then(() => {
        this.isRestored = true;
        return true;
      });
    void this.#enqueue(() => this.restored);
  }

  /** The accounts of configured tokens, and of removed tokens that have open findings. */
  get accounts(): readonly TokenAccount[] {
    const configured = this.#configured();
    return [...this.#accounts.values()].filter((one) => configured.has(one) || one.findings.length > 0);
  }

  /** True if no round has finished for two intervals plus a minute. */
  get isOverdue(): boolean {
    return this.#now() - this.#roundAt > 2 * this.#options.settings().intervalMs + 60_000;
  }

  /** Must be called for every entry when it is assigned its leaf index. */
  entered(entry: EntryDraft): void {
    callsOfUse(entry, this.#options.catalog, this.#enter);
  }

  /** Call this at startup and when the settings change. Resolves once token counts are read, and never rejects. */
  async schedule(): Promise<void> {
    const { intervalMs, tokens } = this.#options.settings();
    const round = () =>
      this.#runRound().catch((error: unknown) =>
        this.#options.log('error', 'cannot record reconciliation in the audit log', { error: String(error) }),
      );
    clearInterval(this.#timer);
    this.#timer = setInterval(round, intervalMs).unref();
    this.#roundAt = this.#now();
    if (tokens.length > 0 || this.accounts.some(({ source }) => source !== undefined)) await round();
  }

  /** Runs a round on demand, which unlike a scheduled one pauses for every used counter. @throws AuditError */
  reconcile(): Promise<void> {
    this.#isNextRoundOnDemand = true;
    return this.#runRound();
  }

  /** Runs a round that starts after this call, shared by callers that arrive before then. */
  #runRound(): Promise<void> {
    this.#nextRound ??= this.#enqueue(async () => {
      const isOnDemand = this.#isNextRoundOnDemand;
      this.#isNextRoundOnDemand = false;
      this.#nextRound = undefined;
      if (this.#closing.signal.aborted) return;
      await this.#compareWorkers(WORKER_MS);
      await this.#compareTokens([...this.#accounts.values()], isOnDemand);
      await this.#awaitCollectors();
      await this.#rereadLowCounters(isOnDemand);
      if (this.#closing.signal.aborted) return;
      await this.#record('round');
      this.#roundAt = this.#now();
    });
    return this.#nextRound;
  }

  /** Closes and returns these tokens' findings, and writes off the calls that their counts lack. @throws AuditError */
  acknowledge(accounts: readonly TokenAccount[]): Promise<readonly Finding[]> {
    return this.#enqueue(async () => {
      const findings = accounts.flatMap((account) => account.findings);
      for (const account of accounts) account.acknowledge();
      await this.#record('round');
      return findings;
    });
  }

  /**
   * Leaves the token counts to the new broker, whose self-tests appear in them but not in this broker's tally.
   * Call the returned function if the upgrade is aborted, once the new broker has exited.
   */
  suspendForUpgrade(): () => void {
    const from = this.#options.audit.size;
    this.#upgradeFrom = from;
    return () =>
      void this.#enqueue(async () => {
        const { audit, catalog } = this.#options;
        try {
          if (this.#options.settings().tokens.length === 0) return;
          for await (const { entry } of audit.reader.read(from)) callsOfSelfTest(entry, catalog, this.#allow);
        } finally {
          for (const account of this.#accounts.values()) account.interrupt();
          if (this.#upgradeFrom === from) this.#upgradeFrom = undefined;
        }
      }).catch((error: unknown) =>
        this.#options.log('warn', 'cannot count the key self-tests of a failed upgrade', {
          error: String(error),
        }),
      );
  }

  /**
   * Appends the final record, without reading token counts. Closing the audit log afterwards makes it durable.
   * @param proofsEnded resolves when no key self-test is running
   */
  async close(proofsEnded: Promise<void>): Promise<void> {
    clearInterval(this.#timer);
    const [isRestored, isQuiet] = await Promise.all([
      resultWithin(CLOSING_MS, this.restored),
      resultWithin(
        CLOSING_MS,
        proofsEnded.then(() => true),
      ),
      this.#compareWorkers(CLOSING_MS),
    ]);
    this.#closing.abort();
    // Write nothing before the restore finishes: the record would discard the earlier balances and findings.
    if (isRestored === undefined) return;
    await this.#writing;
    this.#record(isQuiet === true ? 'closed' : 'cut-short').catch((error: unknown) =>
      this.#options.log('warn', 'cannot record the final reconciliation in the audit log', {
        error: String(error),
      }),
    );
  }

  readonly #enter: OnCalls = (serial, ckaId, calls) => {
    this.#account(serial).account(ckaId).entries += calls;
  };

  readonly #allow: OnCalls = (serial, ckaId, calls) => this.#account(serial).account(ckaId).allow(calls);

  #account(serial: string): TokenAccount {
    let account = this.#accounts.get(serial);
    if (account === undefined) {
      account = new TokenAccount(serial, this.#options.meter.of(serial), this.#options.catalog, this.#now);
      this.#accounts.set(serial, account);
    }
    return account;
  }

  #configured(): ReadonlyMap<TokenAccount, Pause> {
    const configured = new Map<TokenAccount, Pause>();
    for (const { name, serial, pause } of this.#options.tokens()) {
      const account = serial === undefined ? undefined : this.#account(serial);
      // If two tokens have the same serial, only the first is used.
      if (account === undefined || configured.has(account)) continue;
      account.name = name;
      configured.set(account, pause);
    }
    return configured;
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    return this.#queue.enqueue(work);
  }

  async #compareTokens(accounts: readonly TokenAccount[], isOnDemand = false): Promise<void> {
    const isAlone = (): boolean => this.#upgradeFrom === undefined;
    const configured = this.#configured();
    // Pause one token at a time, so that the other replicas keep serving.
    for (const account of isAlone() ? accounts : []) {
      const pause = configured.get(account);
      const count = pause && this.#options.settings().tokens.find(({ name }) => name === account.name);
      // A worker can read the counters only of the keys that it has bound.
      if (count !== undefined && count.log === undefined) await this.#options.selfTestsEnded?.(account.name);
      if (this.#closing.signal.aborted) return;
      await account.compareToken(count, { pause: pause ?? (() => () => undefined), isAlone, isOnDemand });
    }
  }

  /**
   * Lets each collector report up to the start of the round. One round then sets a baseline, closes a gap or finds the
   * latest bypass, and a collector that starts together with the broker is not recorded as silent.
   */
  async #awaitCollectors(): Promise<void> {
    const firstReadAt = this.#now();
    for (let rereads = 0; rereads < REREADS && !this.#closing.signal.aborted; rereads++) {
      const waiting = [...this.#accounts.values()].filter((account) => account.awaitsHeartbeat(firstReadAt));
      if (waiting.length === 0) return;
      await this.#sleep(REREAD_MS);
      await this.#compareTokens(waiting);
    }
  }

  /** Lets one round tell lost counts from stale ones. */
  async #rereadLowCounters(isOnDemand: boolean): Promise<void> {
    const low = [...this.#accounts.values()].filter((account) => account.hasLowCounter);
    if (low.length === 0) return;
    // A timer can fire a little early.
    await this.#sleep(STALE_COUNTER_MS + 100);
    await this.#compareTokens(low, isOnDemand);
  }

  #sleep(ms: number): Promise<void> {
    return this.#options.sleep?.(ms) ?? sleep(ms, undefined, { ref: false });
  }

  async #compareWorkers(limitMs: number): Promise<void> {
    const silent = await Promise.all(
      [...this.#configured().keys()].map(async ({ name, meter }) => {
        const reports = Promise.all([...meter.workers].map((worker) => worker.count()));
        return (await resultWithin(limitMs, reports)) === undefined ? [name] : [];
      }),
    );
    this.silent = silent.flat();
    for (const account of this.#accounts.values())
      account.compareWorkers(this.#options.settings().entryGraceMs);
  }

  /** Appends the findings and a record, unless there is nothing new to record. */
  async #record(occasion: 'round' | 'closed' | 'cut-short'): Promise<void> {
    const { audit, logKey, onFindings } = this.#options;
    const configured = this.#configured();
    const accounts = [...this.#accounts.values()];
    const findings = accounts.flatMap(({ unrecorded }) => unrecorded);
    onFindings(findings.filter((finding) => !this.#reported.has(finding)));
    for (const finding of findings) this.#reported.add(finding);
    const made = accounts.map((account) => ({
      account,
      found: account.unrecorded.length,
      ...account.record(),
    }));
    const records = made.flatMap(({ account, record }) =>
      configured.has(account) || record.keys.length > 0 ? record : [],
    );
    const rows = records.flatMap(({ keys }) => keys);
    const state = stateOf(records);
    // Checkpoint signatures alone trigger no record: each record causes another, so an idle log would grow forever.
    const isUsed = rows.some(
      ({ key, entries, worker }) =>
        entries !== undefined ||
        (occasion === 'round' && worker !== undefined && !key?.startsWith(`${logKey}#`)),
    );
    const isRenewed = state !== '' && (occasion !== 'round' || this.#now() - this.#recorded.at >= RENEW_MS);
    if (!isUsed && !isRenewed && findings.length === 0 && state === this.#recorded.state) return;
    const writerState = { closed: occasion === 'closed' || undefined, upgradeFrom: this.#upgradeFrom };
    const entries = [...findings.map(findingEntry), ...recordEntries(records, writerState)];
    const written = Promise.all(entries.map((entry) => audit.append(entry))).then(() => {
      this.#recorded = { at: this.#now(), state };
      for (const { account, found, recorded } of made) {
        account.unrecorded.splice(0, found);
        recorded();
      }
    });
    this.#writing = Promise.allSettled([written]);
    await written;
  }

  /** Restores the newest record, and allows for the calls in the entries after it. */
  async #restore(): Promise<void> {
    const { audit, catalog, firstLeaf, isSuccessor, logKey } = this.#options;
    const { signal } = this.#closing;
    const last = await lastRecord(audit.reader, firstLeaf, signal);
    if (last === undefined) return;
    for (const part of last.parts) this.#account(part.token).restore(part);
    this.#recorded.state = stateOf(last.parts);
    if (last.parts.every(({ source }) => source === undefined)) return;
    const { closed, upgradeFrom } = last.parts[0]!;
    const failedUpgradeFrom = isSuccessor ? undefined : upgradeFrom;
    let starts = 0;
    for await (const { leafIndex, entry } of audit.reader.read(failedUpgradeFrom ?? last.leafIndex)) {
      signal.throwIfAborted();
      if (leafIndex >= firstLeaf) break;
      callsOfSelfTest(entry, catalog, this.#allow);
      if (leafIndex > last.leafIndex) callsOfUse(entry, catalog, this.#allow);
      if (entry.kind === 'log' && entry.operation === 'log.open') starts += 1;
    }
    // Checkpoint signatures have no entries. Allow at most one per entry, plus one for the entries before the record.
    for (const { objects, state } of catalog.versions(logKey))
      for (const { tokenSerial, ckaId } of isDestroyedOrDestroying(state) ? [] : objects)
        this.#allow(tokenSerial, ckaId, firstLeaf - last.leafIndex + 1);
    if (closed !== true || starts > 1 || failedUpgradeFrom !== undefined)
      for (const account of this.#accounts.values()) account.interrupt();
  }
}
