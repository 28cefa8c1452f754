import { expect, test } from 'vitest';
import { metricTable } from '../../../broker/common/telemetry/metric-table.ts';
import { sources } from '../../fakes/monitoring/metric-sources.ts';
import { GENERATED, outdatedFiles } from './main.ts';
import { metricRows } from './metrics.ts';
import { Repeats } from './repeats.ts';

test('reports a generated reference file as out of date if it does not exist', () => {
  expect(outdatedFiles(new URL('./', import.meta.url))).toEqual(Object.keys(GENERATED));
});

test.each(['configuration', 'cli', 'metrics'])('every row of the %s reference has a description', (name) => {
  const rows = GENERATED[`docs/reference/${name}.md`].split('\n').filter((line) => line.startsWith('| `'));
  expect(rows.length).toBeGreaterThan(50);
  expect(rows.filter((row) => row.endsWith('|  |'))).toEqual([]);
});

test('refers to the first place that has the same text, unless that text is short', () => {
  const long = 'word '.repeat(30);
  const repeats = new Repeats();
  expect(repeats.split('a', ['short'], String)).toEqual({ own: ['short'], shared: [] });
  expect(repeats.split('b', [long], String)).toEqual({ own: [long], shared: [] });
  for (const place of ['c', 'd'])
    expect(repeats.split(place, ['short', long, place + long], String)).toEqual({
      own: ['short', place + long],
      shared: [['b', [long]]],
    });
});

test('the metrics reference has every metric, and the latency histogram', async () => {
  expect(await metricRows()).toHaveLength(metricTable(sources).length + 1);
});
