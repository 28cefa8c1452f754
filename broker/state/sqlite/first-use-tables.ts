/**
 * The tables that a capability creates at first use, instead of in a migration. Each exists only while it has rows, and
 * raises the schema number for that time. An older build therefore opens a state, a snapshot or a backup exactly if it
 * would miss no row.
 */

/**
 * A table's position is a part of the schema number. Append new ones, and never move, remove or redefine a released one.
 * A table names its `capability` for as long as the previous release lacks the table.
 */
export const FIRST_USE_TABLES = {
  key_accepted_read: {
    capability: undefined,
    sql: `CREATE TABLE key_accepted_read (
      key TEXT NOT NULL, version INTEGER NOT NULL, scheduled_at TEXT NOT NULL, origin TEXT NOT NULL,
      leaf INTEGER NOT NULL, PRIMARY KEY (key, version, origin)
    ) STRICT;`,
  },
  renewal_dismissal: {
    capability: undefined,
    sql: `CREATE TABLE renewal_dismissal (
      workload TEXT NOT NULL, first_key TEXT NOT NULL, renewed_at INTEGER NOT NULL, replaced_by TEXT NOT NULL,
      PRIMARY KEY (workload, first_key)
    ) STRICT;`,
  },
  key_held: {
    capability: 'restore holds',
    sql: 'CREATE TABLE key_held (key TEXT NOT NULL PRIMARY KEY) STRICT;',
  },
  rotation_change: {
    capability: 'rotations with new settings',
    sql: 'CREATE TABLE rotation_change (key TEXT NOT NULL PRIMARY KEY, changes TEXT NOT NULL) STRICT;',
  },
} as const;

export type FirstUseTable = keyof typeof FIRST_USE_TABLES;
export type CapabilityWithTable = NonNullable<(typeof FIRST_USE_TABLES)[FirstUseTable]['capability']>;

export const FIRST_USE_TABLE_NAMES = Object.keys(FIRST_USE_TABLES) as readonly FirstUseTable[];
