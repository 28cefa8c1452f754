/**
 * Judges whether each line of renewals is still renewing, from replicated state. Lines are judged one by one, because
 * the broker cannot tell a host that started again from another host of the same workload.
 */

import { SerialWork } from '../../base/serial-work.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { IdentityFreezes } from '../../identity/origin.ts';
import { isCutOff } from '../../state/cut-offs.ts';
import type { LineId } from '../../state/records/namespaces.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { type RenewalDismissal, RenewalDismissalRows } from '../../state/tables/renewal-dismissal-rows.ts';
import type { LifetimeHistory } from './lifetime-history.ts';
import type { RenewalSettings } from './lines.ts';
import { KEPT_MS, type Successors } from './successors.ts';

/** With the default lifetime, a daily renewal that misses a weekend has not stopped. */
const STOPPED_SHARE = 0.6;
const REREAD_MS = 3_600_000;
/** Worst first. */
const STATES = ['expired', 'stopped', 'renewing', 'dismissed', 'replaced'] as const;

export interface LineStatus extends RenewalDismissal {
  readonly state: (typeof STATES)[number];
  readonly notAfter: number;
  /** True if later renewals may have been pruned, so that both times are lower bounds. */
  readonly mayBeLater: boolean;
}

interface StoredLine extends LineId {
  readonly renewedAt: number;
  /** Read at first need. */
  keys?: readonly string[];
}

interface Reading {
  readonly readAt: number;
  /** By first key. */
  readonly lines: ReadonlyMap<string, StoredLine>;
}

interface LineMonitorOptions {
  readonly settings: () => RenewalSettings;
  readonly store: StateStore;
  readonly successors: Successors;
  readonly lifetimes: Pick<LifetimeHistory, 'at'>;
  readonly freezes: IdentityFreezes;
  readonly hasAccess: (workload: string) => boolean;
  readonly clock: { now(): number };
  readonly log: Log;
}

function isFailing({ state }: LineStatus): boolean {
  return state === 'stopped' || state === 'expired';
}

export class LineMonitor {
  readonly #options: LineMonitorOptions;
  readonly #readings = new Map<string, Reading>();
  readonly #pruning = new SerialWork();
  #isPruningQueued = false;
  #isClosed = false;

  constructor(options: LineMonitorOptions) {
    this.#options = options;
  }

