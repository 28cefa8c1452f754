// @module-tag slow

/**
 * Runs docs/guides/cluster.md, its reference pages and the cluster runbooks as written, on three brokers and two
 * PostgreSQL servers. The tests run in order.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Document, parse } from 'yaml';
import { type ClusterBroker, startCluster } from '../../fakes/cluster/cluster.ts';
import { Postgres, postgresPrograms } from '../../fakes/cluster/postgres.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import {
  BILLING,
  entries,
  refusal,
  type Status,
  untilStatus,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';

const RULES = `
  - { id: releases, workloads: ["${BILLING}"], keys: [payments/jwt], operations: [sign], limits: [{ max: 3, per: life, by: key }] }
  - { id: settles, workloads: ["${BILLING}"], keys: [payments/statements], operations: [sign-jwt], guards: [{ monotonic: request.jwt.seq }] }
`;
const FIRST = 'example.org/lastmile/development';
const WAIT_MS = 60_000;

const opened = new AsyncDisposableStack();
/** Replaces /mnt/backup, and /etc/lastmile for files that all brokers share. */
const work = opened.adopt(mkdtempSync(join(tmpdir(), 'lastmile-cluster-')), (made) =>
  rmSync(made, { recursive: true }),
);
let postgres: Postgres;
let page: Guide;
let one: ClusterBroker;
let two: ClusterBroker;
let three: ClusterBroker;

/** Opens a guide as an operator of the first broker, with `psql` connected to the primary. */
function guide(path: string, more: Partial<ConstructorParameters<typeof Guide>[1]> = {}): Guide {
  const env = {
    ...postgres.primary.environment,
    PATH: `${postgresPrograms()}:${process.env['PATH']}`,
    ...(one === undefined ? {} : { LASTMILE_INSTANCE: one.directory }),
    ...more.env,
  };
  const fill = { '/etc/lastmile': work, '/mnt/backup': work, 'example.org/lastmile/1': FIRST, ...more.fill };
  return new Guide(path, { cwd: work, ...more, env, fill });
}

async function until(broker: ClusterBroker, holds: (status: Status) => boolean): Promise<void> {
  await using admin = await broker.operator();
  await untilStatus(admin, holds, WAIT_MS);
}
const warns = (broker: ClusterBroker, what: RegExp) =>
  until(broker, ({ warnings }) => warnings.some((warning) => what.test(warning)));
const inTouch = (broker: ClusterBroker) => until(broker, ({ brokers }) => brokers[0]?.obstacle === '');
async function allInTouch(): Promise<void> {
  for (const broker of [two, three]) await inTouch(broker);
  await until(one, ({ brokers }) =>
    brokers.every(({ state, obstacle }) => state === 'serving' && obstacle === ''),
  );
}

/** Returns `ok` or the refusal reason. */
async function signs(broker: ClusterBroker, as: 'payments' | 'billing'): Promise<string> {
  const { code, err } = await broker.type('sign payments/jwt', as, 'a message');
  return code === 0 ? 'ok' : (/[A-Z_]{4,}/.exec(err)?.[0] ?? err);
}
const plain = (broker: ClusterBroker) => signs(broker, 'payments');
const spends = (broker: ClusterBroker) => signs(broker, 'billing');
async function settles(broker: ClusterBroker, seq: number): Promise<unknown> {
  await using client = await broker.workload('billing', { deadlineMs: WAIT_MS });
  return await client.signJwt({ key: 'payments/statements', claims: { seq }, lifetimeSeconds: 60 });
}

beforeAll(async () => {
  postgres = opened.use(await Postgres.start('asynchronous'));
  page = guide('docs/guides/cluster.md');
  expect(
    (await page.run('dropdb --maintenance-db postgres lastmile && PGDATABASE=postgres dropuser lastmile'))
      .code,
  ).toBe(0);
  // As on a managed service, the role and the database are created without a superuser.
  await page.run(
    "psql --dbname postgres -c 'CREATE ROLE admin LOGIN CREATEROLE CREATEDB' && export PGUSER=admin",
  );
  await page.next('1.');
  await page.run('export PGUSER=postgres');
  await page.follow('1.', { db2: 'walreceiver' });
  await postgres.primary.until("SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'");
  const { cluster: written } = parse(page.take('3.'));
  const configure = (yaml: Document): void => {
    const { key, members, database } = yaml.toJS().cluster;
    // The test's database servers are on loopback, without certificates.
    const { password } = written.database;
    yaml.set('cluster', yaml.createNode({ ...written, key, members, database: { ...database, password } }));
  };
  const cluster = opened.use(
    await startCluster({
      postgres,
      prepare: (directory) => appendFile(join(directory, 'policy.yaml'), RULES),
      configure,
    }),
  );
  [one, two, three] = cluster.brokers as [ClusterBroker, ClusterBroker, ClusterBroker];
});
afterAll(() => opened.disposeAsync());

