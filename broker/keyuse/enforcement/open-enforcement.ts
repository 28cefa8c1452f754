/** Opens the clock, limits and guards at startup, and restores their state from the audit log. */

import type { Approvals } from '../../approvals/request/approval-requirement.ts';
import type { AuditLog, EntryDraft } from '../../audit/entry/entry.ts';
import { type Entry, parseEntry } from '../../audit/entry/entry-format.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { pruningTime } from '../../common/schedule-clock.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BudgetRows, type BudgetStore } from '../../state/tables/budget-rows.ts';
import { CalendarBudgets } from '../../state/tables/calendar-budgets.ts';
import { GuardRows } from '../../state/tables/guard-rows.ts';
import { requireSeen } from '../../state/tables/log-rows.ts';
import { RequestRows } from '../../state/tables/request-rows.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import { RetiringSecret } from '../idempotency/request-secret.ts';
import type { IdempotencyStores } from '../idempotency/retry-state.ts';
import type { BrokerClock } from './clock.ts';
import { ClockVotes } from './clock-votes.ts';
import { budgetsInCluster, guardsInCluster, pruneRequests } from './cluster-stores.ts';
import { Enforcer } from './enforcer.ts';
import { decodeGuards, decodeSnapshot, snapshotsOf } from './guards/guard-entries.ts';
import { type GuardedEntry, type GuardRecovery, recoverGuards } from './guards/guard-recovery.ts';
import { loggedGuesses } from './guess-counter.ts';
import { CarriedCounts } from './rate-limits/carried-counts.ts';
import { decodeCharges, type LoggedCharge } from './rate-limits/charges.ts';
import { isExact, SharedLimits } from './rate-limits/cluster/shared-limits.ts';
import { MemoryLimits, type WindowReader } from './rate-limits/memory-limits.ts';
import { PeriodSelector } from './rate-limits/period-selector.ts';
import { RefusalLimiter } from './rate-limits/refusal-limiter.ts';
import { type LoggedUsage, UsageIndex } from './rate-limits/usage-index.ts';
import { Releases } from './releases.ts';
import { type HostClock, openStoredClock } from './stored-clock.ts';

export interface Enforcement {
  readonly clock: BrokerClock;
  readonly enforcer: Enforcer;
  readonly periods: PeriodSelector;
  readonly windows: WindowReader;
  /** Call its `forget` when the policy changes, and when this broker stores links. */
  readonly carried: CarriedCounts;
  readonly requests: IdempotencyStores;
  close(): Promise<void>;
}

interface CountedLog extends Pick<AuditLog, 'origin' | 'size' | 'failure' | 'append'> {
  readonly reader: Pick<LogReader, 'read' | 'getEntry'>;
}

const FLUSH_MS = 1000;
const DROP_PERIODS_MS = 3_600_000;
const GUARD_SNAPSHOT_ENTRIES = 100_000;

/**
 * Updates counters and guard history from the audit log, because the other stores may be stale or missing.
 * @throws if the log cannot be read, because a broker that does not know its signing history must not sign
 */
