/** Applies the policy's `retire` settings on the cluster leader. Every step is a conditional write. */

import type { RetirePolicy } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { messageOf } from '../../base/unknown.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import { isRetired, stateStamp } from '../../state/tables/key-rows.ts';
import { Blocked, type Blocker, blockerOf, problemText } from '../blockers/blocker.ts';
import { blockerAlarms } from '../blockers/blocker-alarms.ts';
import { type LeaderNote, LeaderNotes } from '../cluster/leader-tasks.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { AUTOMATIC } from '../rotation/plan-rotation.ts';
import { auditedKeyChange } from '../rotation/rotation-steps.ts';
import {
  destructionObstacle,
  RETIREMENT_BATCH,
  type Retirement,
  type RetirementOptions,
} from './retirement.ts';

export interface DueDestruction {
  readonly version: KeyVersion;
  readonly reason: string;
  readonly signal: AbortSignal;
  /** False once an operator has resumed the version, frozen the key or changed the policy. */
  readonly isStillDue: () => boolean;
}

interface ScheduleOptions extends Pick<RetirementOptions, 'catalog' | 'clock'> {
  readonly retirement: Retirement;
  readonly settingOf: (key: string) => RetirePolicy | undefined;
  /** Starts the cancellation period. Throws while a check or an approval is missing. */
  readonly destroy: (due: DueDestruction) => Promise<void>;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly cluster: Cluster | undefined;
  readonly log: Log;
}

const POLL_MS = 5000;
const RETRY_MS = 8000;
const MAX_LISTED = 5;

export class RetirementSchedule implements AsyncDisposable {
  /** False while blockers are unknown, because no run has finished since the start. */
  isChecked = false;
  readonly #options: ScheduleOptions;
  /** Saves queries. Any change of state replaces the `KeyVersion`, and so drops its entry. */
  readonly #unneededSince = new WeakMap<KeyVersion, number>();
  readonly #blocked = new Map<string, { readonly blocker: Blocker; readonly at: number }>();
  readonly #closing = new AbortController();
  readonly #notes: LeaderNotes | undefined;
  readonly #timer = setInterval(() => void this.run(), POLL_MS).unref();
  #running: Promise<void> | undefined;

  constructor(options: ScheduleOptions) {
    this.#options = options;
    this.#notes = options.cluster && new LeaderNotes(options.cluster, 'retirements', () => this.#ownNotes());
  }

