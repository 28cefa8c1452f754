// @module-tag slow

import { expect, it } from 'vitest';
import { advisory } from '../../demos/rotation/advisory.ts';

/** `npm run drill:advisory` does this with 400 keys. */
it('replaces all keys generated on vulnerable HSM firmware with no failed request, despite a token wipe and a crash', async () => {
  const said: string[] = [];
  const { rows, faults } = await advisory(8, (text) => said.push(text));
  expect(faults).toEqual([]);
  expect(rows.filter(({ requests }) => requests > 10)).toHaveLength(4);
  expect(said.join('\n')).toMatch(
    /token a and token b to be updated[\s\S]* is finished: [\s\S]*no key is selected/,
  );
});
