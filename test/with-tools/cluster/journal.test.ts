/** Runs the journal's conformance suite on real PostgreSQL servers, plus the faults that only they can cause. */

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { JournalError, PIECE_BYTES } from '../../../broker/state/cluster/journal.ts';
import { PostgresJournal } from '../../../broker/state/cluster/postgres/postgres-journal.ts';
import { MIGRATIONS } from '../../../broker/state/cluster/postgres/schema.ts';
import { type DatabaseSettings, Session } from '../../../broker/state/cluster/postgres/session.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import { FreezeRows } from '../../../broker/state/tables/freeze-rows.ts';
import { append, describeJournal, download, found, signed, upload } from '../../conformance/state/journal.ts';
import { MemoryCluster, once } from '../../fakes/cluster/memory-cluster.ts';
import type { Line } from '../../fakes/cluster/memory-journal.ts';
import { PASSWORD, Postgres } from '../../fakes/cluster/postgres.ts';
import { textForms } from '../../fakes/commands/text-forms.ts';
import { NetworkPath } from '../../fakes/network/network-path.ts';
import { rejectionOf } from '../../fakes/runner/rejection.ts';

let postgres: Postgres;
beforeAll(async () => {
  postgres = await Postgres.start();
});
afterAll(() => postgres?.[Symbol.asyncDispose]());
beforeEach(() => postgres.primary.query('DROP SCHEMA IF EXISTS lastmile CASCADE'));

function journalOn(
  on: Postgres,
  more: Partial<DatabaseSettings> = {},
  migrations = MIGRATIONS,
): PostgresJournal {
  const settings = { ...on.settings, ...more };
  const journal = new PostgresJournal(() => settings, migrations);
  onTestFinished(() => journal.close());
  return journal;
}
const at = (ports: readonly number[]) => ports.map((port) => ({ host: '127.0.0.1', port }));
const failureOf = async (step: Promise<unknown>) => {
  const { kind, message } = await rejectionOf(step, JournalError);
  return `${kind}: ${message}`;
};
const HANGING = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

describeJournal('PostgreSQL', async () => () => journalOn(postgres));

describe('a stored snapshot', () => {
  const content = randomBytes(2 * PIECE_BYTES);

  test('is read from the one value of a snapshot from before the switch-over, and replaces it', async () => {
    const journal = journalOn(postgres);
    const old = upload(1, content);
    await journal.putSnapshot(old);
    await postgres.primary.query(`DROP TABLE lastmile.snapshot_piece;
      UPDATE lastmile.snapshot SET content = decode('${content.toString('hex')}', 'hex')`);
    expect((await download(journal, old.statement)).equals(content)).toBe(true);
    const next = upload(2, Buffer.from('next'));
    await journal.putSnapshot(next);
    expect(String(await download(journal, next.statement))).toBe('next');
  });

  test('keeps only the pieces of the newest of several concurrent uploads', async () => {
    const journal = journalOn(postgres);
    const newest = upload(3, content);
    const uploads = [upload(1, randomBytes(3 * PIECE_BYTES)), newest, upload(2, randomBytes(PIECE_BYTES))];
    await Promise.all(uploads.map((one) => journal.putSnapshot(one)));
    expect((await download(journal, newest.statement)).equals(content)).toBe(true);
    expect(await postgres.primary.query('SELECT number FROM lastmile.snapshot_piece')).toHaveLength(2);
  });
});