test('sets up a three-broker cluster and changes the database password', async () => {
  const line = await page.next('2.', { '/etc/lastmile': join(one.directory, 'secrets') });
  await editYaml(one, (yaml) => expect(yaml.toJS().cluster.members[0]).toEqual(parse(line)[0]));
  await allInTouch();
  await page.run(`LASTMILE_INSTANCE=${one.directory}`);
  await page.next('5.');
  expect(await plain(three)).toBe('ok');

  const operations = guide('docs/reference/cluster-operations.md');
  await operations.next('Change the password');
  expect(operations.left()).toEqual([]);
  await postgres.endConnections();
  await postgres.primary.until(
    "SELECT FROM pg_stat_activity WHERE usename = 'lastmile' HAVING count(*) >= 3",
  );
  await allInTouch();
  expect(await spends(two)).toBe('ok');
});

test('the partition runbook recovers an isolated broker', async () => {
  const runbook = guide('docs/runbooks/partition.md', {
    fill: { '10.0.1.13:7444': `127.0.0.1:${three.instance.controlPort}` },
  });
  three.path.cut();
  await warns(three, /cannot be reached/);
  expect([await plain(three), await spends(three)]).toEqual(['ok', 'STATE_UNAVAILABLE']);
  await runbook.next('1.');
  await runbook.follow('2.');
  three.path.mend();
  await allInTouch();
  await runbook.next('3.');
  expect(runbook.left()).toEqual([]);
});

test('brokers upload missing records to a promoted standby that was behind, and to an empty database', async () => {
  const { primary, standby } = postgres;
  const runbook = guide('docs/runbooks/database-lost.md', { env: standby.environment });
  await primary.set('synchronous_standby_names', '');
  await postgres.replicated();
  await standby.stop();
  await warns(two, /failover may lose recorded uses/);
  await inTouch(two);
  await settles(two, 7);
  await primary.stop();
  for (const broker of [one, two, three]) await warns(broker, /cannot be reached/);
  await runbook.next();
  await standby.start();
  await runbook.next('Promote a standby');
  await postgres.promote();
  await allInTouch();
  expect((await refusal(settles(three, 6))).reason).toBe('POLICY_DENIED');

  await standby.query('ALTER ROLE lastmile NOLOGIN');
  await postgres.endConnections();
  await standby.query('DROP SCHEMA lastmile CASCADE');
  for (const broker of [one, two, three]) await warns(broker, /not permitted to log in/);
  await standby.query('ALTER ROLE lastmile LOGIN');
  await allInTouch();
  await runbook.next('Verify recovery');
  expect(runbook.left()).toEqual([]);
  await settles(one, 8);
});

test('the runbook recovers a cluster after PostgreSQL is restored while a broker is down, and after a journal record is forged', async () => {
  const runbook = guide('docs/runbooks/database-restored.md', {
    fill: { '/mnt/backup/sunday.dump': await postgres.backup() },
  });
  expect(await spends(three)).toBe('ok');
  // This waits for the other brokers, which then know that the dump lacks a record.
  await three.type('freeze key payments/data --reason again');
  await three.kill();
  await runbook.next();
  for (const broker of [one, two])
    await warns(broker, /restored, and example.org\/lastmile\/3 has not reported/);
  expect([await plain(two), await spends(two)]).toEqual(['ok', 'STATE_UNAVAILABLE']);
  const before = await editYaml(one, (yaml) => yaml.deleteIn(['cluster', 'members', 2]));
  expect((await one.type('config reload')).err).toContain(
    'is still awaited, so it must stay in cluster.members',
  );
  await editYaml(one, (yaml) => yaml.setIn(['cluster', 'members'], parse(before).cluster.members));
  expect((await one.type('cluster go-on --reason forgotten')).err).toContain(
    `also waiting for ${three.origin}`,
  );
  await warns(one, /`go-on` would exhaust .*\(releases\)/);
  await runbook.follow('Waiting for a broker');
  await inTouch(two);
  // One of the budget's three uses was left.
  expect([await spends(two), (await refusal(settles(two, 9))).reason]).toEqual([
    'RATE_LIMITED',
    'POLICY_DENIED',
  ]);
  await using admin = await one.operator();
  expect(await entries(admin, { operation: 'Admin.GoOnWithout', limit: 1 })).toMatchObject([
    {
      performed: 'yes',
      detail: { without: three.origin, nothingLost: false, spentRules: 1, frozenRules: 1 },
    },
  ]);

  const thaw = `lastmile-cluster-record-v1\n${JSON.stringify({ calls: ['["freezes","remove",["list","key","payments/data"]]'] })}`;
  await postgres.primary.query(
    `SELECT lastmile.append(lastmile.epoch(), version, root, ARRAY[$1], ARRAY[$2::bytea], ARRAY[$3::bytea], false, true, false)
     FROM lastmile.head()`,
    [two.origin, Buffer.from(thaw), Buffer.alloc(64)],
  );
  for (const broker of [one, two]) await warns(broker, /record .* was not signed by /);
  // Resolving a suspected database rollback needs every listed broker.
  for (const broker of [one, two]) {
    await editYaml(broker, (yaml) => yaml.deleteIn(['cluster', 'members', 2]));
    await using own = await broker.operator();
    await reload(own);
  }
  await runbook.follow('Forged or deleted rows');
  for (const broker of [one, two]) await inTouch(broker);
  expect((await two.type('freezes')).out).toContain('payments/data');
  expect(runbook.left()).toEqual([]);
});