  /** Returns the lines that are not frozen and whose workloads may renew, the worst first. */
  all(): LineStatus[] {
    const dismissals = Map.groupBy(this.dismissals(), ({ workload }) => workload);
    return this.#workloads()
      .flatMap((workload) => this.#judge(this.#read(workload), dismissals.get(workload), () => true))
      .sort(worstFirst);
  }

  /** Returns the stopped and expired lines of `all`. Metrics call it often, so it rarely reads a healthy workload. */
  failing(): LineStatus[] {
    const dismissals = Map.groupBy(this.dismissals(), ({ workload }) => workload);
    return this.#workloads()
      .flatMap((workload) => this.#failingOf(workload, dismissals.get(workload)))
      .sort(worstFirst);
  }

  dismissals(): readonly RenewalDismissal[] {
    return new RenewalDismissalRows(this.#options.store).all();
  }

  async dismiss(rows: readonly RenewalDismissal[]): Promise<void> {
    if (rows.length > 0) await portOf(RenewalDismissalRows, this.#options.store).put(rows);
  }

  async undoDismissals(rows: readonly RenewalDismissal[]): Promise<void> {
    if (rows.length > 0) await portOf(RenewalDismissalRows, this.#options.store).remove(rows);
  }

  /** Deletes, in the background, the dismissals that have no effect any more. Call it after each renewal and freeze. */
  pruneDismissals(): void {
    if (this.#isPruningQueued || this.#isClosed) return;
    this.#isPruningQueued = true;
    void this.#pruning
      .enqueue(() => {
        this.#isPruningQueued = false;
        return this.undoDismissals(this.dismissals().filter((row) => this.#isObsolete(row)));
      })
      .catch((error: unknown) => {
        this.#options.log('warn', 'cannot delete obsolete dismissals of renewals', { error: String(error) });
      });
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.#pruning.settled();
  }

  #workloads(): string[] {
    return [...new Set(this.#options.settings().workloads)];
  }

  #failingOf(workload: string, dismissals: readonly RenewalDismissal[] | undefined): LineStatus[] {
    const recent = this.#recentReading(workload);
    if (recent !== undefined && this.#judge(recent, dismissals, isFailing).length === 0) return [];
    return this.#judge(this.#read(workload), dismissals, isFailing);
  }

  /** Returns a reading so recent that no line can have both renewed and stopped since. */
  #recentReading(workload: string): Reading | undefined {
    const { settings, clock } = this.#options;
    const reading = this.#readings.get(workload);
    if (reading === undefined) return undefined;
    const maxAgeMs = Math.min(REREAD_MS, settings().lifetimeMs / 2);
    return Math.abs(clock.now() - reading.readAt) < maxAgeMs ? reading : undefined;
  }

  #read(workload: string): Reading {
    const before = this.#readings.get(workload)?.lines;
    const lines = new Map<string, StoredLine>();
    for (const line of this.#options.successors.linesOf(workload)) {
      const known = before?.get(line.firstKey);
      lines.set(line.firstKey, known?.renewedAt === line.renewedAt ? known : line);
    }
    const reading = { readAt: this.#options.clock.now(), lines };
    this.#readings.set(workload, reading);
    return reading;
  }

  #judge(
    reading: Reading,
    dismissals: readonly RenewalDismissal[] | undefined,
    isWanted: (status: LineStatus) => boolean,
  ): LineStatus[] {
    const { freezes, hasAccess } = this.#options;
    return [...reading.lines.values()].flatMap((line) => {
      const dismissal = dismissals?.find((row) => covers(row, line));
      const status = this.#statusOf(line, dismissal, reading);
      if (!isWanted(status)) return [];
      if (freezes.isFrozen('workload', line.workload)) return [];
      if (this.#hasEnded(line) || this.#hasFrozenKey(line)) return [];
      return hasAccess(line.workload) ? [status] : [];
    });
  }

  #statusOf(line: StoredLine, dismissal: RenewalDismissal | undefined, { lines }: Reading): LineStatus {
    const { lifetimes, settings, clock } = this.#options;
    const { workload, firstKey, renewedAt } = line;
    const lifetimeMs = lifetimes.at(renewedAt) ?? settings().lifetimeMs;
    const ageMs = clock.now() - renewedAt;
    function state(): LineStatus['state'] {
      if (dismissal?.replacedBy === '') return 'dismissed';
      if (dismissal !== undefined && lines.has(dismissal.replacedBy)) return 'replaced';
      if (ageMs >= lifetimeMs) return 'expired';
      return ageMs > STOPPED_SHARE * lifetimeMs ? 'stopped' : 'renewing';
    }
    return {
      workload,
      firstKey,
      renewedAt,
      state: state(),
      notAfter: renewedAt + lifetimeMs,
      mayBeLater: ageMs > KEPT_MS.renewed,
      replacedBy: dismissal?.replacedBy ?? '',
    };
  }

  #hasEnded({ workload, firstKey, renewedAt }: StoredLine): boolean {
    const { freezes } = this.#options;
    if (freezes.isFrozen('credential', firstKey)) return true;
    return freezes.cutOffsOf(workload).some((cutOff) => isCutOff(cutOff, renewedAt, firstKey));
  }

  #hasFrozenKey(line: StoredLine): boolean {
    const { successors, freezes } = this.#options;
    line.keys ??= [...new Set([...successors.historyOf(line)].flatMap(([key, { newKey }]) => [key, newKey]))];
    return line.keys.some((key) => freezes.isFrozen('credential', key));
  }

  #isObsolete(row: RenewalDismissal): boolean {
    const line = this.#read(row.workload).lines.get(row.firstKey);
    if (line === undefined) return true;
    return !covers(row, line) || this.#hasEnded(line);
  }
}

/** Pruning can move a line's last known renewal back, so a renewal must also delete the dismissal before then. */
function covers(dismissal: RenewalDismissal, line: StoredLine): boolean {
  return dismissal.firstKey === line.firstKey && line.renewedAt <= dismissal.renewedAt;
}

function worstFirst(a: LineStatus, b: LineStatus): number {
  return STATES.indexOf(a.state) - STATES.indexOf(b.state) || a.notAfter - b.notAfter;
}