describe('the schema', () => {
  const adding = { sql: 'CREATE TABLE lastmile.more (one int);', serves: 1 };

  test('needs no DDL once it exists', async () => {
    const content = randomBytes(2 * PIECE_BYTES);
    await journalOn(postgres).putSnapshot(upload(0, content));
    await postgres.primary.query(`
      CREATE FUNCTION public.no_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no DDL'; END $$;
      CREATE EVENT TRIGGER no_ddl ON ddl_command_start WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION public.no_ddl()`);
    const run = vi.spyOn(Session.prototype, 'run');
    onTestFinished(async () => {
      run.mockRestore();
      await postgres.primary.query('DROP FUNCTION public.no_ddl CASCADE');
    });

    const journal = journalOn(postgres);
    await found(journal);
    await append(journal, [signed('one')]);
    await journal.beat(signed('beat'), true);
    const next = upload(1, content);
    await journal.putSnapshot(next);
    await journal.prune(1);
    expect((await download(journal, next.statement)).equals(content)).toBe(true);
    const sent = run.mock.calls.map(([, { text }]) => text);
    expect(sent).not.toEqual([]);
    expect(sent.filter((text) => /\b(CREATE|ALTER|DROP|TRUNCATE|GRANT)\b/i.test(text))).toEqual([]);
  });

  test('keeps its records through a migration, and rejects older brokers only after an incompatible one', async () => {
    const older = journalOn(postgres);
    await found(older);
    const { epoch, head } = await append(older, [signed('one')]);
    expect(await journalOn(postgres, {}, [...MIGRATIONS, adding]).poll(0)).toMatchObject({ epoch, head });
    expect(await postgres.primary.query('SELECT * FROM lastmile.more')).toEqual([]);
    expect((await append(journalOn(postgres), [signed('two')])).head.version).toBe(2);

    await journalOn(postgres, {}, [...MIGRATIONS, adding, { sql: 'SELECT;', serves: 3 }]).poll(0);
    for (const journal of [older, journalOn(postgres)])
      expect(await failureOf(journal.poll(0))).toMatch(/^unfit: .* a newer version .* upgrade this broker$/);
  });

  test('is unchanged after a failed migration', async () => {
    await found(journalOn(postgres));
    const failing = journalOn(postgres, {}, [...MIGRATIONS, adding, { sql: 'SELECT 1 / 0;', serves: 3 }]);
    expect(await failureOf(failing.poll(0))).toMatch(/^away: .*division by zero/);
    expect(
      await postgres.primary.query(
        "SELECT version, to_regclass('lastmile.more') AS more FROM lastmile.schema",
      ),
    ).toEqual([{ version: MIGRATIONS.length, more: null }]);
  });

  test('the PostgreSQL schema is recreated if dropped, and a restore from a dump is detectable even if no journal record was lost', async () => {
    const journal = journalOn(postgres);
    await found(journal);
    const { epoch, head } = await append(journal, [signed('one')]);
    const dump = await postgres.backup();
    await postgres.primary.query('DROP SCHEMA lastmile CASCADE');
    expect(await failureOf(append(journal, [signed('two')]))).toMatch(/^away: /);
    expect((await journal.poll(0)).cluster).toBeUndefined();
    await postgres.restore(dump);
    const restored = await journalOn(postgres).poll(0);
    expect(restored.head).toEqual(head);
    expect(restored.epoch).not.toBe(epoch);
  });
});

test('two of three members go on after VACUUM FULL, but wait after loading a dump that lacks a record', async () => {
  await using all = new MemoryCluster();
  const start = (origin: string, more = {}) =>
    all.start(origin, { journal: journalOn(postgres) as unknown as Line, absentAfterMs: 0, ...more });
  let a = await start('a');
  const b = await start('b');
  await all.stop(await start('c'));
  const dump = await postgres.backup();

  await postgres.primary.query('VACUUM FULL');
  await once(a, () => a.logged.includes('the shared database is trusted again'));
  for (const one of [a, b]) await once(one, () => one.cluster.writeBlockedReason === undefined);
  await portOf(FreezeRows, a.store).put({
    kind: 'key',
    subject: 'k',
    reason: 'drill',
    by: 'alice',
    since: 'now',
  });
  await once(b, () => new FreezeRows(b.store).all().length === 1);

  for (const one of [a, b]) await all.stop(one);
  await postgres.restore(dump);
  a = await start('a', { store: a.store });
  await start('b', { store: b.store });
  await once(a, () => a.cluster.awaited().join() === 'c');
  let polls = 0;
  await once(a, () => ++polls > 10);
  expect(a.cluster.writeBlockedReason).toMatch('c has not reported its records');
});

