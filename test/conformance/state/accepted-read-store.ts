/** The conformance suite for accepted reads. They last for one waiting period, and their table no longer than they do. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { StateStore } from '../../../broker/state/sqlite/database.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import type { AcceptedReadStore } from '../../../broker/state/tables/accepted-read-rows.ts';
import { DestructionRows } from '../../../broker/state/tables/destruction-rows.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { keyRow } from '../../fakes/cluster/absences.ts';
import { cancel, READS, SCHEDULED_AT, schedule } from '../../fakes/cluster/accepted-reads.ts';

/** @param make an empty state, and its port */
export function describeAcceptedReadStore(
  name: string,
  make: () => { store: StateStore; rows: AcceptedReadStore },
): void {
  describe(`accepted reads in ${name}`, () => {
    let store: StateStore;
    let rows: AcceptedReadStore;
    beforeEach(async () => {
      ({ store, rows } = make());
      await schedule(store);
      await rows.put('k', 1, SCHEDULED_AT, READS);
    });
    const recover = (state: string) => portOf(KeyRows, store).putSettings(keyRow('k', state), 'later');

    it('returns the reads that were last stored for that waiting period', async () => {
      expect(await rows.of('k', 1, SCHEDULED_AT)).toEqual(READS);
      expect(await rows.of('k', 1, 'later')).toEqual([]);
      expect(await rows.of('k', 2, SCHEDULED_AT)).toEqual([]);
      await rows.put('k', 1, SCHEDULED_AT, READS.slice(1));
      expect(await rows.of('k', 1, SCHEDULED_AT)).toEqual(READS.slice(1));
    });

    it('ignores a write for another waiting period, or for a version that is not scheduled', async () => {
      await rows.put('k', 1, 'earlier', READS);
      await portOf(KeyRows, store).insert(keyRow('other', 'deactivated'));
      await rows.put('other', 1, SCHEDULED_AT, READS);
      expect(await rows.of('k', 1, SCHEDULED_AT)).toEqual(READS);
      expect(await rows.versions()).toEqual([{ key: 'k', version: 1 }]);
    });

    it("keeps them while the version's state stays the same", async () => {
      await recover('destroy-scheduled');
      await schedule(store, 'other');
      await cancel(store, 'other');
      expect(await rows.of('k', 1, SCHEDULED_AT)).toEqual(READS);
    });

    it.each([
      ['the destruction is cancelled', () => cancel(store)],
      ['the version is compromised', () => portOf(KeyRows, store).restrict('k', 1, 'compromised', 'later')],
      ["recovery changes the version's state", () => recover('destroying')],
      ['recovery drops the plan', () => portOf(DestructionRows, store).end('k', 1)],
    ])('forgets them when %s', async (_, end) => {
      await end();
      expect(await rows.of('k', 1, SCHEDULED_AT)).toEqual([]);
      expect(store.firstUseTables()).toEqual([]);
    });
  });
}
