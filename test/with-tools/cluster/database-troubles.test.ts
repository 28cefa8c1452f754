// @module-tag slow

/** Makes a real PostgreSQL slow or unwritable in each way, and reads the alarms of two members after every poll. */

import { expect, onTestFinished, test } from 'vitest';
import { withCauses } from '../../../broker/common/alarms/causes.ts';
import { ClusterStatus } from '../../../broker/server/status/cluster-status.ts';
import { freshnessOf } from '../../../broker/state/cluster/freshness.ts';
import { PostgresJournal } from '../../../broker/state/cluster/postgres/postgres-journal.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import { FreezeRows } from '../../../broker/state/tables/freeze-rows.ts';
import { MemoryCluster, once } from '../../fakes/cluster/memory-cluster.ts';
import { Postgres, type Standby } from '../../fakes/cluster/postgres.ts';
import { expectAlarm } from '../../fakes/monitoring/alarms.ts';
import { NetworkPath } from '../../fakes/network/network-path.ts';

const DATABASE = 'cluster-database-unreachable';
/** Longer than a peer may be silent. */
const WATCH_MS = 7000;

async function memberOn(all: MemoryCluster, origin: string, postgres: Postgres, path: NetworkPath) {
  const hosts = path.ports.map((port) => ({ host: '127.0.0.1', port }));
  const settings = { ...postgres.settings, hosts, timeoutMs: 2000 };
  const journal = new PostgresJournal(() => settings);
  const member = await all.start(origin, { journal, pollIntervalMs: 500 });
  const { cluster } = member;
  const freshness = freshnessOf(cluster, () => 3_600_000);
  const policy = () => ({ hash: '', allowRules: new Map() });
  const status = new ClusterStatus({ cluster, freshness, policy, notServing: () => [] });
  const alarms = () => withCauses(status.alarms());
  const causes = () => alarms().flatMap(({ id, cause }) => (cause === undefined ? id : []));
  /** Its causes, each time that they change. */
  const history: string[] = [];
  const remedies = new Set<string>();
  const record = () =>
    cluster.watch(() => {
      if (causes().join() !== (history.at(-1) ?? '')) history.push(causes().join());
      for (const { remedy } of alarms()) remedies.add(JSON.stringify(remedy));
    });
  return { ...member, path, alarms, causes, history, remedies, record };
}

type Watched = Awaited<ReturnType<typeof memberOn>>;

async function deploy(standby?: Standby) {
  const opened = new AsyncDisposableStack();
  onTestFinished(() => opened.disposeAsync());
  const postgres = opened.use(await Postgres.start(standby));
  const pathOfA = opened.use(await NetworkPath.to([postgres.primary.port]));
  const pathOfB = opened.use(await NetworkPath.to([postgres.primary.port]));
  const all = opened.use(new MemoryCluster(['a', 'b']));
  const a = await memberOn(all, 'a', postgres, pathOfA);
  const b = await memberOn(all, 'b', postgres, pathOfB);
  await healthy(a, b);
  for (const member of [a, b]) opened.use(member.record());
  // Like a request under a budget, this write waits for a standby. Only `a` has such callers.
  const freeze = { kind: 'key', subject: 'k', reason: '', by: '', since: '' };
  const write = () => void portOf(FreezeRows, a.store).remove(freeze).catch(String);
  opened.adopt(setInterval(write, 200), clearInterval);
  return { postgres, a, b, opened };
}

async function healthy(...members: Watched[]): Promise<void> {
  const isHealthy = ({ alarms, cluster }: Watched) =>
    alarms().length === 0 && cluster.peers().every(({ isLive }) => isLive);
  await once(members[0], () => members.every(isHealthy));
}

function watchFor(member: Watched, ms: number): Promise<void> {
  const end = performance.now() + ms;
  return once(member, () => performance.now() > end);
}

/** Expects that the alarm comes and stays as the only cause, and that no member is blamed until all is healthy. */
async function expectOneCause(a: Watched, b: Watched, text: RegExp, repair: () => unknown): Promise<void> {
  await once(a, () => a.cluster.databaseTrouble !== undefined && text.test(JSON.stringify(a.alarms()[0])));
  a.history.splice(0, Number.POSITIVE_INFINITY, a.causes().join());
  await watchFor(a, WATCH_MS);
  expect(await expectAlarm(DATABASE, a.alarms())).toMatchObject({ severity: 'critical' });
  expect(a.history).toEqual([DATABASE]);
  await repair();
  await healthy(a, b);
  expect(a.history.filter((causes) => causes === DATABASE)).toHaveLength(1);
  expect([...a.history, ...b.history].join()).not.toContain('cluster-member-silent');
  expect([...a.remedies, ...b.remedies].join()).not.toMatch(/cluster remove|cluster\.members/);
}