describe('the connection', () => {
  test('reports a rejected password, and rereads the password file on reconnect', async () => {
    const passwordFile = join(postgres.directory, 'rotated.password');
    writeFileSync(passwordFile, `${PASSWORD}\n`);
    const journal = journalOn(postgres, { passwordFile });
    await found(journal);
    onTestFinished(
      async () => void (await postgres.primary.query(`ALTER ROLE lastmile PASSWORD '${PASSWORD}'`)),
    );
    await postgres.primary.query("ALTER ROLE lastmile PASSWORD 'the next'");
    const { epoch } = await append(journal, [signed('one')]);
    await postgres.endConnections();
    // The first call may still use the terminated connection.
    await failureOf(journal.poll(0));
    const refused = await failureOf(journal.beat(signed('beat'), false));
    expect(refused).toMatch(/^away: .*password authentication failed/);
    expect(refused).not.toContain(PASSWORD);
    writeFileSync(passwordFile, 'the next');
    expect(await journal.poll(0)).toMatchObject({ epoch, head: { version: 1 } });
  });

  test.each(textForms(`${PASSWORD}\n`))('reads a password file saved as %s', async (_form, bytes) => {
    const passwordFile = join(postgres.directory, 'saved.password');
    writeFileSync(passwordFile, bytes);
    expect((await journalOn(postgres, { passwordFile }).poll(0)).base).toBe(0);
  });

  test.each(['pg_control_system()', 'pg_current_wal_lsn()', 'pg_walfile_name(pg_lsn)'])(
    "names the PostgreSQL function %s in the error if the broker's role may not execute it",
    async (name) => {
      await postgres.primary.query(`REVOKE EXECUTE ON FUNCTION ${name} FROM PUBLIC`);
      onTestFinished(
        async () => void (await postgres.primary.query(`GRANT EXECUTE ON FUNCTION ${name} TO PUBLIC`)),
      );
      expect(await failureOf(journalOn(postgres).poll(0))).toContain(
        `the server refuses ${name.split('(')[0]}(), which Lastmile needs`,
      );
    },
  );

  test('concurrent journal appends succeed even if the PostgreSQL role defaults to serializable transactions', async () => {
    await postgres.primary.query("ALTER ROLE lastmile SET default_transaction_isolation = 'serializable'");
    onTestFinished(async () => void (await postgres.primary.query('ALTER ROLE lastmile RESET ALL')));
    const both = [journalOn(postgres), journalOn(postgres)] as const;
    await Promise.all(both.map((journal) => journal.poll(0)));
    await found(both[0]);
    for (let i = 0; i < 10; i++)
      await Promise.all(both.map((journal, who) => append(journal, [signed(`${who} ${i}`)])));
    expect((await both[0].poll(0)).head.version).toBe(20);
  });

  test("times out when packets are dropped, and reports a write's outcome as unknown only if the write was sent", async () => {
    await using path = await NetworkPath.to([postgres.primary.port]);
    const journal = journalOn(postgres, { hosts: at(path.ports), timeoutMs: 1500 });
    await found(journalOn(postgres));
    await expect.poll(() => journal.poll(0), { timeout: 30_000 }).toBeDefined();
    path.blackHole();
    const beats = () => failureOf(journal.beat(signed('beat'), false));
    expect(await beats()).toMatch(/^unknown: .*no answer within 1500 ms/);
    expect(await beats()).toMatch(/^away: .*no answer within 1500 ms/);
    path.mend();
    await expect.poll(() => journal.poll(0), { timeout: 30_000 }).toMatchObject({ heartbeats: [] });
  });

  test('with TLS enabled, rejects a plaintext server, an untrusted root and a wrong name', async () => {
    const { primary } = postgres;
    const caFile = join(primary.data, 'server.crt');
    const key = join(primary.data, 'server.key');
    const subject = ['-subj', '/CN=db', '-addext', 'subjectAltName=IP:127.0.0.1'];
    execFileSync(
      'openssl',
      ['req', '-x509', '-newkey', 'ed25519', '-nodes', '-keyout', key, '-out', caFile, ...subject],
      { stdio: 'pipe' },
    );
    const { uid, gid } = statSync(primary.data);
    for (const file of [key, caFile]) chownSync(file, uid, gid);
    const looks = (more: Partial<DatabaseSettings> = {}) =>
      journalOn(postgres, { tls: { caFile }, ...more }).poll(0);
    expect(await failureOf(looks())).toMatch(/^away: .*does not support SSL/);
    await primary.set('ssl', 'on');
    expect((await looks()).base).toBe(0);
    expect(await failureOf(looks({ tls: { caFile: undefined } }))).toMatch(/^away: .*self-signed/);
    expect(await failureOf(looks({ hosts: [{ host: 'localhost', port: primary.port }] }))).toMatch(
      /^away: .*does not match/,
    );
  });

  test('supports a custom TLS name, no name check, and client certificates', async () => {
    await using own = await Postgres.start();
    const { primary } = own;
    const selfSigned = (name: string, commonName: string) => {
      const [certificateFile, keyFile] = [
        join(primary.data, `${name}.crt`),
        join(primary.data, `${name}.key`),
      ];
      const output = ['-keyout', keyFile, '-out', certificateFile, '-subj', `/CN=${commonName}`];
      execFileSync('openssl', ['req', '-x509', '-newkey', 'ed25519', '-nodes', ...output], { stdio: 'pipe' });
      const { uid, gid } = statSync(primary.data);
      for (const file of [certificateFile, keyFile]) chownSync(file, uid, gid);
      return { certificateFile, keyFile };
    };
    const caFile = selfSigned('server', 'project:instance').certificateFile;
    const client = selfSigned('client', 'lastmile');
    await primary.set('ssl_ca_file', client.certificateFile);
    await primary.set('ssl', 'on');
    const outcome = (tls: object, more = {}) =>
      journalOn(own, { tls: { caFile, ...tls }, ...more })
        .poll(0)
        .then(() => 'connected', String);

    expect(await outcome({})).toContain('does not match');
    expect(await outcome({ serverName: 'project:other' })).toContain('does not match');
    expect(await outcome({ serverName: 'project:instance' })).toBe('connected');
    expect(await outcome({ skipsNameCheck: true, caFile: client.certificateFile })).toContain('self-signed');
    const saved = join(own.directory, 'saved.pem');
    for (const [form, bytes] of textForms(readFileSync(caFile, 'utf8'))) {
      writeFileSync(saved, bytes);
      expect(await outcome({ skipsNameCheck: true, caFile: saved }), form).toBe('connected');
    }
    writeFileSync(saved, '');
    expect(await outcome({ skipsNameCheck: true, caFile: saved })).toContain('contains no PEM certificate');

    writeFileSync(
      join(primary.data, 'pg_hba.conf'),
      'local all all trust\nhostssl all all 127.0.0.1/32 cert\n',
    );
    await primary.set('application_name', 'reloaded');
    expect(await outcome({ skipsNameCheck: true })).toContain('requires a valid client certificate');
    expect(await outcome({ skipsNameCheck: true, client }, { passwordFile: undefined })).toBe('connected');
    expect(await outcome({ client: { ...client, keyFile: join(primary.data, 'server.key') } })).toContain(
      'are not a PEM certificate and its key',
    );
  });
});

