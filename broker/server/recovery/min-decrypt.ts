/** Raises `min_decrypt_version` in the state to the audit log's value, and never lowers it. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import type { MinDecryptRow, MinDecryptRows } from '../../state/tables/min-decrypt-rows.ts';
import type { Replayer, StateDifferences } from './differences.ts';
import { type EntryPosition, entryPosition, stageOf } from './restrictions.ts';

export class MinDecryptReplay implements Replayer {
  readonly #rows: MinDecryptRows;
  /** The last completed change by key name, plus raises with an unknown outcome by their first leaf index. */
  readonly #held = new Map<unknown, MinDecryptRow & EntryPosition & { readonly isRaise: boolean }>();

  constructor(rows: MinDecryptRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    const { kind, key, operation, detail, leaf } = entry;
    const version = detail?.['minDecryptVersion'];
    if (kind !== 'method' || key === undefined || typeof version !== 'number') return;
    const change = {
      key,
      version,
      isRaise: operation === 'Admin.RaiseMinDecryptVersion',
      ...entryPosition(entry),
    };
    const stage = stageOf(entry);
    if (stage === 'begun' && change.isRaise) this.#held.set(leaf, change);
    if (stage === 'made' || stage === 'not-made') this.#held.delete(detail?.['begun']);
    if (stage !== 'made') return;
    if (!change.isRaise)
      for (const [id, earlier] of this.#held) if (earlier.key === key) this.#held.delete(id);
    this.#held.set(key, change);
  }

  settle(differences: StateDifferences): void {
    for (const { key, version, isRaise, ...place } of this.#held.values()) {
      const stored = this.#rows.of(key);
      if (!isRaise && stored > this.#highestOf(key)) {
        differences.add('lifted', `min_decrypt_version of ${key}`, place);
      }
      if (stored >= version) continue;
      this.#rows.change(key, stored, version);
      differences.add('key-settings', `min_decrypt_version of ${key}`, place);
    }
  }

  /** Includes unfinished raises, because a crash may have come after the row was written. */
  #highestOf(key: string): number {
    const changes = [...this.#held.values()].filter((change) => change.key === key);
    return Math.max(...changes.map(({ version }) => version));
  }
}
