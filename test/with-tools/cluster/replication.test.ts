/** Connects WAL receivers that cannot be promoted to a real primary, which also has the standby `walreceiver`. */

import { spawn } from 'node:child_process';
import { once as nextEvent } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { PostgresJournal } from '../../../broker/state/cluster/postgres/postgres-journal.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import { MemoryCluster, once } from '../../fakes/cluster/memory-cluster.ts';
import type { Line } from '../../fakes/cluster/memory-journal.ts';
import { Postgres, postgresPrograms } from '../../fakes/cluster/postgres.ts';

const SETTING = 'synchronous_standby_names';
let postgres: Postgres;

beforeAll(async () => {
  postgres = await Postgres.start('synchronous');
  const { primary } = postgres;
  await primary.query('ALTER SYSTEM SET wal_level = logical');
  await primary.stop();
  await primary.start();
  await primary.until("SELECT FROM pg_stat_replication WHERE sync_state = 'sync'");
});
afterAll(() => postgres?.[Symbol.asyncDispose]());

function journalWith(neverPromoted: readonly string[] = []): PostgresJournal {
  const settings = { ...postgres.settings, neverPromoted };
  const journal = new PostgresJournal(() => settings);
  onTestFinished(() => journal.close());
  return journal;
}

async function connect(name: string, replication: 'true' | 'database'): Promise<void> {
  const { primary } = postgres;
  const login = { host: primary.data, port: primary.port, user: 'postgres', database: 'postgres' };
  const config = { ...login, application_name: name, replication };
  const receiver = new pg.Client(config);
  await receiver.connect();
  const { processID } = receiver as unknown as { processID: number };
  onTestFinished(async () => {
    await receiver.end();
    await primary.until(`SELECT WHERE ${processID} NOT IN (SELECT pid FROM pg_stat_replication)`);
  });
  await primary.until(`SELECT FROM pg_stat_replication WHERE pid = ${processID}`);
}

async function createSlot(name: string, call: string): Promise<void> {
  await postgres.primary.query(`SELECT ${call}`, [name]);
  onTestFinished(async () => {
    await postgres.primary.query('SELECT pg_drop_replication_slot($1)', [name]);
  });
}

/** Runs a client program of PostgreSQL until the test ends. */
function run(program: string, args: (directory: string) => readonly string[]): void {
  const { primary, directory } = postgres;
  const path = join(postgresPrograms(), program);
  const child = spawn(path, args(mkdtempSync(join(directory, program))), {
    env: primary.environment,
    stdio: 'ignore',
  });
  const ended = nextEvent(child, 'close');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await ended;
    const senders = `FROM pg_stat_replication WHERE application_name = '${program}'`;
    await primary.query(`SELECT pg_terminate_backend(pid, 10000) ${senders}`);
  });
}

const logical = (name: string) => () => connect(name, 'database');
const physical = (name: string) => () => connect(name, 'true');
const logicalSlot = (name: string) => () =>
  createSlot(name, "pg_create_logical_replication_slot($1, 'pgoutput')");
const physicalSlot = (name: string) => () => createSlot(name, 'pg_create_physical_replication_slot($1)');

/** Copies the data directory slowly, without streaming WAL. */
async function baseBackup(): Promise<void> {
  run('pg_basebackup', (to) => [
    '--wal-method=none',
    '--checkpoint=fast',
    '--max-rate=32k',
    `--pgdata=${to}`,
  ]);
  await postgres.primary.until('SELECT FROM pg_stat_progress_basebackup');
}

interface Case {
  readonly names: string;
  readonly receivers?: readonly (() => Promise<void>)[];
  readonly neverPromoted?: readonly string[];
  /** The receivers that can satisfy the quorum alone. */
  readonly found?: readonly string[];
  /** The setting that excludes them. */
  readonly fix?: string;
}

