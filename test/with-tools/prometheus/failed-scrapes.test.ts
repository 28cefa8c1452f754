/** Replays the promtool test of each shipped alert at a broker whose scrapes often fail. */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { ALERTS } from '../../fakes/monitoring/alert-rules.ts';
import { PROMETHEUS_BIN } from '../../fakes/monitoring/prometheus.ts';

const SHIPPED = fileURLToPath(new URL('../../../deploy/prometheus/', import.meta.url));
const SCRAPES_PER_SAMPLE = { '15s': 1, '1m': 4 };
/** Longer than any rule's `for`. */
const MINUTES = 70;
/** Whether each scrape of a cycle succeeds. No run of successes lasts a minute, and seven failures are just short of LastmileDown. */
const CYCLE = [true, true, true, false, true, true, true, ...Array(7).fill(false)];

/** Expands promtool's notation, such as `0 1+2x3`. */
function samplesOf(values: string): number[] {
  return values
    .trim()
    .split(/ +/)
    .flatMap((term) => {
      const [, start, step = 0, times = 0] = /^(-?[\d.e]+)([+-][\d.e]+)?(?:x(\d+))?$/.exec(term)!;
      return Array.from({ length: Number(times) + 1 }, (_, i) => Number(start) + i * Number(step));
    });
}

function scraped(value: (scrape: number) => number | undefined, failed: string): string {
  return Array.from({ length: MINUTES * 4 }, (_, i) => (CYCLE[i % CYCLE.length] ? value(i) : failed)).join(
    ' ',
  );
}

/** Returns the series of the test's instance `bad`, under the test's name. */
function flakySeries({ name, interval, input_series }) {
  const own = input_series
    .filter(({ series }) => series.includes('instance="bad"'))
    .map(({ series, values }) => {
      const samples = samplesOf(values);
      return {
        series: series.replace('"bad"', `"${name}"`),
        values: scraped(
          (i) => samples[Math.floor(i / SCRAPES_PER_SAMPLE[interval])] ?? samples.at(-1),
          'stale',
        ),
      };
    });
  return [...own, { series: `up{job="lastmile",instance="${name}"}`, values: scraped(() => 1, '0') }];
}

test('every alert fires despite failed scrapes, and LastmileDown does not', () => {
  const names = ALERTS.map(({ alert }) => alert).filter((name) => name !== 'LastmileDown');
  const { tests } = parse(readFileSync(join(SHIPPED, 'rules.test.yaml'), 'utf8'));
  const fired = (labels: string) =>
    `group by (alertname) (max_over_time(ALERTS{alertstate="firing",${labels}}[2h]))`;
  const checks = names.map((name) => ({
    expr: fired(`alertname=~"${name}|LastmileDown",instance="${name}"`),
    eval_time: `${MINUTES - 1}m`,
    exp_samples: [{ labels: `{alertname="${name}"}`, value: 1 }],
  }));
  const series = tests.filter(({ name }) => names.includes(name)).flatMap(flakySeries);
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-scrapes-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(
    join(directory, 'test.json'),
    JSON.stringify({
      rule_files: [join(SHIPPED, 'rules.yaml')],
      evaluation_interval: '15s',
      tests: [{ interval: '15s', input_series: series, promql_expr_test: checks }],
    }),
  );
  const run = spawnSync(join(PROMETHEUS_BIN, 'promtool'), ['test', 'rules', 'test.json'], {
    cwd: directory,
    encoding: 'utf8',
  });
  expect([run.stderr, run.status]).toEqual(['', 0]);
}, 120_000);
