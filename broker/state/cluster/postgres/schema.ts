/**
 * Defines the journal's PostgreSQL tables and functions, and migrates a database to them.
 *
 * All DDL is in this file, and is sent only after a query has shown that its object is missing. Even `IF NOT EXISTS` or
 * a temporary table fires event triggers, and ends a blue/green upgrade on Amazon RDS.
 */

import { JournalError } from '../journal.ts';
import type { Session } from './session.ts';

export interface Migration {
  readonly sql: string;
  /** The oldest schema version whose brokers still work afterwards. Two versions run together during an upgrade. */
  readonly serves: number;
}

/** Each write to the journal is one function call, so no transaction holds its lock across a network round trip. */
const FIRST = `
CREATE TABLE lastmile.journal (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  cluster text NOT NULL,
  writing uuid NOT NULL DEFAULT gen_random_uuid(),
  base bigint NOT NULL,
  base_root bytea NOT NULL
);
CREATE TABLE lastmile.record (
  version bigint PRIMARY KEY,
  id bytea NOT NULL UNIQUE,
  root bytea NOT NULL,
  origin text NOT NULL,
  body bytea NOT NULL,
  signature bytea NOT NULL
);
CREATE TABLE lastmile.heartbeat (
  origin text PRIMARY KEY,
  body bytea NOT NULL,
  signature bytea NOT NULL,
  at timestamptz NOT NULL
) WITH (fillfactor = 30);
CREATE TABLE lastmile.snapshot (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  version bigint NOT NULL,
  origin text NOT NULL,
  body bytea NOT NULL,
  signature bytea NOT NULL,
  content bytea NOT NULL
);

-- Another server, a promotion or a recovery, a copy of the database, a dump that was loaded, a rewrite: each changes one part.
-- The timeline is that of the WAL being written: the control file has the old one until the next checkpoint.
CREATE FUNCTION lastmile.epoch() RETURNS text LANGUAGE plpgsql STABLE AS $$ BEGIN
  RETURN concat_ws('/', (pg_control_system()).system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8),
    pg_relation_filepath('lastmile.record'), (SELECT writing FROM lastmile.journal));
END $$;

CREATE FUNCTION lastmile.head(OUT version bigint, OUT root bytea) LANGUAGE plpgsql STABLE AS $$ BEGIN
  SELECT coalesce(last.version, base), coalesce(last.root, base_root) INTO version, root FROM lastmile.journal
    LEFT JOIN (SELECT r.version, r.root FROM lastmile.record r ORDER BY r.version DESC LIMIT 1) last ON true;
  IF NOT FOUND THEN version := 0; root := ''; END IF;
END $$;

CREATE FUNCTION lastmile.root_at(wanted bigint) RETURNS bytea LANGUAGE plpgsql STABLE AS $$ BEGIN
  RETURN (SELECT CASE WHEN base = wanted THEN base_root ELSE (SELECT root FROM lastmile.record WHERE version = wanted) END
    FROM lastmile.journal);
END $$;

-- STABLE: all of it is of one moment. It ends with the record that passes a mebibyte.
CREATE FUNCTION lastmile.page(after bigint) RETURNS json LANGUAGE plpgsql STABLE AS $$ BEGIN
  RETURN json_build_object(
    'serves', (SELECT serves FROM lastmile.schema),
    'epoch', lastmile.epoch(),
    'cluster', (SELECT cluster FROM lastmile.journal),
    'base', coalesce((SELECT base FROM lastmile.journal), 0),
    'head', (SELECT json_build_object('version', version, 'root', encode(root, 'hex')) FROM lastmile.head()),
    'rootAtFrom', encode(lastmile.root_at(after), 'hex'),
    'records', (
      SELECT coalesce(json_agg(json_build_object('version', version, 'origin', origin,
        'body', encode(body, 'base64'), 'signature', encode(signature, 'base64')) ORDER BY version), '[]')
      FROM (SELECT *, sum(length(body)) OVER (ORDER BY version) - length(body) AS before
        FROM (SELECT * FROM lastmile.record WHERE version > after ORDER BY version LIMIT 500) next) counted
      WHERE before < 1048576));
END $$;

CREATE VIEW lastmile.waiting_commit AS
  SELECT pid, clock_timestamp() - query_start AS waited FROM pg_stat_activity
  WHERE wait_event = 'SyncRep' AND datname = current_database() AND application_name = 'lastmile';

-- A role without pg_read_all_stats sees that a standby is connected, and not how. It then counts as asynchronous unless the
-- server names synchronous ones; where it does, a commit waits for those, and one that hangs tells that they are away.
CREATE FUNCTION lastmile.durability() RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  names text := trim(current_setting('synchronous_standby_names'));
  needed int := coalesce(substring(names FROM '(?i)^(?:first|any)?\\s*(\\d+)\\s*\\(')::int, 1);
  backups text[] := '{pg_basebackup,pg_receivewal}';
BEGIN
  IF names <> '' THEN
    RETURN CASE WHEN EXISTS (SELECT FROM lastmile.waiting_commit WHERE waited > '2 s')
      OR needed > (SELECT count(*) FROM pg_stat_replication WHERE coalesce(sync_state IN ('sync', 'quorum'), true))
      THEN 'standby-away' ELSE 'synchronous' END;
  END IF;
  RETURN CASE WHEN EXISTS (SELECT FROM pg_stat_replication WHERE application_name <> ALL (backups))
    OR EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary AND NOT EXISTS (
      SELECT FROM pg_stat_replication WHERE pid = active_pid AND application_name = ANY (backups)))
    THEN 'asynchronous' ELSE 'single' END;
END $$;

CREATE FUNCTION lastmile.look(after bigint) RETURNS json LANGUAGE plpgsql STABLE AS $$ BEGIN
  RETURN json_build_object(
    'page', lastmile.page(after),
    'durability', lastmile.durability(),
    'snapshotVersion', (SELECT version FROM lastmile.snapshot),
    'heartbeats', (
      SELECT coalesce(json_agg(json_build_object('origin', origin, 'body', encode(body, 'base64'),
        'signature', encode(signature, 'base64'), 'ageMs', extract(epoch FROM clock_timestamp() - at) * 1000)), '[]')
      FROM lastmile.heartbeat));
END $$;

-- A commit that waits for a standby keeps its locks, that of NOTIFY too, and outlives its client and every timeout. A freeze
-- cannot wait for that. The commit stands all the same, and its broker learns of it as of any whose answer got lost.
CREATE FUNCTION lastmile.make_way() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  PERFORM pg_terminate_backend(pid) FROM lastmile.waiting_commit WHERE waited > '2 s';
END $$;

-- READ COMMITTED: what is read once the lock is held is all that was committed.
CREATE FUNCTION lastmile.append(of_epoch text, after bigint, after_root bytea, origins text[], bodies bytea[], signatures bytea[],
  is_at_head boolean, is_urgent boolean, waits_for_standby boolean) RETURNS json LANGUAGE plpgsql AS $$
DECLARE
  last record;
BEGIN
  IF waits_for_standby THEN SET LOCAL synchronous_commit = on; ELSE PERFORM lastmile.make_way(); END IF;
  LOCK lastmile.journal IN SHARE ROW EXCLUSIVE MODE;
  SELECT * INTO last FROM lastmile.head();
  IF lastmile.epoch() = of_epoch AND lastmile.root_at(after) = after_root AND (NOT is_at_head OR last.version = after) THEN
    FOR i IN 1 .. cardinality(bodies) LOOP
      INSERT INTO lastmile.record
        VALUES (last.version + 1, sha256(bodies[i]), sha256(last.root || sha256(bodies[i])), origins[i], bodies[i], signatures[i])
        ON CONFLICT (id) DO NOTHING;
      IF FOUND THEN last.version := last.version + 1; last.root := sha256(last.root || sha256(bodies[i])); END IF;
    END LOOP;
    IF is_urgent THEN PERFORM pg_notify('lastmile', last.version::text); END IF;
  END IF;
  RETURN lastmile.page(after);
END $$;

CREATE FUNCTION lastmile.beat(of_origin text, its_body bytea, its_signature bytea, is_urgent boolean) RETURNS void
LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO lastmile.heartbeat VALUES (of_origin, its_body, its_signature, clock_timestamp())
    ON CONFLICT (origin) DO UPDATE SET body = excluded.body, signature = excluded.signature, at = excluded.at;
  -- Behind a commit that hangs, the others find it by their next look.
  IF is_urgent AND NOT EXISTS (SELECT FROM lastmile.waiting_commit WHERE waited > '100 ms') THEN
    PERFORM pg_notify('lastmile', (lastmile.head()).version::text);
  END IF;
END $$;

CREATE FUNCTION lastmile.rewrite(of_epoch text, head_version bigint, of_cluster text, new_base bigint, new_root bytea) RETURNS void
LANGUAGE plpgsql AS $$ BEGIN
  PERFORM lastmile.make_way();
  LOCK lastmile.journal IN SHARE ROW EXCLUSIVE MODE;
  IF lastmile.epoch() <> of_epoch OR (lastmile.head()).version <> head_version THEN RETURN; END IF;
  DELETE FROM lastmile.record;
  DELETE FROM lastmile.heartbeat;
  DELETE FROM lastmile.snapshot;
  DELETE FROM lastmile.journal;
  INSERT INTO lastmile.journal (cluster, base, base_root) VALUES (of_cluster, new_base, new_root);
  PERFORM pg_notify('lastmile', new_base::text);
END $$;

CREATE FUNCTION lastmile.prune(new_base bigint) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  LOCK lastmile.journal IN SHARE ROW EXCLUSIVE MODE;
  UPDATE lastmile.journal SET base = version, base_root = root FROM lastmile.record
    WHERE version = new_base AND new_base <= (SELECT version FROM lastmile.snapshot);
  IF FOUND THEN DELETE FROM lastmile.record WHERE version <= new_base; END IF;
END $$;`;

