/** Baselines, expected patterns and warnings at two real brokers. */

import { expect, test } from 'vitest';
import { startCluster } from '../../fakes/cluster/cluster.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';

test('the first-use anomaly freezes a workload on its first use of a key in the cluster, but not again after a failover', async () => {
  await using cluster = await startCluster({
    brokers: 2,
    configure: (yaml) =>
      yaml.set('anomaly_detection', {
        learning_period: '0s',
        signals: { 'first-use': 'freeze', 'new-issuer': 'off', 'new-network': 'off' },
      }),
  });
  const [a, b] = cluster.brokers;
  const soon = (ask) => expect.poll(ask, { timeout: 60_000, interval: 200 });
  const sign = async (at) => (await at.type('sign payments/jwt --algorithm ES256', 'payments', 'text')).code;
  const listed = async (at) => JSON.parse((await at.type('findings list --all --json')).out);
  const status = async (at) => JSON.stringify(await at.type('status --json'));
  for (const at of [a, b]) await soon(() => status(at)).not.toContain('only canaries');

  expect(await sign(a)).toBe(0);
  await soon(() => listed(a)).toMatchObject({ findings: [{ severity: 'notice', frozen: true }] });
  await soon(() => status(b)).toContain(`open anomaly findings on ${a.origin}: 1`);
  const [{ id }] = (await listed(a)).findings;
  expect((await a.type(`findings show ${id}`)).out).toContain('no delivery');
  expect((await a.type('audit report --since 1h')).out).toContain(`Still frozen: workload ${PAYMENTS}`);
  // Another member can have the same id, so the remedy names the log. These profiles reach only one member each.
  const acknowledge = (at, holder) => at.type(`findings acknowledge ${id}@${holder.origin} --reason planned`);
  expect(await status(a)).toContain(`findings acknowledge ${id}@${a.origin} --reason`);
  expect((await a.type(`findings show ${id}@${a.origin}`)).out).toContain('(open)');
  expect((await a.type(`findings show ${id}@${b.origin}`)).code).toBe(5);
  expect((await acknowledge(a, b)).err).toContain('has no finding');
  expect((await acknowledge(b, a)).err).toContain(`connect to ${a.origin}`);
  expect((await acknowledge(a, a)).out).toContain(`acknowledged ${id};`);
  await b.type(`unfreeze workload ${PAYMENTS} --reason planned`);
  // Changes arrive in order, so the key has arrived once the pattern has.
  await soon(() => listed(a)).toMatchObject({ problems: [] });
  await a.type(`findings expect unusual-rate --workload ${PAYMENTS} --max 100 --until 1d --reason batch`);
  await soon(() => listed(b)).toMatchObject({ expected: [{ reason: 'batch' }] });

  await a.instance.end('SIGKILL');
  expect(await sign(b)).toBe(0);
  await soon(() => listed(b)).toMatchObject({ findings: [], problems: [] });
  expect(await sign(b)).toBe(0);
}, 300_000);