const ONLY_STANDBY = 'ANY 1 (walreceiver)';
const CASES: Readonly<Record<string, Case>> = {
  'a subscriber that a wildcard matches': {
    names: 'ANY 1 (*)',
    receivers: [logical('cdc')],
    found: ['cdc'],
    fix: ONLY_STANDBY,
  },
  'an archiver that a quoted wildcard matches': {
    names: '"*"',
    receivers: [physical('pg_receivewal')],
    found: ['pg_receivewal'],
    fix: 'FIRST 1 (walreceiver)',
  },
  'a subscriber that is second in a priority list': {
    names: 'first 1(walreceiver,"db-3",CDC)',
    receivers: [logical('Cdc')],
    found: ['Cdc'],
    fix: 'FIRST 1 (walreceiver, "db-3")',
  },
  'a subscriber whose name needs quotes': {
    names: 'walreceiver, "2 (a, ""b"")"',
    receivers: [logical('2 (A, "b")')],
    found: ['2 (A, "b")'],
    fix: 'FIRST 1 (walreceiver)',
  },
  "a subscriber with the standby's name": {
    names: ONLY_STANDBY,
    receivers: [logical('walreceiver')],
    found: ['walreceiver'],
  },
  'a subscriber beside a standby whose name is unsafe in SQL': {
    names: 'ANY 1 (*)',
    receivers: [logical('cdc'), physical("x'; --")],
    found: ['cdc'],
    fix: ONLY_STANDBY,
  },
  'a replica in never_promoted': {
    names: 'ANY 1 (*)',
    receivers: [physical('reports')],
    neverPromoted: ['Reports'],
    found: ['reports'],
    fix: ONLY_STANDBY,
  },
  'a replica whose slot is in never_promoted': {
    names: '*',
    neverPromoted: ['standby'],
    found: ['walreceiver'],
  },
  'two subscribers with one name, in a quorum of two': {
    names: 'ANY 2 (walreceiver, db3, cdc)',
    receivers: [logical('cdc'), logical('cdc')],
    found: ['cdc', 'cdc'],
    fix: 'ANY 2 (walreceiver, db3)',
  },
  'the slot of a disconnected subscriber': {
    names: 'ANY 1 (*)',
    receivers: [logicalSlot('cdc')],
    found: ['cdc'],
    fix: ONLY_STANDBY,
  },
  'the slot of a disconnected replica in never_promoted': {
    names: 'ANY 1 (*)',
    receivers: [physicalSlot('reports')],
    neverPromoted: ['reports'],
    found: ['reports'],
    fix: ONLY_STANDBY,
  },
  'a disconnected replica that both settings list': {
    names: 'ANY 1 (walreceiver, reports)',
    neverPromoted: ['reports'],
    found: ['reports'],
    fix: ONLY_STANDBY,
  },
  'one listed replica, in a quorum of two': {
    names: '2 (walreceiver, reports, REPORTS)',
    receivers: [physical('reports')],
    neverPromoted: ['reports'],
  },
  'receivers that the setting does not name': {
    names: ONLY_STANDBY,
    receivers: [logical('any'), logical('1'), physical('pg_receivewal'), logicalSlot('cdc')],
  },
  'the slot of a disconnected standby': { names: 'ANY 1 (*)', receivers: [physicalSlot('db3')] },
  'a base backup that streams no WAL': { names: 'ANY 1 (*)', receivers: [baseBackup] },
};

test.each(Object.entries(CASES))(
  'brokers judge %s',
  async (_, { names, receivers = [], neverPromoted = [], found = [], fix }) => {
    await postgres.primary.set(SETTING, names);
    for (const add of receivers) await add();
    const journal = journalWith(neverPromoted);
    const { durability, unpromotableQuorum } = await journal.poll(0);
    expect(durability).toBe(found.length === 0 ? 'synchronous' : 'asynchronous');
    for (const name of found) expect(unpromotableQuorum?.risk.problem).toContain(JSON.stringify(name));
    expect(/synchronous_standby_names = '(.*)'/.exec(unpromotableQuorum?.risk.remedy ?? '')?.[1]).toBe(fix);
    if (fix === undefined) return;
    await postgres.primary.set(SETTING, fix);
    expect((await journal.poll(0)).unpromotableQuorum).toBeUndefined();
  },
);

test('a receiver that the setting does not name does not hide that the standby is away', async () => {
  await postgres.primary.set(SETTING, 'ANY 1 (db3)');
  await connect('cdc', 'database');
  expect((await journalWith().poll(0)).durability).toBe('standby-away');
});

test('a subscriber is reported together with whether a standby is connected', async () => {
  await connect('cdc', 'database');
  const hasStandby = async (names: string) => {
    await postgres.primary.set(SETTING, names);
    return (await journalWith().poll(0)).unpromotableQuorum?.hasStandby;
  };
  expect([await hasStandby('cdc, walreceiver'), await hasStandby('cdc, db3')]).toEqual([true, false]);
});

test("a commit's outcome is unknown if the receivers cannot be read after it", async () => {
  const { primary } = postgres;
  await primary.set(SETTING, ONLY_STANDBY);
  const journal = journalWith();
  const { epoch, head: from } = await journal.poll(0);
  await primary.query('REVOKE SELECT ON pg_replication_slots FROM PUBLIC');
  onTestFinished(async () => void (await primary.query('GRANT SELECT ON pg_replication_slots TO PUBLIC')));
  const request = { epoch, from, records: [], isAtHead: false, isUrgent: false, waitsForStandby: true };
  await expect(journal.append(request)).rejects.toMatchObject({ kind: 'unknown' });
});

test('a spend is refused if an archiver connects during its commit and confirms it', async () => {
  const { primary, standby } = postgres;
  await primary.set(SETTING, 'ANY 1 (*)');
  await primary.query('GRANT pg_read_all_stats TO lastmile');
  await using all = new MemoryCluster(['a']);
  const journal = journalWith();
  const a = await all.start('a', { journal: journal as unknown as Line });
  await once(a, () => a.cluster.writeBlockedReason === undefined);
  const claim = { kind: 'budget', counter: 'c', subject: 'w', amount: 1, max: 9, maxSubjects: 9 } as const;
  const spend = () => new SqliteWriter(a.store).reserve([claim], []);
  await spend();

  // The broker makes one call at a time, so it cannot poll meanwhile.
  const append = journal.append.bind(journal);
  journal.append = async (request) => {
    journal.append = append;
    await standby.stop();
    const page = append(request);
    await primary.until("SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
    run('pg_receivewal', (to) => ['--synchronous', `--directory=${to}`]);
    return page;
  };
  await expect(spend()).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'no' });
  await once(a, () => /"pg_receivewal".*fail-over-may-lose-spends/.test(a.cluster.writeBlockedReason ?? ''));
});
