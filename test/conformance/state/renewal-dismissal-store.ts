/** The conformance suite for dismissed lines of renewals. */

import { describe, expect, it } from 'vitest';
import type { Port } from '../../../broker/state/sqlite/port.ts';
import type { RenewalDismissalRows } from '../../../broker/state/tables/renewal-dismissal-rows.ts';

const ROW = { workload: 'spiffe://example.org/app', firstKey: 'a', renewedAt: 1, replacedBy: '' };

export function describeRenewalDismissalStore(name: string, make: () => Port<RenewalDismissalRows>): void {
  describe(`dismissed renewals in ${name}`, () => {
    it('keeps the last dismissal of each line, which the removal of an earlier one leaves', async () => {
      const rows = make();
      const other = { ...ROW, firstKey: 'b', replacedBy: 'c' };
      const later = { ...ROW, renewedAt: 2 };
      await rows.put([other, ROW]);
      await rows.put([later]);
      await rows.remove([ROW]);
      expect(await rows.all()).toEqual([later, other]);
      await rows.remove([later, other]);
      expect(await rows.all()).toEqual([]);
    });
  });
}
