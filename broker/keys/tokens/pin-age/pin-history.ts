/** Finds the first use and the changes of a PIN in this broker's audit log and state, whichever release wrote them. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { allEntries, firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { PIN_DATE } from '../../../common/state-files/schemas.ts';
import type { KnownTokenRows } from '../../../state/tables/token-rows.ts';
import type { KeyCatalog } from '../../key-catalog.ts';
import type { PinDate } from './pin-date.ts';

/** An earlier time comes from a host that booted without a date. */
export const EARLIEST_PLAUSIBLE = Date.UTC(2010, 0);

interface PinHistorySources {
  readonly queries: () => LogQueries;
  readonly known: Pick<KnownTokenRows, 'boundAt' | 'acceptedAt'>;
  readonly catalog: Pick<KeyCatalog, 'all'>;
}

/** The token accepted `next_pin` in place of `pin`. Times are Unix milliseconds. */
export interface PinChange {
  /** The last login with the old PIN. */
  readonly oldWorkedAt: number;
  /** When the broker learnt of the change, which precedes its first login with the new PIN. */
  readonly at: number;
}

export class PinHistory {
  readonly #sources: PinHistorySources;

  constructor(sources: PinHistorySources) {
    this.#sources = sources;
  }

  /** Returns the earliest trace of the device. The state has traces that a pruned log or a restore has lost. */
  async firstUse(serial: string): Promise<number | undefined> {
    const { queries, known, catalog } = this.#sources;
    const filter = { kind: 'token', token: serial };
    const { entries } = await firstEntries(queries(), filter, { oldestFirst: true, limit: 1 });
    const createdHere = catalog
      .all()
      .filter(({ objects, takenOff }) =>
        [...objects, ...takenOff].some(
          ({ tokenSerial, isRestored }) => tokenSerial === serial && !isRestored,
        ),
      );
    const times = [entries[0]?.entry.time, known.boundAt(serial), ...createdHere.map((one) => one.createdAt)]
      .map((time) => Date.parse(time ?? ''))
      .filter((time) => time >= EARLIEST_PLAUSIBLE);
    return times.length === 0 ? undefined : times.reduce((a, b) => Math.min(a, b));
  }

  /**
   * Returns the changes that ended after revision `after` of the device's `PinRow`, oldest first, and the last revision
   * that the log has. Every start audits the row again, so only the first entry of a revision counts.
   */
  async changes(serial: string, after: number): Promise<{ changes: PinChange[]; lastRow: number }> {
    const changes: PinChange[] = [];
    let previous: Entry | undefined;
    const filter = { kind: 'token', operation: 'pin', token: serial };
    for await (const { entry } of allEntries(this.#sources.queries(), filter, { oldestFirst: true })) {
      if (rowNumberOf(entry) === rowNumberOf(previous)) continue;
      const change = rowNumberOf(entry) > after ? await this.#changeAt(serial, entry, previous) : undefined;
      if (change !== undefined) changes.push(change);
      previous = entry;
    }
    return { changes, lastRow: Math.max(after, rowNumberOf(previous)) };
  }

  /** Returns every date that an operator has declared at this broker. */
  async declarations(): Promise<PinDate[]> {
    const filter = { kind: 'token', operation: 'Admin.DeclarePinChange', performed: 'yes' };
    const dates: PinDate[] = [];
    for await (const { entry } of allEntries(this.#sources.queries(), filter)) {
      const { serial, role, changedAt, revision } = entry.detail ?? {};
      const since = Date.parse(String(changedAt));
      const { data } = PIN_DATE.safeParse({ serial, role, since, basis: 'declared', revision });
      if (data !== undefined) dates.push(data);
    }
    return dates;
  }

  async #changeAt(serial: string, entry: Entry, previous: Entry | undefined): Promise<PinChange | undefined> {
    const { step, old } = entry.detail ?? {};
    // `tokens release --use pin` also ends in `done`, but replaces no PIN.
    if (step !== 'done' || typeof old !== 'string' || old === '') return undefined;
    if (old === entry.detail?.['next']) return undefined;
    // A hold keeps the step.
    if (previous?.detail?.['step'] === 'done') return undefined;
    const oldWorkedAt = await this.#lastLogin(serial, old, entry);
    // A broker that never logged in with the old PIN has only been told which source to use.
    if (oldWorkedAt === undefined) return undefined;
    // Without the step `changed` before it, this entry may repeat an old row. The change then followed that login.
    return { oldWorkedAt, at: previous === undefined ? oldWorkedAt : Date.parse(previous.time) };
  }

  /** Returns when the token last accepted the PIN from this source, before `until`. */
  async #lastLogin(serial: string, source: string, until: Entry): Promise<number | undefined> {
    const { queries, known } = this.#sources;
    const filter: Filter = { kind: 'token', operation: 'login-accepted', token: serial };
    for await (const { entry } of allEntries(queries(), filter, { before: until.leaf })) {
      if (entry.detail?.['pin'] === source) return Date.parse(entry.time);
    }
    const stored = Date.parse(known.acceptedAt(serial, source) ?? '');
    return stored <= Date.parse(until.time) ? stored : undefined;
  }
}

function rowNumberOf(entry: Entry | undefined): number {
  return Number(entry?.detail?.['number'] ?? 0);
}
