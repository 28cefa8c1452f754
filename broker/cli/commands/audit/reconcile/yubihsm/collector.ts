/** Turns readings of a YubiHSM 2's log into the lines of a usage log (see docs/guides/reconcile.md). */

import { CliError, EXIT } from '../../../../../common/errors/cli-error.ts';
import { entriesAfter, keyUseOf, type LogEntry, missingAuditLevels, PERMANENT } from './device-log.ts';
import { type DeviceReading, SETUP_PAGE } from './shell.ts';
import { appendLines, lastPosition, positionField } from './usage-file.ts';

interface CollectorSettings {
  readonly read: () => Promise<DeviceReading>;
  readonly readForceAudit: () => Promise<number>;
  readonly path: string;
  /** The authentication keys of the other members, whose own collectors account for their uses. */
  readonly otherMembers: readonly number[];
  readonly maxSilenceSeconds: number;
}

export interface Collected {
  readonly serial: string;
  readonly gap: string | undefined;
}

/** Just under two default intervals. Each round of reconciliation waits for the next heartbeat. */
const IDLE_HEARTBEAT_MS = 1500;

const hex = (id: number): string => id.toString(16).padStart(4, '0');

export class Collector {
  readonly #settings: CollectorSettings;
  #hasCheckedOptions = false;
  #writtenAt = Number.NEGATIVE_INFINITY;

  constructor(settings: CollectorSettings) {
    this.#settings = settings;
  }

  /** Reads the device once. If it throws, it has written no heartbeat, and the next call catches up. */
  async collect(): Promise<Collected> {
    const { read, path, maxSilenceSeconds } = this.#settings;
    // Take the time first: the reading has every use before it, but not every use before the reading ends.
    const time = new Date().toISOString();
    const began = performance.now();
    const { serial, levels, ring } = await read();
    await this.#checkOptions(missingAuditLevels(levels));
    const last = ring.at(-1);
    if (last === undefined) {
      // Only a later entry can show whether the freed ones had all been collected.
      throw new CliError(
        EXIT.incomplete,
        "the device's log is empty, because another client freed its entries",
      );
    }
    const { entries, gap } = entriesAfter(lastPosition(path, serial), ring);
    const uses = entries.flatMap((entry) => this.#useLine(time, serial, entry) ?? []);
    const about = `time=${time} token=${serial}`;
    const lines = gap === undefined ? uses : [`# gap ${about} reason=${gap}`, ...uses];
    if (gap !== undefined || entries.length > 0 || began - this.#writtenAt >= IDLE_HEARTBEAT_MS) {
      const heartbeat = `# heartbeat ${about} max-silence=${maxSilenceSeconds} id-bytes=2 ${positionField(last)}`;
      appendLines(path, [...lines, heartbeat]);
      this.#writtenAt = began;
    }
    return { serial, gap };
  }

  /** Reading `force-audit` costs a login, so it happens only at the start, and before any advice. */
  async #checkOptions(missing: string): Promise<void> {
    if (this.#hasCheckedOptions && missing === '') return;
    requireNoForceAudit(await this.#settings.readForceAudit());
    requirePermanentLogging(missing);
    this.#hasCheckedOptions = true;
  }

  #useLine(time: string, serial: string, entry: LogEntry): string | undefined {
    const use = keyUseOf(entry);
    if (use === undefined) return undefined;
    if (this.#settings.otherMembers.includes(entry.authKey)) return undefined;
    const text = `${use.name} key-type=${use.type} auth-key=0x${hex(entry.authKey)}`;
    return `${time} ${serial} ${hex(entry.target)} ${text} ${positionField(entry)}`;
  }
}

/** The collector frees no entries, because the collectors of other members need them too. */
function requireNoForceAudit(level: number): void {
  if (level === 0) return;
  const next =
    level === PERMANENT
      ? 'only a factory reset turns it off, so do not use the collector with this device, and log no further commands'
      : 'set its option force-audit to 00 before you change command-audit';
  throw new CliError(
    EXIT.usage,
    'force-audit is on, so the device refuses logged commands once its log holds 62 entries, and the collector frees none',
    { advice: `${next}; see ${SETUP_PAGE}` },
  );
}

/** At level 1, an administrator could stop the logging, use a key and resume it between two readings. */
function requirePermanentLogging(missing: string): void {
  if (missing === '') return;
  throw new CliError(EXIT.usage, 'the device does not log every key use at level 2', {
    advice: `set its option command-audit to ${missing}, which only a factory reset undoes; see ${SETUP_PAGE}`,
  });
}