export async function openEnforcement(options: {
  readonly audit: CountedLog;
  readonly store: StateStore;
  readonly cluster?: Cluster | undefined;
  readonly stateDirectory: string;
  readonly hostClock?: HostClock | undefined;
  /** See `BrokerClockOptions`. */
  readonly isDevelopment?: boolean;
  readonly approvals: Approvals;
  /** Collects the differences between the state database and the audit log that are found at startup. */
  readonly differences: {
    isAheadOfLog: boolean;
    lacksPrunedUsage: boolean;
    add(kind: 'budget' | 'guard', name: string, entry: GuardRecovery['firstMissing'], count: number): void;
  };
  readonly log: Log;
}): Promise<Enforcement> {
  const { audit, store, cluster, differences, log } = options;
  const storedClock = await openStoredClock({ ...options, ...options.hostClock });
  const { clock } = storedClock;
  using opening = new DisposableStack();
  const votes = opening.use(cluster && new ClockVotes(cluster, clock));
  // A broker that has left its cluster drops the verdict in its record.
  clock.compare();
  const startedMs = clock.steadyNow();
  // If this start has a wrong date, the next one still needs the earlier usage.
  const keptUpTo = (): number => (clock.unseenMs() > 0 ? startedMs : 0);

  const guards = portOf(GuardRows, store);
  const budgetRows = portOf(BudgetRows, store);
  const budgets = cluster === undefined ? budgetRows : budgetsInCluster(budgetRows);
  // This also serves as the progress of budgets, which are restored before guards.
  const progress = await guards.progress();
  const onGap = (end: number): void => {
    // In a cluster the journal holds all usage, so a gap in this broker's audit log does not matter.
    if (cluster === undefined) requireSeen(progress, end);
  };
  const index = opening.adopt(
    new UsageIndex(statePath(options.stateDirectory, 'usageIndex'), keptUpTo),
    (open) => open.close(open.size, clock.steadyNow()),
  );
  if (storedClock.steadyStepMs > 0) index.shift(storedClock.steadyStepMs);
  const caughtUp = await index.catchUp(
    {
      origin: audit.origin,
      size: audit.size,
      read: (fromLeaf) => usages(audit, fromLeaf, () => index.noteGap()),
      // Entries have no fast index by time. Reading the whole log is correct, and happens only once.
      firstLeafSince: () => 0,
    },
    clock.steadyNow(),
  );
  if (caughtUp.rebuilt !== undefined)
    log('info', 'limit usage was rebuilt from the audit log', {
      why: caughtUp.rebuilt,
      entries: caughtUp.counted,
    });
  differences.lacksPrunedUsage = index.hasGap && cluster === undefined;
  if (index.hasGap)
    index.closeGap(cluster === undefined ? await budgetsAfter(budgets, usages(audit, progress, onGap)) : []);
  const calendars = new CalendarBudgets(store);
  const periods = new PeriodSelector(calendars, clock);
  let droppedAt = Number.NEGATIVE_INFINITY;
  const dropClosedPeriods = (): void => {
    if (clock.steadyNow() - droppedAt < DROP_PERIODS_MS) return;
    index.dropBudgets((counter) => calendars.isClosedCounter(counter));
    droppedAt = clock.steadyNow();
  };
  // The state database has deleted the usage of closed periods, which must not count as lost.
  dropClosedPeriods();
  // A state database restored from an old copy has lower budget totals than the audit log.
  const raised = await budgets.raise(index.budgetTotals());
  if (raised > 0) differences.add('budget', 'of limits', undefined, raised);
  const writer = new SqliteWriter(store);
  const onError = (message: string, cause: unknown): void => log('error', message, { error: String(cause) });
  const own = new MemoryLimits({ state: writer, history: index, startedMs: clock.steadyNow() });

  const check = await recoverGuards(cluster === undefined ? guards : guardsInCluster(guards), {
    size: audit.size,
    read: (fromLeaf) => readGuardEntries(audit.reader.read(fromLeaf, onGap), cluster === undefined),
  });
  if (check.firstMissing !== undefined)
    differences.add('guard', 'of rules', check.firstMissing, check.missing);
  differences.isAheadOfLog ||= check.isAheadOfLog;

  const now = (): number => clock.steadyNow();
  const shared = cluster && new SharedLimits({ own, store, cluster, now, onError });
  const limits = shared ?? own;
  const secret = new RetiringSecret({ store, logged: index, cluster, log });
  const carried = new CarriedCounts(store, now);
  const following = cluster?.follow(BudgetRows, () => carried.forget());
  opening.move();
  const requests = portOf(RequestRows, store);
  const prune = cluster === undefined ? requests.prune : pruneRequests(requests, cluster);
  const releases = new Releases(writer, onError);
  let snapshotAt = audit.size;
  const maintain = async (): Promise<void> => {
    void releases.resend();
    await storedClock.tick();
    try {
      index.flush(audit.size, clock.steadyNow());
      index.prune(clock.steadyNow());
      dropClosedPeriods();
      // The guard store covers all durable entries, because a value is reserved before its entry is written.
      await guards.absorb([], audit.size);
      await prune(pruningTime(clock));
    } catch (error) {
      log('warn', 'counters could not be written, and will be rebuilt from the audit log', {
        error: String(error),
      });
    }
    await secret.tick(clock.steadyNow()).catch((error: unknown) => {
      log('warn', "the secret of earlier releases' request digests could not be erased yet", {
        error: String(error),
      });
    });
    if (audit.size - snapshotAt < GUARD_SNAPSHOT_ENTRIES) return;
    snapshotAt = audit.size;
    snapshot().catch((error) =>
      log('error', 'the guard snapshot could not be written to the audit log', { error: String(error) }),
    );
  };
  const maintenance = new SerialWork();
  const timer = setInterval(() => {
    maintenance.enqueue(maintain).catch((error: unknown) => {
      log('error', 'the maintenance of the clock, counters and guards failed, and will be retried', {
        error: String(error),
      });
    });
  }, FLUSH_MS);

  /** Writes the state of all guards to the audit log, for recovery if the state database is lost. */
  async function snapshot(): Promise<void> {
    for (const heads of snapshotsOf(await guards.heads())) {
      await audit.append({
        kind: 'log',
        subject: 'lastmile',
        operation: 'guards.snapshot',
        decision: 'allow',
        performed: 'yes',
        detail: { heads },
      });
    }
  }

  return {
    clock,
    periods,
    windows: limits,
    carried,
    enforcer: new Enforcer({
      periods,
      carried,
      limits,
      isDurable: shared && isExact,
      budgets,
      state: writer,
      releases,
      refusals: new RefusalLimiter(),
      approvals: options.approvals,
      now,
      onCounted: (timeMs, charges) => index.recordUnlogged(timeMs, charges),
      onUsed: (leafIndex, timeMs, entry) => {
        const usage = usageOf(leafIndex, timeMs, entry);
        if (usage !== undefined) index.record(usage);
      },
      onError,
    }),
    requests: {
      store: requests,
      isShared: cluster !== undefined,
      writer,
      logged: {
        find: (subject, id) => index.find(subject, id),
        entry: async (leafIndex) => {
          const bytes = await audit.reader.getEntry(leafIndex);
          return bytes && parseEntry(bytes);
        },
      },
      secret,
    },
    close: async () => {
      clearInterval(timer);
      votes?.[Symbol.dispose]();
      following?.[Symbol.dispose]();
      await maintenance.settled();
      await releases.resend();
      await storedClock.close();
      await shared?.close();
      if (audit.failure === undefined) await snapshot();
      try {
        index.close(audit.size, clock.steadyNow());
      } catch (error) {
        log('warn', 'counters could not be written, and will be rebuilt from the audit log', {
          error: String(error),
        });
      }
    },
  };
}

