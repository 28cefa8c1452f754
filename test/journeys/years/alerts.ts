/** Feeds the brokers' metrics to the shipped alert rules, with promtool. */

import { join } from 'node:path';
import { RULES } from '../../fakes/monitoring/alert-rules.ts';
import { samplesOf } from '../../fakes/monitoring/scraper.ts';
import { REPOSITORY } from '../../with-tools/deploy/releases.ts';
import type { Cluster } from './cluster.ts';
import type { Member } from './member.ts';

/** Unpacked by `deploy/bootstrap.sh --all`. */
const PROMTOOL = join(REPOSITORY, 'node_modules/.prometheus/usr/bin/promtool');
const USED_METRICS = new Set(RULES.flatMap(({ expr }) => expr.match(/\w+/g) ?? []));
const INTERVAL_MINUTES = 5;
/** Together longer than any rule's `for`. */
const INTERVALS = 14;

/**
 * Returns the alerts that fire if the brokers stay as they are now, as `ALARM at MEMBER`, or `ALERT at MEMBER` for an
 * alert without a cause.
 * Counters stand still meanwhile, so rules about rates stay silent.
 */
export async function firingAlerts(cluster: Pick<Cluster, 'atEach' | 'now' | 'east'>): Promise<string[]> {
  const series = await cluster.atEach((member) => scrape(member, cluster.now()));
  const interval = `${INTERVAL_MINUTES}m`;
  const query = { expr: 'ALERTS{alertstate="firing"}', eval_time: `${INTERVALS * INTERVAL_MINUTES}m` };
  const { site } = cluster.east;
  const file = site.write(
    'alerts.test.json',
    JSON.stringify({
      rule_files: [join(REPOSITORY, 'deploy/prometheus/rules.yaml')],
      evaluation_interval: interval,
      tests: [{ interval, input_series: series.flat(), promql_expr_test: [query] }],
    }),
  );
  // The test expects no samples, so promtool fails and prints those that it got.
  const { code, out, err } = await site.attempt(`'${PROMTOOL}' test rules ${file}`);
  const samples = [...(out + err).matchAll(/alertname="Lastmile(\w+)"[^}]*/g)];
  if (code !== 0 && samples.length === 0) throw new Error(`promtool failed:\n${out}${err}`);
  const alerts = samples.map(([labels, name]) => {
    const id = /\bid="([\w-]+)"/.exec(labels)?.[1];
    return `${id ?? name} at ${/instance="(\w+)"/.exec(labels)?.[1]}`;
  });
  return [...new Set(alerts)].sort();
}

async function scrape(member: Member, now: Date) {
  const [status, body] = await member.probe('/metrics').catch(() => [0, ''] as const);
  const up = { name: 'up', labels: {}, value: status === 200 ? 1 : 0 };
  const samples = [up, ...samplesOf(body)].filter(({ name }) => USED_METRICS.has(name));
  return samples.map(({ name, labels, value }) => {
    const pairs = Object.entries({ ...labels, job: 'lastmile', instance: member.name });
    // promtool's `time()` starts at zero.
    const held = /_(timestamp|time)_seconds$/.test(name) ? value - now.getTime() / 1000 : value;
    return {
      series: `${name}{${pairs.map(([label, text]) => `${label}="${text}"`).join()}}`,
      values: Array(INTERVALS + 1)
        .fill(held)
        .join(' '),
    };
  });
}
