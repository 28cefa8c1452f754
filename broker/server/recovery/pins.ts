/**
 * Restores PIN holds and PIN changes from the audit log, so that a stale state does not send a token an outdated PIN.
 */

import { withoutArguments } from '../../../hsm-adapters/pin-command-name.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { PIN_STEPS, type PinRow, type PinRows } from '../../state/tables/pin-rows.ts';
import type { Differences, Replayer } from './differences.ts';
import { type Place, placeOf } from './restrictions.ts';

export class PinReplay implements Replayer {
  readonly #rows: PinRows;
  readonly #last = new Map<string, readonly [PinRow, Place]>();

  constructor(rows: PinRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    if (entry.kind !== 'token' || entry.operation !== 'pin') return;
    const { token: serial, number, held, step: said, old, next, written = '' } = entry.detail ?? {};
    if (typeof serial !== 'string' || typeof number !== 'number') return;
    const step = PIN_STEPS.find((known) => known === said) ?? 'none';
    const row = {
      serial,
      number,
      isHeld: held === true,
      step,
      old: withoutArguments(String(old)),
      next: withoutArguments(String(next)),
      written: String(written),
    } as const;
    this.#last.set(serial, [row, placeOf(entry)]);
  }

  settle(differences: Differences): void {
    for (const [row, place] of this.#last.values()) {
      const wasHeld = this.#rows.all().some(({ serial, isHeld }) => serial === row.serial && isHeld);
      if (!this.#rows.put({ ...row, isHeld: row.isHeld || wasHeld })) continue;
      differences.add('pin', row.serial, place);
      if (wasHeld && !row.isHeld) differences.add('lifted', `hold of ${row.serial}`, place);
    }
  }
}