describe('a primary with a standby', () => {
  test('a write that records usage waits for the synchronous standby, but a write that records a freeze does not', async () => {
    await using pair = await Postgres.start('synchronous');
    await pair.primary.query('ALTER ROLE lastmile SET synchronous_commit = off');
    const [one, other] = [journalOn(pair), journalOn(pair)];
    await found(one);
    expect((await one.poll(0)).durability).toBe('synchronous');
    await pair.standby.stop();
    await expect.poll(() => other.poll(0), { timeout: 30_000 }).toMatchObject({ durability: 'standby-away' });

    const spend = failureOf(append(one, [signed('spend')]));
    await pair.primary.until(HANGING);
    await other.beat(signed('beat'), false);
    expect(await other.poll(0)).toMatchObject({ records: [], heartbeats: [{ origin: 'a' }] });
    await pair.primary.until(`${HANGING} AND query_start < now() - interval '2 s'`);
    const { records } = await append(other, [signed('freeze')], { waitsForStandby: false, isUrgent: true });
    expect(records.map(({ body }) => String(body))).toEqual(['spend', 'freeze']);
    expect(await spend).toMatch(/^unknown: /);
  });

  test('a database failover is detected, keeps earlier commits, and reports the outcome of an interrupted commit as unknown', async () => {
    await using pair = await Postgres.start('synchronous');
    // List the standby first: the primary must be found at any position.
    const journal = journalOn(pair, { hosts: pair.settings.hosts.toReversed() });
    await found(journal);
    const { epoch, head } = await append(journal, [signed('answered')]);
    await pair.standby.stop();
    const lost = failureOf(append(journal, [signed('in the middle')]));
    await pair.primary.until(HANGING);
    await pair.promote();
    expect(await lost).toMatch(/^unknown: /);
    const after = await journal.poll(0);
    expect(after).toMatchObject({ head, durability: 'single' });
    expect(after.epoch).not.toBe(epoch);

    // The old primary restarts and also accepts writes.
    await pair.servers[0]!.start();
    expect((await journalOn(pair).poll(0)).epoch).toBe(after.epoch);
  });

  test('switches to a promoted standby while the old primary is still running', async () => {
    await using pair = await Postgres.start('synchronous');
    const journal = journalOn(pair);
    const { epoch } = await journal.poll(0);
    await pair.standby.query('SELECT pg_promote(false)');
    await pair.standby.until('SELECT WHERE NOT pg_is_in_recovery()');
    await expect.poll(async () => (await journal.poll(0)).epoch, { timeout: 30_000 }).not.toBe(epoch);
  });

  test('detects an asynchronous standby without extra database privileges, and by its replication slot when it is offline', async () => {
    await using pair = await Postgres.start('asynchronous');
    const journal = journalOn(pair);
    expect((await journal.poll(0)).durability).toBe('asynchronous');
    await pair.standby.stop();
    await pair.primary.until('SELECT FROM pg_replication_slots WHERE NOT active');
    expect((await journal.poll(0)).durability).toBe('asynchronous');
    await pair.primary.query("SELECT pg_drop_replication_slot('standby')");
    await expect.poll(() => journal.poll(0), { timeout: 30_000 }).toMatchObject({ durability: 'single' });
  });
});

