// @module-tag slow

/**
 * Tests deploy/prometheus, deploy/grafana, docs/guides/monitoring.md, docs/reference/alerting.md and
 * docs/runbooks/alerts.md with Debian's Prometheus, which scrapes an instance that has run the demo.
 * The tests run in order.
 */

import { execFile, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse } from 'yaml';
import { FakeWitness, witnessPolicyText } from '../../fakes/audit/witness.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, refusal, status, tokenOf, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import { RULES } from '../../fakes/monitoring/alert-rules.ts';
import { PROMETHEUS_BIN as BIN, startPrometheus } from '../../fakes/monitoring/prometheus.ts';
import { probe } from '../../fakes/monitoring/scraper.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const LISTENER = '127.0.0.1:9464';
/** These alerts depend on the test machine. */
const OF_THE_MACHINE = /^(clock|disk)-|DiskFilling|Overloaded/;

const witness = new FakeWitness('w');
let instance: RunningInstance;
let prometheus: Awaited<ReturnType<typeof startPrometheus>>;
let page: Guide;
let runbook: Guide;

beforeAll(async () => {
  await witness.listen();
  instance = await startInstance({
    prepare: async (directory) => {
      await putFile({ directory }, 'witnesses.policy', witnessPolicyText([witness]));
      const shown = new Guide('docs/guides/monitoring.md', { cwd: directory }).take('', {
        [LISTENER]: '127.0.0.1:0',
      });
      await editYaml({ directory }, (yaml) => {
        yaml.setIn(['listen', 'metrics'], (parse(shown) as { listen: { metrics: string } }).listen.metrics);
        yaml.setIn(['audit', 'witnesses'], { policy: 'witnesses.policy' });
        yaml.setIn(['audit', 'sinks'], [{ name: 'siem', format: 'syslog', url: 'tcp://127.0.0.1:1' }]);
        yaml.set('telemetry', { interval: '1s' });
      });
    },
  });
  const { directory, metricsPort } = instance;
  const fill = { [LISTENER]: `127.0.0.1:${metricsPort}` };
  const env = { PATH: `${BIN}:${process.env['PATH']}`, LASTMILE_INSTANCE: directory };
  page = new Guide('docs/guides/monitoring.md', { cwd: ROOT, env, fill }).without('Tracing');
  runbook = new Guide('docs/runbooks/alerts.md', { cwd: directory, env, fill });

  prometheus = await startPrometheus(directory, metricsPort);
  await promisify(execFile)(process.execPath, [
    join(ROOT, 'broker/cli/commands/demo/demo-client.ts'),
    directory,
  ]);
});

afterAll(async () => {
  await prometheus?.stop();
  await instance?.stop();
  witness.close();
});

const query = (expression: string) => prometheus.query(expression);
const soon = <T>(ask: () => Promise<T>) => expect.poll(ask, { timeout: 45_000, interval: 200 });

async function withoutSeries(expressions: readonly string[]): Promise<readonly string[]> {
  const results = await Promise.all(expressions.map(query));
  return expressions.filter((_, i) => results[i]!.length === 0);
}

/** Returns the pending and firing alerts: the ID of each one's cause, or else its name. */
async function activeAlerts(): Promise<readonly string[]> {
  const names = (await query('ALERTS')).map(({ metric }) => metric['id'] ?? metric['alertname']!);
  return [...new Set(names)].filter((name) => !OF_THE_MACHINE.test(name)).sort();
}

test("the guide's set-up works, and promtool accepts the rules, configuration and metrics", async () => {
  page.take('1. Enable the listener');
  await page.next('1. Enable the listener');
  expect(await page.follow('2. Load the alert rules')).toContain(`${RULES.length} rules found`);
  const [, input] = await probe(instance, '/metrics');
  const lint = spawnSync(join(BIN, 'promtool'), ['check', 'metrics'], { input, encoding: 'utf8' });
  expect([lint.stdout + lint.stderr, lint.status]).toEqual(['', 0]);
});

