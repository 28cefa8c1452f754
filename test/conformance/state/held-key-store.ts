/** The conformance suite for the keys that a restore holds. */

import { describe, expect, it } from 'vitest';
import type { Port } from '../../../broker/state/sqlite/port.ts';
import type { HeldKeyRows } from '../../../broker/state/tables/held-key-rows.ts';

export function describeHeldKeyStore(name: string, make: () => Port<HeldKeyRows>): void {
  describe(`held keys in ${name}`, () => {
    it('keeps the last list', async () => {
      const rows = make();
      await rows.replace(['a', 'b']);
      await rows.replace(['c', 'b']);
      expect(await rows.all()).toEqual(['b', 'c']);
      await rows.replace([]);
      expect(await rows.all()).toEqual([]);
    });
  });
}