describe('a WAL receiver that is never promoted', () => {
  const durability = async (neverPromoted: string[] = []) =>
    (await journalOn(postgres, { neverPromoted }).poll(0)).durability;

  test.each([
    ['a logical consumer', 'database', 'debezium', [], 'single'],
    ['Barman', 'true', 'barman_receive_wal', [], 'single'],
    ['a listed replica', 'true', 'reports', ['reports'], 'single'],
    ['an unlisted replica', 'true', 'reports', ['other'], 'asynchronous'],
  ])(
    'with %s (replication=%s, name %s, neverPromoted %j) connected, durability is reported as %s',
    async (_what, replication, name, listed, expected) => {
      const { data: host, port } = postgres.primary;
      const config = {
        host,
        port,
        user: 'postgres',
        database: 'postgres',
        application_name: name,
        replication,
      };
      const receiver = new pg.Client(config);
      await receiver.connect();
      onTestFinished(async () => {
        await receiver.end();
        await postgres.primary.until('SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_replication)');
      });
      await postgres.primary.until('SELECT FROM pg_stat_replication');
      expect(await durability(listed)).toBe(expected);
    },
  );

  test('is not counted as a PostgreSQL standby while disconnected if the configuration names its replication slot', async () => {
    await postgres.primary.query("SELECT pg_create_physical_replication_slot('archive')");
    onTestFinished(
      async () => void (await postgres.primary.query("SELECT pg_drop_replication_slot('archive')")),
    );
    expect([await durability(), await durability(['archive'])]).toEqual(['asynchronous', 'single']);
  });
});