/** Append only. A database's schema version is the number of migrations applied to it. */
export const MIGRATIONS: readonly Migration[] = [{ sql: FIRST, serves: 1 }];

/** The advisory lock (`LMst`) that serialises the migrations of brokers that start together. */
const MIGRATION_LOCK = 0x4c4d7374;

/** `upload` tells a snapshot's pieces from those of the one that it replaces. */
const CREATE_PIECE_TABLE = `DO $$ BEGIN
  PERFORM pg_advisory_xact_lock(${MIGRATION_LOCK});
  CREATE TABLE IF NOT EXISTS lastmile.snapshot_piece (number int, upload uuid, content bytea NOT NULL, PRIMARY KEY (number, upload));
END $$`;

/** The first upload of a snapshot creates this table. It is not among the migrations. @throws JournalError */
export async function ensurePieceTable(session: Session): Promise<void> {
  if (await hasTable(session, 'lastmile.snapshot_piece')) return;
  await session.run('writes', { text: CREATE_PIECE_TABLE });
}

/** Applies any missing migrations, and checks that this broker can use the schema. @throws JournalError */
export async function ensureSchema(session: Session, migrations: readonly Migration[]): Promise<void> {
  const readSchema = () => session.run('reads', { text: 'SELECT version, serves FROM lastmile.schema' });
  let schema = (await hasTable(session, 'lastmile.schema')) ? await readSchema() : { version: 0 };
  if (Number(schema?.['version']) < migrations.length) {
    // Counts as a read: if the migration fails, the caller's operation has had no effect.
    await session.run('reads', { text: migrationSql(migrations) });
    schema = await readSchema();
  }
  requireCompatibleSchema(schema?.['serves'], migrations);
}