  /** Runs the due steps, or joins a run in progress. Never rejects: failures become alarms and are retried. */
  run(): Promise<void> {
    this.#running ??= this.#runAll().finally(() => {
      this.#running = undefined;
      this.isChecked = true;
    });
    return this.#running;
  }

  alarms(): Alarm[] {
    const { cluster, clock } = this.#options;
    const notes = cluster?.isLeader === false ? this.#leaderNotes() : this.#ownNotes();
    return notes.flatMap(({ blocker, keys = [''] }) => {
      if (blocker === undefined) return [];
      const tasks = keys.map((subject) => ({ subject, blocker }));
      return blockerAlarms(tasks, clock.now(), { summary: () => blocker.fact });
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    this.#closing.abort();
    this.#notes?.[Symbol.dispose]();
    await this.#running;
  }

  /** Returns a note for each of the first keys, and then one for each cause among the others. Notes are numbered. */
  #ownNotes(): LeaderNote[] {
    const all = [...this.#blocked].map(([key, { blocker }]) => ({ key, blocker }));
    const notes = all.slice(0, MAX_LISTED).map(({ key, blocker: cause }) => {
      const blocker = {
        ...cause,
        fact: `the retirement of old versions of ${key} is waiting: ${cause.fact}`,
      };
      return { keys: [key], blocker, problem: problemText(blocker) };
    });
    const others = all.slice(MAX_LISTED);
    const counted = (count: number): string => `other keys whose retirement is waiting: ${count}`;
    for (const group of Map.groupBy(others, ({ blocker }) => blocker.id).values()) {
      if (group[0] === undefined) continue;
      const blocker = { ...group[0].blocker, fact: counted(group.length) };
      notes.push({ keys: group.map(({ key }) => key), blocker, problem: counted(others.length) });
    }
    return notes.map((note, i) => ({ ...note, about: `${i}`, awaited: '' }));
  }

  #leaderNotes(): LeaderNote[] {
    const notes: LeaderNote[] = [];
    for (;;) {
      const note = this.#notes?.about(`${notes.length}`);
      if (note === undefined) return notes;
      notes.push(note);
    }
  }

  async #runAll(): Promise<void> {
    const { catalog, clock, log } = this.#options;
    for (const key of catalog.names()) {
      if (!catalog.versions(key).some((version) => this.#dueSetting(version))) {
        this.#blocked.delete(key);
        continue;
      }
      const last = this.#blocked.get(key);
      if (last !== undefined && Math.abs(clock.now() - last.at) < RETRY_MS) continue;
      try {
        await this.#advance(key);
        this.#blocked.delete(key);
      } catch (error) {
        const problem = messageOf(error);
        const isNew = problem !== problemText(last?.blocker);
        if (isNew) log('warn', 'a key retirement is waiting', { key, why: problem });
        this.#blocked.set(key, { blocker: blockerOf(error, problem), at: clock.now() });
      }
    }
  }

  /** Returns the setting if a step is due. Until the version's output has been queried, it only may be due. */
  #dueSetting(version: KeyVersion): RetirePolicy | undefined {
    const { settingOf, retirement, cluster, catalog } = this.#options;
    if (version.state !== 'deactivated') return undefined;
    if (this.#closing.signal.aborted || cluster?.isLeader === false) return undefined;
    const setting = settingOf(version.name);
    if (setting === undefined) return undefined;
    if (isRetired(version) && !isToDestroy(version, setting)) return undefined;
    const latest = catalog.find(version.name, version.version);
    if (latest === undefined || stateStamp(latest) !== stateStamp(version)) return undefined;
    if (retirement.obstacle(version) !== undefined) return undefined;
    const since = this.#unneededSince.get(version) ?? Date.parse(version.stateSince);
    return retirement.waitReason(since + setting.afterMs) === undefined ? setting : undefined;
  }

  async #advance(key: string): Promise<void> {
    const { catalog, retirement } = this.#options;
    const candidates: KeyVersion[] = [];
    const failures: unknown[] = [];
    for (const version of catalog.versions(key).filter((one) => this.#dueSetting(one))) {
      const awaited = await retirement.awaitedLog(version);
      if (awaited === undefined) candidates.push(version);
      else failures.push(new Blocked(awaited));
    }
    while (candidates.length > 0 && !this.#closing.signal.aborted) {
      const batch = candidates.splice(0, RETIREMENT_BATCH);
      // A version that only awaits its destruction is not queried on each retry: the destruction checks it again.
      const asked = batch.filter((version) => !isRetired(version) || !this.#unneededSince.has(version));
      for (const [version, since] of await retirement.unneededSince(asked))
        this.#unneededSince.set(version, since);
      // A destruction that awaits approval must not keep later versions published.
      for (const version of batch) await this.#step(version).catch((error: unknown) => failures.push(error));
    }
    if (failures.length > 0) throw failures[0];
  }

  async #step(due: KeyVersion): Promise<void> {
    const { retirement, destroy } = this.#options;
    const setting = this.#dueSetting(due);
    if (setting === undefined) return;
    const reason = `the policy retires it after ${formatDuration(setting.afterMs)}`;
    const request = { key: due.name, by: AUTOMATIC, reason };
    const version = isRetired(due)
      ? due
      : await auditedKeyChange(
          'Admin.RetireKeyVersions',
          request,
          { version: due.version },
          this.#options,
          () => retirement.retire(due),
        );
    if (!isToDestroy(version, setting)) return;
    const isStillDue = (): boolean => this.#dueSetting(version)?.afterMs === setting.afterMs;
    await destroy({ version, reason, signal: this.#closing.signal, isStillDue });
  }
}

function isToDestroy(version: KeyVersion, { destroy }: RetirePolicy): boolean {
  return destroy && destructionObstacle(version) === undefined;
}
