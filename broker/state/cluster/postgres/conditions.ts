/** Recognises why PostgreSQL refuses a call or a connection. */

import pg from 'pg';
import type { DatabaseCondition } from '../journal.ts';

const BY_SQLSTATE: Readonly<Record<string, DatabaseCondition>> = {
  '25006': 'read-only',
  '42501': 'denied',
  '53100': 'disk-full',
  '53300': 'no-connections',
  '55P03': 'locked',
  '57014': 'slow',
};

export function conditionOf(error: unknown): DatabaseCondition | undefined {
  return error instanceof pg.DatabaseError ? BY_SQLSTATE[error.code ?? ''] : undefined;
}

/**
 * An expression that is true if the server, the database or the role has no connection left for another broker.
 * Everything in it is visible without pg_read_all_stats.
 */
export const LACKS_CONNECTIONS_SQL = `(
  SELECT count(*) >= current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
      - coalesce(current_setting('reserved_connections', true)::int, 0)
    OR count(*) FILTER (WHERE datname = current_database())
      >= (SELECT nullif(datconnlimit, -1) FROM pg_database WHERE datname = current_database())
    OR count(*) FILTER (WHERE usename = session_user)
      >= (SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = session_user)
  FROM pg_stat_activity WHERE datid IS NOT NULL AND usesysid IS NOT NULL) IS TRUE`;