test('a healthy database raises no alarm under a steady load', async () => {
  const { a, b } = await deploy('synchronous');
  await watchFor(a, WATCH_MS);
  expect([a.history, b.history]).toEqual([[], []]);
});

test('a read-only database is one cause, and is logged once', async () => {
  const { postgres, a, b } = await deploy();
  await postgres.primary.set('default_transaction_read_only', 'on');
  await expectOneCause(a, b, /read-only transaction.*make the database writable/, () =>
    postgres.primary.set('default_transaction_read_only', 'off'),
  );
  expect(b.history[0]).toBe(DATABASE);
  for (const { logged } of [a, b]) {
    expect(logged.filter((line) => line.includes('available'))).toEqual([
      'the shared database is unavailable',
      'the shared database is available again',
    ]);
  }
});

test.each([
  {
    trouble: 'a disk that is too full for new records',
    cause: `CREATE FUNCTION public.full() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$;
      CREATE TRIGGER is_full BEFORE INSERT ON lastmile.record EXECUTE FUNCTION public.full()`,
    repair: 'DROP FUNCTION public.full CASCADE',
    text: /free or add space/,
  },
  ...['record', 'heartbeat'].map((table) => ({
    trouble: `a revoked privilege on the table ${table}`,
    cause: `REVOKE INSERT ON lastmile.${table} FROM lastmile`,
    repair: 'GRANT ALL ON ALL TABLES IN SCHEMA lastmile TO lastmile',
    text: /permission denied.*privileges back/,
  })),
])('$trouble is one cause', async ({ cause, repair, text }) => {
  const { postgres, a, b } = await deploy();
  await postgres.primary.query(cause);
  await expectOneCause(a, b, text, () => postgres.primary.query(repair));
});

test.each(['journal IN SHARE MODE', 'heartbeat IN SHARE MODE', 'record'])(
  'a lock on %s is one cause',
  async (lock) => {
    const { postgres, a, b } = await deploy();
    const holding = postgres.primary.query(`LOCK lastmile.${lock}; SELECT pg_sleep(600)`).catch(String);
    await expectOneCause(a, b, /lock timeout.*end the database session/, async () => {
      await postgres.primary.query(
        "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
      );
      await holding;
    });
  },
);

test('a database that is slow from one member is the cause there, and the other member points to it', async () => {
  const { a, b } = await deploy();
  a.path.delayMs = 600;
  await expectOneCause(a, b, /database is slow/, () => {
    expect(b.alarms()).toMatchObject([{ member: 'a', summary: expect.stringContaining('database is slow') }]);
    a.path.delayMs = 0;
  });
});

test.each([
  { commits: 'are slow', delayMs: 500 },
  { commits: 'time out', delayMs: 2000 },
])('a synchronous standby whose commits $commits is one cause', async ({ delayMs }) => {
  const { postgres, a, b, opened } = await deploy('synchronous');
  const { primary, standby } = postgres;
  const path = opened.use(await NetworkPath.to([primary.port]));
  await primary.query("ALTER ROLE postgres PASSWORD 'standby'");
  await standby.set(
    'primary_conninfo',
    `host=127.0.0.1 port=${path.ports[0]} user=postgres password=standby`,
  );
  await primary.until(
    "SELECT FROM pg_stat_replication WHERE client_addr IS NOT NULL AND sync_state = 'sync'",
  );
  await healthy(a, b);
  path.delayMs = delayMs;
  await expectOneCause(a, b, /although heartbeats are quick.*synchronous standby/, () => {
    path.delayMs = 0;
  });
});

test('a member that finds no free connection is not offered for removal', async () => {
  const { postgres, a, b } = await deploy();
  await postgres.primary.query('ALTER ROLE lastmile CONNECTION LIMIT 1');
  a.path.cut();
  a.path.mend();
  await once(b, () => b.causes().includes('cluster-member-silent'));
  expect(a.causes()).toEqual([DATABASE]);
  for (const { alarms } of [a, b]) expect(alarms()[0].remedy[0].note).toContain('close other connections');
  await postgres.primary.query('ALTER ROLE lastmile CONNECTION LIMIT -1');
  await healthy(a, b);
  expect([...b.remedies].join()).not.toMatch(/cluster remove|cluster\.members/);
});

test('a member that reconnects late after an outage is not blamed, but one that stays away is', async () => {
  const { a, b } = await deploy();
  for (const { path } of [a, b]) path.cut();
  await watchFor(a, WATCH_MS);
  a.path.mend();
  await once(a, () => a.alarms().length === 0);
  expect(a.cluster.peers()).toMatchObject([{ isLive: false }]);
  await once(a, () => a.causes().includes('cluster-member-silent'));
  expect([...a.remedies].join()).toContain('cluster remove b');
});
