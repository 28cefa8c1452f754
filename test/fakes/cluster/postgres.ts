/** PostgreSQL for one test: a primary and up to two standbys, on free ports of the loopback, as a user that is not root. */

import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import { appendFile, chown, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import pg from 'pg';
import type { DatabaseSettings } from '../../../broker/state/cluster/postgres/session.ts';
import { freePort } from '../network/free-port.ts';

/** The password of the role `lastmile`, which owns the database `lastmile` and has no other privilege. */
export const PASSWORD = 'of the test';

const DEBIAN = '/usr/lib/postgresql';
const NOBODY = process.getuid?.() === 0 ? 65_534 : undefined;
const LIMIT_MS = 60_000;
const run = promisify(execFile);

/** The directory with PostgreSQL's programs, of the newest version that is installed. */
export function postgresPrograms(): string {
  const [newest] = (existsSync(DEBIAN) ? readdirSync(DEBIAN) : [])
    .filter((version) => existsSync(join(DEBIAN, version, 'bin/postgres')))
    .sort((one, other) => Number(other) - Number(one));
  if (newest === undefined) throw new Error('PostgreSQL is not installed: bash deploy/bootstrap.sh --all');
  return join(DEBIAN, newest, 'bin');
}

/** Arguments for `setpriv`. The program exits when this process does, even after a crash. */
function unprivileged(program: string, ...args: readonly string[]): string[] {
  const user = NOBODY === undefined ? [] : [`--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups'];
  return [...user, '--pdeathsig=QUIT', join(postgresPrograms(), program), ...args];
}

/** Polls, because these changes send no notification. */
async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  const end = performance.now() + LIMIT_MS;
  while (!(await holds())) {
    if (performance.now() > end) throw new Error(`PostgreSQL: waited in vain until ${what}`);
    await pause(20);
  }
}

/** `initdb` takes seconds, so the tests of a run copy its output. */
async function initialise(data: string): Promise<void> {
  const cache = process.env['RUN_CACHE'];
  const kept = cache && join(cache, `postgres-${process.env['VITEST_POOL_ID']}`);
  if (kept && existsSync(kept)) return void (await run('cp', ['-a', kept, data]));
  const options = ['--no-sync', '--username=postgres', '--locale=C', '--encoding=UTF8', '--wal-segsize=1'];
  const logins = ['--auth-local=trust', '--auth-host=scram-sha-256'];
  await run('setpriv', unprivileged('initdb', ...options, ...logins, data), { cwd: '/' });
  await appendFile(
    join(data, 'postgresql.conf'),
    "fsync = off\nshared_buffers = 16MB\nwal_keep_size = 256MB\nwal_retrieve_retry_interval = 50ms\nlisten_addresses = '127.0.0.1'\n",
  );
  const alone = run('setpriv', unprivileged('postgres', '--single', '-D', data, 'postgres'), { cwd: '/' });
  alone.child.stdin!.end(
    `CREATE ROLE lastmile LOGIN PASSWORD '${PASSWORD}'\nCREATE DATABASE lastmile OWNER lastmile\n`,
  );
  await alone;
  if (kept) await run('cp', ['-a', data, kept]);
}

export class PostgresServer {
  /** Also holds the socket, on which the superuser `postgres` needs no password. */
  readonly data: string;
  readonly port: number;
  #running: { readonly child: ChildProcess; readonly ended: Promise<unknown> } | undefined;

  constructor(data: string, port: number) {
    this.data = data;
    this.port = port;
  }

  /** Resolves when the server accepts connections. */
  async start(): Promise<void> {
    if (this.#running !== undefined) return;
    const args = unprivileged('postgres', '-D', this.data, '-p', String(this.port), '-k', this.data);
    const child = spawn('setpriv', args, { cwd: '/', stdio: ['ignore', 'ignore', 'pipe'] });
    const ended = once(child, 'close');
    this.#running = { child, ended };
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let said = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      said = said.slice(-4000) + text;
      if (/is ready to accept (read.only )?connections/.test(said)) resolve();
    });
    ended.then(() => reject(new Error(`PostgreSQL has ended:\n${said}`)), reject);
    await promise;
  }

  /** Simulates a crash: pending commits get no response. */
  async stop(): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    running?.child.kill('SIGQUIT');
    await running?.ended;
  }

  /** As the superuser, whose commits wait for no standby. */
  async query<Row = Record<string, unknown>>(text: string, values?: unknown[]): Promise<Row[]> {
    const { data: host, port } = this;
    const options = '-c synchronous_commit=local';
    const client = new pg.Client({ host, port, user: 'postgres', database: 'lastmile', options, ssl: false });
    await client.connect();
    return (await client.query(text, values).finally(() => client.end())).rows;
  }

  /** Resolves when the query has a row. */
  until(text: string): Promise<void> {
    return until(text, async () => (await this.query(text)).length > 0);
  }

  /** Resolves when new connections see the setting. */
  async set(name: string, value: string): Promise<void> {
    await this.query(`ALTER SYSTEM SET ${name} = '${value}'`);
    await this.query('SELECT pg_reload_conf()');
    await this.until(`SELECT WHERE current_setting('${name}') = '${value}'`);
  }

  /** The environment with which `psql`, `pg_dump` and `pgbench` connect as the superuser. */
  get environment(): Readonly<Record<string, string>> {
    return { PGHOST: this.data, PGPORT: String(this.port), PGUSER: 'postgres', PGDATABASE: 'lastmile' };
  }
}

/** `quorum` is two standbys, of which either one confirms a commit. */
export type Standby = 'synchronous' | 'asynchronous' | 'quorum';

export class Postgres {
  /** The first primary, and its standbys. */
  readonly servers: PostgresServer[] = [];
  readonly directory: string;
  #primary = 0;
  #backups = 0;

  private constructor(directory: string) {
    this.directory = directory;
  }

  static async start(standby?: Standby): Promise<Postgres> {
    await using starting = new AsyncDisposableStack();
    const postgres = starting.use(new Postgres(await mkdtemp(join(tmpdir(), 'lastmile-postgres-'))));
    if (NOBODY !== undefined) await chown(postgres.directory, NOBODY, NOBODY);
    const [first, second] = [join(postgres.directory, '1'), join(postgres.directory, '2')];
    await initialise(first);
    await writeFile(postgres.settings.passwordFile, PASSWORD);
    const isPair = standby === 'synchronous' || standby === 'asynchronous';
    if (isPair) await run('cp', ['-a', first, second]);
    const primary = await postgres.#add(first);
    if (standby === 'quorum') await postgres.#addQuorum();
    if (isPair) {
      await primary.query("SELECT pg_create_physical_replication_slot('standby')");
      await writeFile(join(second, 'standby.signal'), '');
      await appendFile(
        join(second, 'postgresql.conf'),
        `primary_conninfo = 'host=${first} port=${primary.port} user=postgres'\nprimary_slot_name = 'standby'\n`,
      );
      await postgres.#add(second);
      if (standby === 'synchronous') await primary.set('synchronous_standby_names', '*');
      const wanted = standby === 'synchronous' ? 'sync' : 'async';
      await primary.until(
        `SELECT FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = '${wanted}'`,
      );
    }
    starting.move();
    return postgres;
  }

  async #add(data: string): Promise<PostgresServer> {
    const server = new PostgresServer(data, await freePort());
    this.servers.push(server);
    await server.start();
    return server;
  }

  async #addQuorum(): Promise<void> {
    await this.primary.set('synchronous_standby_names', 'ANY 1 (*)');
    for (const name of ['2', '3']) {
      const server = new PostgresServer(join(this.directory, name), await freePort());
      this.servers.push(server);
      await this.rebuild(server);
    }
  }

  /** Replaces a server of a quorum with a new standby. After a promotion, the others may be past the new timeline's start. */
  async rebuild(server: PostgresServer): Promise<void> {
    const { primary } = this;
    await server.stop();
    await rm(server.data, { recursive: true, force: true });
    const source = `host=${primary.data} port=${primary.port} user=postgres application_name=${server.port}`;
    const options = ['--no-sync', '--no-manifest', '--checkpoint=fast', '--write-recovery-conf'];
    const copy = unprivileged('pg_basebackup', ...options, `--dbname=${source}`, `--pgdata=${server.data}`);
    await run('setpriv', copy, { cwd: '/' });
    await rm(join(server.data, `.s.PGSQL.${primary.port}.lock`), { force: true });
    await server.start();
    await primary.until(
      `SELECT FROM pg_stat_replication WHERE application_name = '${server.port}' AND sync_state = 'quorum'`,
    );
  }

  /** For a `PostgresJournal` in the test's own process, with time for a slow machine. */
  get settings(): DatabaseSettings & { readonly passwordFile: string } {
    const hosts = this.servers.map(({ port }) => ({ host: '127.0.0.1', port }));
    const passwordFile = join(this.directory, 'password');
    return { hosts, name: 'lastmile', user: 'lastmile', passwordFile, tls: undefined, timeoutMs: 30_000 };
  }

  get primary(): PostgresServer {
    return this.servers[this.#primary]!;
  }

  /** Stop it, and it falls behind. */
  get standby(): PostgresServer {
    const [standby] = this.standbys;
    if (standby === undefined) throw new Error('there is no standby');
    return standby;
  }

  /** Includes former primaries, which stay stopped until they are rebuilt. */
  get standbys(): PostgresServer[] {
    return this.servers.filter((server) => server !== this.primary);
  }

  /** Resolves when the standby has all that the primary has now. */
  async replicated(): Promise<void> {
    const [now] = await this.primary.query<{ lsn: string }>('SELECT pg_current_wal_flush_lsn() AS lsn');
    await this.standby.until(`SELECT WHERE pg_last_wal_replay_lsn() >= '${now!.lsn}'`);
  }

  /** Crashes the primary and promotes the standby, starting it if needed. The new primary has no standby. */
  async promote(): Promise<void> {
    const { primary, standby } = this;
    await primary.stop();
    await standby.start();
    await standby.query('SELECT pg_promote(false) WHERE pg_is_in_recovery()');
    await standby.until('SELECT WHERE NOT pg_is_in_recovery()');
    this.#primary = this.servers.indexOf(standby);
  }

  /** @returns the file of a dump */
  async backup(): Promise<string> {
    const file = join(this.directory, `backup-${++this.#backups}.dump`);
    await this.#run('pg_dump', '--format=custom', '--no-sync', `--file=${file}`);
    return file;
  }

  /** Brokers are locked out meanwhile. */
  async restore(file: string): Promise<void> {
    await this.primary.query('ALTER ROLE lastmile NOLOGIN');
    await this.endConnections();
    await this.primary.query('DROP SCHEMA IF EXISTS lastmile CASCADE');
    await this.#run('pg_restore', '--single-transaction', '--dbname=lastmile', file);
    await this.primary.query('ALTER ROLE lastmile LOGIN');
  }

  /** Terminates the brokers' connections. */
  async endConnections(): Promise<void> {
    await this.primary.query(
      "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'lastmile'",
    );
  }

  async #run(program: string, ...args: readonly string[]): Promise<void> {
    await run(join(postgresPrograms(), program), args, { env: this.primary.environment });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop()));
    await rm(this.directory, { recursive: true, force: true });
  }
}
