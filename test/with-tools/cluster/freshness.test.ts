/** Tests freeze confirmation, a database partition and a reverted disk on two real brokers. The tests run in order. */

import { appendFile, chmod, cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { BILLING, entries, refusal } from '../../fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';
import { RULES } from '../../fakes/monitoring/alert-rules.ts';
import { probe } from '../../fakes/monitoring/scraper.ts';

const STRICT = `
  - id: strict
    workloads: ["${BILLING}"]
    keys: [payments/jwt]
    operations: [sign]
    freshness: 2s
`;

const ACCEPTED_RISKS = {
  'log-not-witnessed': 'a test',
  // Root isolates the processes, so the acceptance would be reported as unused.
  ...(process.getuid() !== 0 && { 'shared-user': 'a test' }),
  'token-without-usage-log': { a: 'SoftHSM2', b: 'SoftHSM2' },
  'token-not-hardware': { a: 'SoftHSM2', b: 'SoftHSM2' },
};

let cluster: RunningCluster;
let a: ClusterBroker;
let b: ClusterBroker;
beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), STRICT),
    configure: (yaml, i) => {
      yaml.set('accepted_risks', yaml.createNode(ACCEPTED_RISKS));
      if (i === 1) yaml.setIn(['listen', 'metrics'], '127.0.0.1:0');
    },
  });
  [a, b] = cluster.brokers as [ClusterBroker, ClusterBroker];
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

const soon = <T>(ask: () => Promise<T>) => expect.poll(ask, { timeout: 45_000, interval: 100 });
const sign = (client: LastmileClient) =>
  client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.of(1) });

async function outcome(at: ClusterBroker, name: 'payments' | 'billing' = 'payments'): Promise<string> {
  await using client = await at.workload(name, { maxAttempts: 1 });
  return await sign(client).then(
    () => 'signed',
    (error: { readonly reason: string }) => error.reason,
  );
}

test('a healthy cluster passes `status --check` at every member', async () => {
  for (const member of [a, b]) {
    await soon(() => member.type('status --check')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^Healthy/),
    });
  }
});

test('every broker that confirms a freeze enforces it', async () => {
  await soon(async () => (await a.type('status --all')).code).toBe(0);
  const frozen = await a.type('freeze key payments/jwt --reason drill');
  expect(frozen.code).toBe(0);
  expect(frozen.err.trimEnd().split('\n')).toEqual([
    expect.stringContaining('key payments/jwt was last seen'),
    `applied on ${a.origin}, ${b.origin}`,
  ]);
  const repeated = await a.type('freeze key payments/jwt --reason drill --json');
  expect(JSON.parse(repeated.err).cluster.confirmed).toEqual([a.origin, b.origin]);
  expect(await outcome(b)).toBe('KEY_UNUSABLE');
  const lifted = await b.type('unfreeze key payments/jwt --reason over --json');
  expect(JSON.parse(lifted.err)).toEqual({
    cluster: { confirmed: [b.origin, a.origin], unconfirmed: [], unsent: '' },
  });
  expect(await outcome(a)).toBe('signed');
  await soon(() => outcome(b, 'billing')).toBe('signed');
});

test('a reload with a mistyped database name is refused, and the broker stays connected', async () => {
  await editYaml(a, (yaml) => yaml.setIn(['cluster', 'database', 'name'], 'lastmil'));
  expect(await a.type('config reload')).toMatchObject({
    code: 1,
    err: expect.stringContaining('"lastmil" does not exist'),
  });
  expect((await a.type('status')).out).not.toContain('replicated state cannot be changed');
  await editYaml(a, (yaml) => yaml.deleteIn(['cluster', 'database', 'name']));
  expect((await a.type('config reload')).code).toBe(0);
});

test('a broker cut off from the database refuses requests that need current state, and is reported as not confirming a freeze', async () => {
  b.path.cut();
  await soon(() => outcome(b, 'billing')).toBe('STATE_UNAVAILABLE');
  expect(await outcome(b)).toBe('signed');
  await using auditor = await b.operator('auditor');
  const [entry] = await entries(auditor, { operation: 'sign', decision: 'allow', limit: 1 });
  expect((entry as { view?: { ageMs: number } }).view?.ageMs).toBeGreaterThan(2000);

  const { code, err } = await a.type('freeze key payments/data --reason drill');
  expect(err).toMatch(new RegExp(`not confirmed by ${b.origin}: .* for about \\d+ min\\n`));
  expect(code).toBe(5);
  expect((await b.type('status')).out).toMatch(/(warning|effect): cluster: the local replica is \d+ s old/);
  expect((await b.type('status --check')).code).toBe(1);
  await soon(async () => (await a.type('status --all')).err).toContain(`${b.origin} is silent`);
});

