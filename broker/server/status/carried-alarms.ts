/**
 * Carries the alarms whose causes are known only in memory across a restart, which would otherwise end them.
 * It is a local file, because a table would stop the rollback of every broker that has such an alarm.
 */

import type { Remedy } from '../../base/remedy.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { type Alarm, needsPerson } from '../../common/alarms/alarm.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { loadStateFile } from '../../common/state-files/load.ts';
import { statePath } from '../../common/state-files/names.ts';
import { alarmsFileText } from '../../common/state-files/schemas.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import type { Log } from '../../common/telemetry/log.ts';

/** Covers the latest first check, which is that of retention after a minute. */
const RECHECK_MS = 120_000;
/** The source whose alarms end with a requested stop. */
const UNREVIEWED = 'unreviewed';
/** Bounds what a crash loop can pile up. The oldest events stay, because they show how the trouble began. */
const MAX_UNREVIEWED_PER_ID = 10;

type BySource = Record<string, readonly Alarm[]>;

export class CarriedAlarms implements AsyncDisposable {
  readonly #file: string;
  readonly #log: Log;
  readonly #saving = new SerialWork();
  readonly #recheckedBy = performance.now() + RECHECK_MS;
  /** What the previous broker left, and has not ended yet. */
  #earlier: BySource = {};
  #stored: BySource = {};
  #isStopRequested = false;
  #isClosed = false;

  private constructor(directory: string, log: Log) {
    this.#file = statePath(directory, 'alarms');
    this.#log = log;
  }

  static async open(directory: string, log: Log): Promise<CarriedAlarms> {
    const opened = new CarriedAlarms(directory, log);
    opened.#stored = await loadStateFile(STATE_FILES.alarms, opened.#file, { log });
    opened.#earlier = { ...opened.#stored };
    return opened;
  }

  /** Adds the source's earlier alarms until it has checked again. Their steps may be outdated, so they say to wait. */
  untilChecked(source: string, found: readonly Alarm[], isChecked: boolean): Alarm[] {
    const leftMs = this.#recheckedBy - performance.now();
    const remedy: Remedy = [
      { untilMs: Math.ceil(Date.now() + leftMs), note: 'let the restarted broker check it again' },
    ];
    const earlier = this.#carry(source, found, () => !isChecked && leftMs > 0);
    return [...found, ...earlier.map((one) => ({ ...one, remedy }))];
  }

  /** Adds the source's earlier alarms for as long as `isOpen` is true of them. */
  whileOpen(source: string, found: readonly Alarm[], isOpen: (earlier: Alarm) => boolean): Alarm[] {
    return [...found, ...this.#carry(source, found, isOpen)];
  }

  /** Returns only the earlier alarms. They outlast crashes and upgrades for as long as `isOpen` is true of them. */
  untilStopRequest(found: readonly Alarm[], isOpen: (earlier: Alarm) => boolean): readonly Alarm[] {
    // These are events, so a new one of the same kind does not replace an earlier one.
    const open = this.earlierOf(UNREVIEWED)
      .filter(isOpen)
      .filter((one) => !found.some(({ summary }) => summary === one.summary));
    const kinds = [...Map.groupBy(open, identityOf).values()];
    const earlier = kinds.flatMap((events) => events.slice(-MAX_UNREVIEWED_PER_ID));
    return this.#keep(UNREVIEWED, found, earlier);
  }

  /** Call when the service receives a stop signal, but not for an upgrade, a failed start or an exclusion. */
  noteStopRequest(): void {
    this.#isStopRequested = true;
  }

  earlierOf(source: string): readonly Alarm[] {
    return this.#earlier[source] ?? [];
  }

  /** Dispose of it first, so that it stores no alarm that the shutdown itself causes. */
  [Symbol.asyncDispose](): Promise<void> {
    if (this.#isStopRequested) this.#store(UNREVIEWED, []);
    this.#isClosed = true;
    return this.#saving.settled();
  }

  #carry(source: string, found: readonly Alarm[], isOpen: (earlier: Alarm) => boolean): readonly Alarm[] {
    const earlier = this.earlierOf(source)
      .filter(isOpen)
      .filter((one) => !found.some((other) => identityOf(other) === identityOf(one)));
    return this.#keep(source, found, earlier);
  }

  #keep(source: string, found: readonly Alarm[], earlier: readonly Alarm[]): readonly Alarm[] {
    this.#earlier[source] = earlier;
    this.#store(source, [...found.filter(needsPerson), ...earlier]);
    return earlier;
  }

  #store(source: string, alarms: readonly Alarm[]): void {
    if (this.#isClosed) return;
    if (contentOf(alarms) === contentOf(this.#stored[source] ?? [])) return;
    this.#stored[source] = alarms;
    void this.#saving
      .enqueue(() => replaceFile(this.#file, alarmsFileText(this.#stored)))
      .catch((error: unknown) => this.#warn(error));
  }

  #warn(error: unknown): void {
    this.#log('warn', STATE_FILES.alarms.damaged.warning, { error: String(error) });
  }
}

function identityOf({ id, about }: Alarm): string {
  return `${id} ${about.join(' ')}`;
}

/** Omits the conditional steps, because the time of a retry changes at each read. */
function contentOf(alarms: readonly Alarm[]): string {
  return JSON.stringify(
    alarms.map((one) => [
      identityOf(one),
      one.summary,
      one.marks,
      one.remedy.filter(({ when }) => when === undefined),
    ]),
  );
}
