// @module-tag heavy

import { expect, test } from 'vitest';
import { simulationRows } from './simulate.ts';

test('generates an audit log that `policy simulate` can read', async () => {
  expect((await simulationRows(256)).map(({ measure }) => measure)).toContain('simulate_1m_s');
});