test('every command in the alert runbook runs as written', async () => {
  await runbook.follow();
  expect(runbook.left()).toEqual([]);
});

test('every query of the dashboard returns numbers while the broker signs and denies', async () => {
  const { panels, templating } = JSON.parse(
    readFileSync(join(ROOT, 'deploy/grafana/dashboard.json'), 'utf8'),
  );
  const charts = panels.filter(({ type }) => type !== 'row');
  const [source, ...filters] = templating.list;
  expect(source.type).toBe('datasource');
  for (const { datasource } of [...charts, ...filters]) expect(datasource.uid).toBe(`\${${source.name}}`);
  const values = { __rate_interval: '1m' };
  const expand = (text) => text.replaceAll(/\$(\w+)/g, (_, name) => values[name]);
  for (const filter of filters) {
    const [, series, label] = /^label_values\((.*), (\w+)\)$/.exec(expand(filter.query));
    await soon(() => withoutSeries([series])).toEqual([]);
    values[filter.name] = (await query(series))[0].metric[label];
  }

  await using payments = await workload(instance, 'payments');
  const sign = (key) => payments.sign({ key, algorithm: 'ES256', message: 'load' });
  // A comparison drops NaN, which a quantile or a ratio gives without requests.
  const queries = charts.flatMap(({ title, targets }) =>
    targets.map(
      ({ expr }) =>
        `(${expand(expr)}) ${/^(Requests|Denials|Entries written)|latency/i.test(title) ? '>' : '>='} 0`,
    ),
  );
  expect(queries.length).toBeGreaterThan(20);
  await soon(async () => {
    await Promise.all(Array.from({ length: 20 }, () => sign('payments/jwt')));
    await refusal(sign('billing/invoices'));
    return withoutSeries(queries);
  }).toEqual([]);
});

test('a healthy broker raises only the alerts for its unreachable sink and its standing risks', async () => {
  await soon(activeAlerts).toContain('sink-behind');
  await using admin = await operator(instance);
  const causes = (await status(admin)).alarms.filter(({ needsPerson, cause }) => needsPerson && !cause);
  const ids = new Set(causes.map(({ id }) => id).filter((id) => !OF_THE_MACHINE.test(id)));
  await soon(activeAlerts).toEqual([...ids].sort());
  await page.follow('4. Clear the first alarms');
  expect(page.left()).toEqual([]);
});

test('an invalid policy, a lost witness and drained tokens raise their alerts', async () => {
  await using admin = await operator(instance);
  await using payments = await workload(instance, 'payments', { maxAttempts: 1 });
  const sign = () =>
    refusal(payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.of(1) }));
  await putFile(instance, 'policy.yaml', 'rules: [');
  witness.close();
  for (const token of ['a', 'b']) {
    const stranded = tokenOf(await status(admin), token).soleKeys.length;
    await admin.admin('DrainToken', { token, reason: 'test', stranded });
  }
  await soon(async () => {
    await sign();
    return await activeAlerts();
  }).toEqual(expect.arrayContaining(['policy-file-invalid', 'witness-failing', 'token-drained']));
  const checks = new Guide('docs/reference/alerting.md', { cwd: ROOT });
  checks.shows('HTTP health checks', (await probe(instance, '/readyz'))[1]);
  // Debian does not package grpc-health-probe. test/integration/broker/health.test.ts makes the same call.
  expect(checks.left()).toEqual([expect.stringContaining('grpc-health-probe')]);
});

test('every rule reads metrics that the broker exports, and evaluates without an error', async () => {
  // test/with-tools/cluster checks the cluster's metrics.
  const names = new Set(RULES.flatMap(({ expr }) => expr.match(/lastmile_(?!cluster_)\w+/g) ?? []));
  await soon(() => withoutSeries([...names])).toEqual([]);
  const { data } = (await (await fetch(`${prometheus.api}/rules`)).json()) as {
    data: { groups: { rules: { health: string }[] }[] };
  };
  expect(data.groups.flatMap(({ rules }) => rules.map(({ health }) => health))).toEqual(
    RULES.map(() => 'ok'),
  );
});
