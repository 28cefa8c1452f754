import { expect, test } from 'vitest';
import { simulationRows } from './simulate.ts';

test('its log is one that `policy simulate` can read', async () => {
  expect((await simulationRows(256)).map(({ measure }) => measure)).toContain('simulate_1m_s');
});