async function hasTable(session: Session, name: string): Promise<boolean> {
  const row = await session.run('reads', {
    text: 'SELECT to_regclass($1) IS NOT NULL AS found',
    values: [name],
  });
  return row?.['found'] === true;
}

/**
 * Builds one atomic statement that applies any missing migrations. It creates the schema only if it is missing, so a
 * role with an existing schema needs no CREATE privilege on the database.
 */
function migrationSql(migrations: readonly Migration[]): string {
  const steps = migrations.map(
    ({ sql, serves }, had) => `IF (SELECT version FROM lastmile.schema) = ${had} THEN
      EXECUTE $migration$${sql}$migration$;
      UPDATE lastmile.schema SET version = ${had + 1}, serves = ${serves};
    END IF;`,
  );
  return `DO $migrating$ BEGIN
    PERFORM pg_advisory_xact_lock(${MIGRATION_LOCK});
    IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'lastmile') THEN CREATE SCHEMA lastmile; END IF;
    IF NOT EXISTS (SELECT FROM pg_tables WHERE schemaname = 'lastmile' AND tablename = 'schema') THEN
      CREATE TABLE lastmile.schema AS SELECT 0 AS version, 0 AS serves;
    END IF;
    ${steps.join('\n')}
  END $migrating$`;
}

/** @throws JournalError */
export function requireCompatibleSchema(serves: unknown, migrations: readonly Migration[]): void {
  if (typeof serves !== 'number')
    throw new JournalError('away', 'the shared database has no schema version: is it being restored?');
  if (serves > migrations.length)
    throw new JournalError(
      'unfit',
      `the shared database was migrated by a newer version of Lastmile and requires schema ${serves}, but this broker supports ${migrations.length}: upgrade this broker`,
    );
}