test('the broker-lost runbook replaces a cluster member, and `restore` refuses a backup while the cluster is live', async () => {
  const fill = { '/etc/lastmile': join(three.directory, 'secrets') };
  const start = () => three.start().then(allInTouch);
  const runbook = guide('docs/runbooks/broker-lost.md', { fill, instead: { 'systemctl start': start } });
  for (const lost of ['state', 'audit', 'secrets/cluster.key'])
    rmSync(join(three.directory, lost), { recursive: true });
  const [member] = parse(await runbook.next('1.'));
  expect(await two.type(`backup create ${work}/monday`)).toMatchObject({ code: 0 });
  const restored = await typeIn(work, [
    'restore',
    'monday',
    '--reason',
    'lost',
    '--instance',
    three.directory,
  ]);
  expect(restored).toMatchObject({ code: 2, err: expect.stringContaining('broker-lost.md') });

  const lines = parse((await runbook.next('2.', { KEY: member.public_key })).replace(/^applied on .*/ms, ''));
  await editYaml(three, (yaml) => {
    yaml.setIn(['audit', 'origin'], member.origin);
    for (const [name, value] of Object.entries(lines)) yaml.setIn(['cluster', name], value);
  });
  await runbook.next('3.');
  expect(runbook.left()).toEqual([]);
  expect([await plain(three), await spends(three)]).toEqual(['ok', 'RATE_LIMITED']);

  // The earlier tests need member lists, so the guide's `cluster add` runs only now, for a broker that is a member.
  await page.next('4.', { KEY_2: lines.members[1].public_key });
  await using admin = await two.operator();
  expect(await entries(admin, { kind: 'software-generation', limit: 1 })).toMatchObject([
    { detail: { peers: [FIRST, member.origin] } },
  ]);
  expect((await two.type('status')).out).not.toContain('cluster.members');
});

test("a broker restored with `restore --keep-log` receives the cluster's newer freezes and can then be upgraded while running", async () => {
  expect(await one.type('freeze key payments/webhook --reason later')).toMatchObject({
    out: expect.stringContaining('webhook'),
  });
  await two.stop();
  rmSync(join(two.directory, 'state'), { recursive: true });
  const restore = ['restore', 'monday', '--keep-log', '--reason', 'lost', '--instance', two.directory];
  expect(await typeIn(work, restore)).toMatchObject({ code: 0 });
  await two.start();
  await inTouch(two);
  expect((await two.type('freezes')).out).toContain('payments/webhook');
  expect(await two.type('upgrade --reason next')).toMatchObject({ code: 0 });
  await inTouch(two);
  expect([await plain(two), await spends(two)]).toEqual(['ok', 'RATE_LIMITED']);
});

test('a broker becomes standalone by leaving the cluster, or by a restore when all brokers are lost', async () => {
  await Promise.all([one.stop(), three.stop()]);
  await two.stop();
  for (const broker of [two, three]) await editYaml(broker, (yaml) => yaml.delete('cluster'));
  await expect(two.start()).rejects.toThrow(/this state belongs to a cluster.*cluster leave/);
  const members = guide('docs/reference/cluster-members.md', { env: { LASTMILE_INSTANCE: two.directory } });
  await members.without('Former members').next('Return to one broker');
  expect([...page.left(), ...members.left()]).toEqual([]);
  await two.start();
  expect([await plain(two), await spends(two)]).toEqual(['ok', 'RATE_LIMITED']);
  expect(await two.type('unfreeze key payments/data --reason alone')).toMatchObject({ code: 0 });
  expect((await two.type('cluster rewrite-journal --reason alone')).err).toContain(
    'this broker is standalone',
  );

  const leaves = () => typeIn(work, ['cluster', 'leave', '--reason', 'cut off', '--instance', one.directory]);
  expect((await leaves()).out).toMatch(/budgets spent: releases\nrules frozen: +settles/);
  expect(await leaves()).toMatchObject({
    code: 1,
    err: expect.stringContaining('does not belong to a cluster'),
  });

  for (const lost of ['state', 'audit']) rmSync(join(three.directory, lost), { recursive: true });
  const restored = await typeIn(work, [
    'restore',
    'monday',
    '--reason',
    'all lost',
    '--instance',
    three.directory,
  ]);
  expect(restored).toMatchObject({ code: 0, out: expect.stringMatching(/freezes: +2 active/) });
});