test("a cut-off broker's listings warn that they may lack changes, and still exit 0", async () => {
  const warned = { code: 0, err: expect.stringContaining('may lack recent changes at other members') };
  expect(await b.type('freezes')).toMatchObject({
    ...warned,
    out: expect.not.stringContaining('payments/data'),
  });
  expect(await b.type('keys pool list --json')).toMatchObject(warned);
  expect(await b.type('tokens list')).toMatchObject({ code: 0, err: '' });
  expect(await a.type('freezes')).toMatchObject({ code: 0, err: '' });
});

test('a broker partitioned beyond its grace period rejects signing and `unfreeze`, but accepts and persists a new freeze', async () => {
  await editYaml(b, (yaml) => yaml.setIn(['cluster', 'grace'], '2s'));
  {
    await using admin = await b.operator();
    await reload(admin);
    await using payments = await b.workload('payments', { maxAttempts: 1 });
    expect(await refusal(sign(payments))).toMatchObject({
      reason: 'STATE_UNAVAILABLE',
      performed: 'no',
      message: expect.not.stringContaining('database'),
    });
  }
  await soon(async () => (await probe(b.instance, '/readyz'))[0]).toBe(503);
  const named = RULES.flatMap(({ expr }) => expr.match(/lastmile_cluster_\w+/g) ?? []);
  expect((await probe(b.instance, '/metrics'))[1].match(/^\w+/gm)).toEqual(expect.arrayContaining(named));

  const frozen = await b.type('freeze key payments/jwt --reason "at its own listener"');
  expect(frozen).toMatchObject({
    code: 5,
    err: expect.stringContaining('the change is applied and stored on this broker'),
  });
  expect((await b.type('unfreeze key payments/jwt --reason no')).err).toMatch(
    /STATE_UNAVAILABLE: .*database/,
  );
  expect(await outcome(a)).toBe('signed');

  await editYaml(b, (yaml) => yaml.setIn(['cluster', 'grace'], '1h'));
  await b.kill();
  await b.start();
  expect(await outcome(b)).toBe('KEY_UNUSABLE');
});

test('a broker that started without the database says that its answers may be incomplete', async () => {
  expect(await b.type('freezes')).toMatchObject({
    code: 5,
    out: expect.stringContaining('payments/jwt'),
    err: expect.stringContaining('answers may be incomplete'),
  });
  expect(await b.type('tokens list')).toMatchObject({
    code: 0,
    err: expect.stringContaining('may be incomplete'),
  });
  expect((await b.type('status')).out).toContain('answers may be incomplete');
  const { code, out, err } = await b.type('audit query --operation decrypt');
  expect([code, out + err]).toEqual([5, expect.stringContaining('has not yet compared its log')]);
});

test('brokers exchange their freezes after the partition heals', async () => {
  b.path.mend();
  await soon(() => outcome(a)).toBe('KEY_UNUSABLE');
  await soon(async () => (await b.type('freezes')).out).toContain('payments/data');
  await using auditor = await b.operator('auditor');
  await soon(() => entries(auditor, { operation: 'freezes.sent' })).toHaveLength(1);
  await soon(async () => (await b.type('status --all')).code).toBe(0);
});

test('a member whose disk was reverted starts only after `audit accept`, and then reports the gap', async () => {
  const copy = async (from: string, to: string): Promise<void> => {
    for (const name of ['state', 'audit']) {
      await rm(join(b.directory, to, name), { recursive: true, force: true });
      await cp(join(b.directory, from, name), join(b.directory, to, name), { recursive: true });
      await chmod(join(b.directory, to, name), 0o700);
    }
  };
  await b.stop();
  await copy('.', 'snapshot');
  await b.start();
  await b.stop();
  await copy('snapshot', '.');
  await expect(b.start()).rejects.toThrow(/data was reverted.*lastmile audit accept/s);
  const offline = (line: string) =>
    runLastmile([...line.split(' '), '--reason', 'drill', '--instance', b.directory]);
  await expect(offline('cluster leave')).rejects.toThrow('data was reverted');
  expect(await offline('audit accept')).toContain('data was reverted');
  await b.start();
  expect((await b.type('freezes')).code).toBe(0);
  const { code, out, err } = await b.type('audit query --operation decrypt');
  expect([code, out + err]).toEqual([5, expect.stringContaining('may be lost')]);
});