/** For a pruned log, adds later entries to the stored totals. Uses from the store's last second may count twice. */
async function budgetsAfter(budgets: BudgetStore, unseen: AsyncIterable<LoggedUsage>) {
  const totals = new Map((await budgets.all()).map((row) => [`${row.counter}\n${row.subject}`, row]));
  for await (const { charges } of unseen)
    for (const { counter, subject, amount } of charges.filter(({ perMs }) => perMs === undefined)) {
      const name = `${counter}\n${subject}`;
      totals.set(name, { counter, subject, amount: amount + (totals.get(name)?.amount ?? 0) });
    }
  return totals.values();
}

/** @throws Error if the entry's inputs were omitted for size, because skipping it would undercount */
function requireInputs(leafIndex: number, inputs: Entry['inputs']): void {
  if (inputs !== undefined && 'omittedBytes' in inputs)
    throw new Error(`audit entry ${leafIndex} does not record its charges`);
}

async function* usages(
  audit: CountedLog,
  fromLeaf: number,
  onGap: (end: number) => void,
): AsyncGenerator<LoggedUsage> {
  for await (const { leafIndex, entry } of audit.reader.read(fromLeaf, onGap)) {
    requireInputs(leafIndex, entry.inputs);
    if (entry.kind !== 'key-use' || entry.performed === 'no') continue;
    const usage = usageOf(leafIndex, Date.parse(entry.time), entry);
    if (usage !== undefined) yield usage;
  }
}

/** Extracts the charges and request id from a key use's entry. Returns undefined if there is nothing to index. */
function usageOf(leafIndex: number, timeMs: number, entry: EntryDraft): LoggedUsage | undefined {
  const { subject, key = '', rule = '', inputs, request } = entry;
  const { charges: encoded, guards, guesses, approval, request: digest } = inputs ?? {};
  if (encoded === undefined && guesses === undefined && digest === undefined) return undefined;
  const charges: readonly LoggedCharge[] = [
    ...decodeCharges(encoded ?? [], subject, key, entry.attested?.onBehalfOf?.subject),
    ...loggedGuesses(entry),
  ];
  if (request === undefined || typeof digest !== 'string') return { leafIndex, timeMs, charges };
  const isDurable =
    guards !== undefined ||
    approval !== undefined ||
    encoded === undefined ||
    charges.some(({ perMs }) => perMs === undefined);
  const startsUse = entry.repeats === undefined;
  return {
    leafIndex,
    timeMs,
    charges,
    request: { subject, id: request, digest, rule, isDurable, startsUse },
  };
}

/**
 * Pass `withSnapshots: false` in a cluster, where a snapshot can hold a number that another broker reserved and later
 * released. @throws Error if an entry's inputs were omitted or are malformed
 */
export async function* readGuardEntries(
  entries: AsyncIterable<{ readonly leafIndex: number; readonly entry: Entry }>,
  withSnapshots = true,
): AsyncGenerator<GuardedEntry> {
  for await (const { leafIndex, entry } of entries) {
    if (withSnapshots && entry.kind === 'log' && entry.operation === 'guards.snapshot') {
      for (const { key, ...head } of decodeSnapshot(entry.detail?.['heads']))
        yield { leafIndex, time: entry.time, key, guards: [head] };
      continue;
    }
    const encoded = entry.inputs?.['guards'];
    requireInputs(leafIndex, entry.inputs);
    if (entry.kind !== 'key-use' || encoded === undefined || entry.performed === 'no') continue;
    const digest = entry.input?.sha256;
    yield {
      leafIndex,
      time: entry.time,
      key: entry.key ?? '',
      guards: decodeGuards(encoded),
      ...(digest === undefined ? {} : { content: Buffer.from(digest, 'base64url') }),
    };
  }
}
