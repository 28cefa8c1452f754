/**
 * The tables that a state gains when its cluster switches over. A journal record adds them, and opening a
 * state never does. Never edit them: append a migration with `ifSwitchedOver`.
 */

/** A state has switched over exactly if it has this table, so no migration may create, rename or drop it. */
export const SWITCH_OVER_MARKER = 'cluster_member';

const POLICY_TEXTS = 'CREATE TABLE policy_text_held (hash TEXT PRIMARY KEY, packed BLOB NOT NULL) STRICT;';

const MEMBERS = `
  CREATE TABLE cluster_member (
    place INTEGER PRIMARY KEY, origin TEXT NOT NULL UNIQUE, public_key TEXT NOT NULL, added_by TEXT NOT NULL,
    removal TEXT, version INTEGER NOT NULL
  ) STRICT;`;

const ABSENCES = `
  CREATE TABLE cluster_absence (
    epoch TEXT NOT NULL, origin TEXT NOT NULL, version INTEGER NOT NULL, root TEXT NOT NULL, since INTEGER NOT NULL,
    state TEXT NOT NULL, approvals TEXT NOT NULL, aged_ms INTEGER NOT NULL DEFAULT 0, windows TEXT,
    dropped TEXT NOT NULL DEFAULT '[]', lost_policy TEXT NOT NULL DEFAULT '', policy_number INTEGER,
    PRIMARY KEY (epoch, origin)
  ) STRICT;
  CREATE TABLE cluster_absence_audited (
    epoch TEXT NOT NULL, origin TEXT NOT NULL, state TEXT NOT NULL, PRIMARY KEY (epoch, origin, state)
  ) STRICT;
  CREATE TABLE cluster_rejoin (one INTEGER PRIMARY KEY CHECK (one = 1), version INTEGER NOT NULL) STRICT;`;

const FINAL_LOGS = `
  CREATE TABLE cluster_final_log (
    origin TEXT PRIMARY KEY, last_record INTEGER NOT NULL, size INTEGER NOT NULL, root TEXT NOT NULL,
    complete_since TEXT NOT NULL
  ) STRICT;
  CREATE TABLE cluster_final_totals (
    origin TEXT NOT NULL, root TEXT NOT NULL, key TEXT NOT NULL, version INTEGER NOT NULL, totals TEXT NOT NULL,
    PRIMARY KEY (origin, root, key, version)
  ) STRICT;`;

const ACCEPTED_GAPS = `
  CREATE TABLE cluster_accepted_gap (
    origin TEXT NOT NULL, since TEXT NOT NULL, until TEXT NOT NULL, accepted_by TEXT NOT NULL, at TEXT NOT NULL,
    leaf INTEGER NOT NULL, reason TEXT NOT NULL, PRIMARY KEY (origin, since, until)
  ) STRICT;`;

export const SWITCHED_TABLES: readonly string[] = [
  POLICY_TEXTS,
  MEMBERS,
  ABSENCES,
  FINAL_LOGS,
  ACCEPTED_GAPS,
];
