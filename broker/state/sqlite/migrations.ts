/** The schema migrations of the state database. */

/**
 * SQL for every state, or SQL for only the tables of switched-schema.ts. A state that has not switched over runs the
 * latter when it does.
 */
type Migration = string | { readonly ifSwitchedOver: string };

/** Each element is one schema version. Append new ones, and never edit a released one. */
export const MIGRATIONS: readonly Migration[] = [
  `
  CREATE TABLE key_version (
    name TEXT NOT NULL, version INTEGER NOT NULL, purpose TEXT NOT NULL, algorithms TEXT NOT NULL,
    spec TEXT NOT NULL, state TEXT NOT NULL, created_at TEXT NOT NULL, provenance TEXT NOT NULL,
    verify TEXT NOT NULL, decrypt_only INTEGER NOT NULL, PRIMARY KEY (name, version)
  ) STRICT;
  CREATE TABLE token_object (
    name TEXT NOT NULL, version INTEGER NOT NULL, token_serial TEXT NOT NULL, cka_id TEXT NOT NULL,
    public_key BLOB NOT NULL, proof BLOB NOT NULL, PRIMARY KEY (name, version, token_serial)
  ) STRICT;
  CREATE TABLE encryption_count (
    name TEXT NOT NULL, version INTEGER NOT NULL, reserved INTEGER NOT NULL, PRIMARY KEY (name, version)
  ) STRICT;
  CREATE TABLE freeze (
    kind TEXT NOT NULL, subject TEXT NOT NULL, reason TEXT NOT NULL, by TEXT NOT NULL, since TEXT NOT NULL,
    PRIMARY KEY (kind, subject)
  ) STRICT;
  CREATE TABLE login_attempt (
    token_serial TEXT NOT NULL, pin_reference TEXT NOT NULL, outcome TEXT NOT NULL, at TEXT NOT NULL,
    PRIMARY KEY (token_serial, pin_reference)
  ) STRICT;
  `,
  `
  CREATE TABLE limit_budget (
    counter TEXT NOT NULL, subject TEXT NOT NULL, used INTEGER NOT NULL, PRIMARY KEY (counter, subject)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE guard_history (
    id INTEGER PRIMARY KEY, guard TEXT NOT NULL, key TEXT NOT NULL, kind TEXT NOT NULL,
    count INTEGER NOT NULL, UNIQUE (guard, key)
  ) STRICT;
  CREATE TABLE guard_number (
    history INTEGER NOT NULL, value INTEGER NOT NULL, content BLOB NOT NULL, PRIMARY KEY (history, value)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE guard_value (
    history INTEGER NOT NULL, hash BLOB NOT NULL, content BLOB NOT NULL, PRIMARY KEY (history, hash)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE log_progress (
    what TEXT PRIMARY KEY, entries INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  `,
  // A token object belongs to one key. Findings about a token survive a restart.
  `
  CREATE UNIQUE INDEX one_owner ON token_object (token_serial, cka_id);
  CREATE TABLE token_finding (
    token_serial TEXT PRIMARY KEY, finding TEXT NOT NULL, at TEXT NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE signed_tree (
    origin TEXT PRIMARY KEY, tree_size INTEGER NOT NULL, root_hash TEXT NOT NULL
  ) STRICT, WITHOUT ROWID;
  `,
  // Drains survive a restart.
  `
  CREATE TABLE token_drain (name TEXT PRIMARY KEY, at TEXT NOT NULL) STRICT, WITHOUT ROWID;
  `,
  // Existing keys predate this option, so raw signing is off for them.
  `
  ALTER TABLE key_version ADD COLUMN raw_signing INTEGER NOT NULL DEFAULT 0;
  `,
  `
  CREATE TABLE approval (
    id TEXT PRIMARY KEY, request_key TEXT NOT NULL, act TEXT NOT NULL, catalog_entry TEXT NOT NULL,
    quorum TEXT NOT NULL, state TEXT NOT NULL, reason TEXT NOT NULL, closed_by TEXT NOT NULL,
    opened_at INTEGER NOT NULL, not_after INTEGER NOT NULL, closed_at INTEGER NOT NULL,
    used INTEGER NOT NULL, taken INTEGER NOT NULL, change INTEGER NOT NULL, opened_leaf INTEGER
  ) STRICT;
  CREATE UNIQUE INDEX approval_change ON approval (change);
  CREATE INDEX approval_state ON approval (state, closed_at);
  CREATE TABLE approval_attachment (
    approval TEXT PRIMARY KEY, content BLOB NOT NULL
  ) STRICT;
  CREATE TABLE approval_vote (
    approval TEXT NOT NULL, number INTEGER NOT NULL, approver TEXT NOT NULL, key TEXT NOT NULL,
    signature TEXT NOT NULL, leaf INTEGER, PRIMARY KEY (approval, number)
  ) STRICT;
  CREATE TABLE approval_notice (
    approval TEXT NOT NULL, kind TEXT NOT NULL, at INTEGER NOT NULL, PRIMARY KEY (approval, kind, at)
  ) STRICT, WITHOUT ROWID;
  `,
  // Until this table has a row, the broker derives the policy from the whole audit log.
  `
  CREATE TABLE policy_known (
    role TEXT PRIMARY KEY CHECK (role IN ('in-force', 'next')), hash TEXT NOT NULL, governed INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  `,
  // Maps labels to tokens; a missing row is derived from the audit log. A removed replica keeps its row, because its
  // public key still verifies earlier signatures.
  `
  CREATE TABLE token_known (
    name TEXT NOT NULL, label TEXT NOT NULL, serial TEXT NOT NULL, at TEXT NOT NULL, PRIMARY KEY (name, label)
  ) STRICT, WITHOUT ROWID;
  ALTER TABLE token_object ADD COLUMN taken_off_at TEXT NOT NULL DEFAULT '';
  ALTER TABLE key_version ADD COLUMN made_with INTEGER NOT NULL DEFAULT 0;
  UPDATE key_version SET made_with = (
    SELECT count(*) FROM token_object o WHERE o.name = key_version.name AND o.version = key_version.version
  );
  `,
  `
  CREATE TABLE request (
    subject TEXT NOT NULL, id BLOB NOT NULL, digest BLOB NOT NULL, at INTEGER NOT NULL, body TEXT NOT NULL,
    result BLOB, PRIMARY KEY (subject, id)
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX request_at ON request (at);
  CREATE TABLE request_secret (one INTEGER PRIMARY KEY CHECK (one = 1), secret BLOB NOT NULL) STRICT;
  `,
  // The numbers of released uses, for reuse, so that no number exceeds the budget.
  `
  ALTER TABLE approval ADD COLUMN returned TEXT NOT NULL DEFAULT '[]';
  `,
  // Adds the counters that detect a state older than the audit log. Until now only guards were compared with the log,
  // so their progress is the starting point. Existing encryption reservations count as used.
  `
  ALTER TABLE login_attempt ADD COLUMN number INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE encryption_count ADD COLUMN used INTEGER NOT NULL DEFAULT 0;
  UPDATE encryption_count SET used = reserved;
  INSERT INTO log_progress (what, entries) SELECT 'state', entries FROM log_progress WHERE what = 'guards';
  `,
  `
  ALTER TABLE approval ADD COLUMN why TEXT NOT NULL DEFAULT '';
  `,
  // When a key version entered its state, for verifiers. The time is unknown for versions destroyed earlier.
  `
  ALTER TABLE key_version ADD COLUMN state_since TEXT NOT NULL DEFAULT '';
  UPDATE key_version SET state_since = created_at WHERE state = 'active';
  `,
  // Counts the uses that hold a guarded value. The value is freed when the last one releases it.
  `
  ALTER TABLE guard_number ADD COLUMN reservations INTEGER NOT NULL DEFAULT 1;
  ALTER TABLE guard_value ADD COLUMN reservations INTEGER NOT NULL DEFAULT 1;
  `,
  `
  CREATE TABLE rotation (
    key TEXT PRIMARY KEY, version INTEGER NOT NULL, step TEXT NOT NULL, since INTEGER NOT NULL,
    overlap_ms INTEGER NOT NULL, keep_ms INTEGER, paused INTEGER NOT NULL, by TEXT NOT NULL, reason TEXT NOT NULL
  ) STRICT, WITHOUT ROWID;
  `,
  // Versions that are in the audit log but missing from the state. Their numbers are never reused.
  `
  CREATE TABLE key_lost (name TEXT PRIMARY KEY, version INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  `,
  `
  CREATE TABLE key_consumer (
    key TEXT NOT NULL, workload TEXT NOT NULL, version INTEGER NOT NULL, used_at INTEGER NOT NULL,
    looked_at INTEGER NOT NULL, PRIMARY KEY (key, workload, version)
  ) STRICT, WITHOUT ROWID;
  `,
  `
  ALTER TABLE rotation ADD COLUMN algorithm TEXT NOT NULL DEFAULT '';
  `,
  // Rotations already in progress get NULL, because they were started without a wait.
  `
  ALTER TABLE rotation ADD COLUMN wait_ms INTEGER;
  `,
  // A compromised key stays marked as compromised after its destruction.
  `
  ALTER TABLE key_version ADD COLUMN compromised_at TEXT NOT NULL DEFAULT '';
  UPDATE key_version SET compromised_at = state_since WHERE state LIKE 'compromised%';
  CREATE TABLE key_destruction (
    key TEXT NOT NULL, version INTEGER NOT NULL, due_at INTEGER NOT NULL, abandoned INTEGER NOT NULL,
    done TEXT NOT NULL, by TEXT NOT NULL, reason TEXT NOT NULL, PRIMARY KEY (key, version)
  ) STRICT, WITHOUT ROWID;
  `,
  `
  ALTER TABLE rotation ADD COLUMN plan TEXT NOT NULL DEFAULT '';
  CREATE TABLE rotation_plan (
    id TEXT PRIMARY KEY, selectors TEXT NOT NULL, started_at INTEGER NOT NULL, deadline INTEGER NOT NULL,
    at_most INTEGER NOT NULL, paused INTEGER NOT NULL, by TEXT NOT NULL, reason TEXT NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE rotation_plan_key (
    plan TEXT NOT NULL, key TEXT NOT NULL, version INTEGER NOT NULL, place INTEGER NOT NULL, PRIMARY KEY (plan, key)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE key_set_age (
    path TEXT PRIMARY KEY, max_age_ms INTEGER NOT NULL, cached_until INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  `,
  `
  CREATE TABLE key_min_decrypt (key TEXT PRIMARY KEY, version INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  `,
  // The devices that have served as each configured token, and a flag for replicas added later by a restore.
  `
  CREATE TABLE token_device (
    name TEXT NOT NULL, serial TEXT NOT NULL, firmware TEXT NOT NULL, mode TEXT NOT NULL, PRIMARY KEY (name, serial)
  ) STRICT, WITHOUT ROWID;
  INSERT INTO token_device SELECT DISTINCT name, serial, '', 'unknown' FROM token_known;
  ALTER TABLE token_object ADD COLUMN restored INTEGER NOT NULL DEFAULT 0;
  `,
  `
  ALTER TABLE key_consumer ADD COLUMN stated TEXT NOT NULL DEFAULT '';
  `,
  `
  CREATE TABLE certificate (
    change INTEGER PRIMARY KEY AUTOINCREMENT, serial TEXT NOT NULL, authority_key_id TEXT NOT NULL,
    issuer_name TEXT NOT NULL, profile TEXT NOT NULL, name TEXT NOT NULL, not_before INTEGER NOT NULL,
    not_after INTEGER NOT NULL, key TEXT NOT NULL, version INTEGER NOT NULL, workload TEXT NOT NULL,
    credential TEXT NOT NULL, issued_at INTEGER NOT NULL, revoked_at INTEGER NOT NULL DEFAULT 0,
    reason_code INTEGER NOT NULL DEFAULT 0, UNIQUE (serial, authority_key_id)
  ) STRICT;
  CREATE INDEX certificate_revoked ON certificate (issuer_name, change, not_after) WHERE revoked_at > 0;
  CREATE INDEX certificate_expiry ON certificate (not_after) WHERE revoked_at = 0;
  CREATE INDEX certificate_of_key ON certificate (authority_key_id, revoked_at > 0, not_after);
  CREATE TABLE crl (
    path TEXT PRIMARY KEY, key TEXT NOT NULL, version INTEGER NOT NULL, authority_key_id TEXT NOT NULL,
    number INTEGER NOT NULL, signed_at INTEGER NOT NULL, next_update INTEGER NOT NULL, covers INTEGER NOT NULL,
    revoked INTEGER NOT NULL, der BLOB NOT NULL
  ) STRICT;
  `,
  // The release that last changed the schema. Older releases quote it in errors, so this table must never change.
  `
  CREATE TABLE written_by (one INTEGER PRIMARY KEY CHECK (one = 1), version TEXT NOT NULL) STRICT;
  `,
  `
  CREATE TABLE token_pin (
    serial TEXT PRIMARY KEY, number INTEGER NOT NULL, held INTEGER NOT NULL, step TEXT NOT NULL, old TEXT NOT NULL,
    next TEXT NOT NULL
  ) STRICT;
  `,
  `
  ALTER TABLE rotation ADD COLUMN overrules INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE rotation_plan ADD COLUMN algorithm TEXT NOT NULL DEFAULT '';
  `,
  // The token on which to create the next version of the log key.
  `
  ALTER TABLE rotation ADD COLUMN token TEXT;
  `,
  `
  ALTER TABLE token_pin ADD COLUMN written TEXT NOT NULL DEFAULT '';
  `,
  `
  CREATE TABLE bearer (
    digest TEXT NOT NULL, number INTEGER NOT NULL, holder TEXT NOT NULL, pod TEXT NOT NULL, at INTEGER NOT NULL,
    expires INTEGER NOT NULL, PRIMARY KEY (digest, number)
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX bearer_expiry ON bearer (expires);
  CREATE INDEX bearer_rebinds ON bearer (pod, at) WHERE number > 0;
  `,
  "ALTER TABLE log_progress ADD COLUMN root_hash TEXT NOT NULL DEFAULT '';",
  // Audit logs started by a restore, and budgets treated as exhausted because their usage was unknown at the restore.
  `CREATE TABLE restore (origin TEXT PRIMARY KEY, predecessor TEXT NOT NULL, at TEXT NOT NULL,
    number_floor INTEGER NOT NULL, sums TEXT NOT NULL) STRICT;
  CREATE TABLE limit_spent (counter TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
  `,
  // Cluster membership: the replica's metadata, its journal records, and the outbox.
  `
  CREATE TABLE cluster_copy (
    one INTEGER PRIMARY KEY CHECK (one = 1), cluster TEXT NOT NULL, epoch TEXT NOT NULL, in_doubt INTEGER NOT NULL,
    beat INTEGER NOT NULL, fresh_at INTEGER NOT NULL
  ) STRICT;
  CREATE TABLE cluster_record (
    version INTEGER PRIMARY KEY, root TEXT NOT NULL, origin TEXT NOT NULL, body BLOB NOT NULL, signature BLOB NOT NULL
  ) STRICT;
  CREATE TABLE cluster_origin (origin TEXT PRIMARY KEY, number INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  CREATE TABLE cluster_unsent (place INTEGER PRIMARY KEY AUTOINCREMENT, call TEXT NOT NULL UNIQUE) STRICT;
  `,
  // Token state that a cluster shares, keyed by serial, and this broker's progress in applying it.
  `
  CREATE TABLE login_turn (
    serial TEXT PRIMARY KEY, number INTEGER NOT NULL, origin TEXT NOT NULL, pin TEXT NOT NULL, open INTEGER NOT NULL,
    unknown INTEGER NOT NULL, refused_at TEXT NOT NULL, refused_pin TEXT NOT NULL, unblocks INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE token_out (serial TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
  CREATE TABLE pin_plan (
    serial TEXT PRIMARY KEY, number INTEGER NOT NULL, step TEXT NOT NULL, changer TEXT NOT NULL,
    row_number INTEGER NOT NULL, held INTEGER NOT NULL, changes INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE token_followed (
    serial TEXT PRIMARY KEY, unblocks INTEGER NOT NULL, changes INTEGER NOT NULL, drained INTEGER NOT NULL,
    after_hold TEXT NOT NULL
  ) STRICT, WITHOUT ROWID;
  `,
  // For votes cast at peers: which audit log has the entry, and whether the key was reported as removed.
  `
  ALTER TABLE approval_vote ADD COLUMN origin TEXT NOT NULL DEFAULT '';
  ALTER TABLE approval_vote ADD COLUMN lost INTEGER NOT NULL DEFAULT 0;
  CREATE INDEX approval_vote_lost ON approval_vote (approval) WHERE lost;
  CREATE INDEX approval_request ON approval (request_key);
  `,
  // Cluster-wide rate limits, and how long this broker has known their rows.
  `
  CREATE TABLE window_use (
    number INTEGER PRIMARY KEY AUTOINCREMENT, counter TEXT NOT NULL, subject TEXT NOT NULL, per_ms INTEGER NOT NULL,
    amount INTEGER NOT NULL, holder TEXT, claim TEXT, began INTEGER
  ) STRICT;
  CREATE INDEX window_use_of ON window_use (per_ms, counter, subject);
  CREATE TABLE window_seen (one INTEGER PRIMARY KEY CHECK (one = 1), run_ms INTEGER NOT NULL, sightings TEXT NOT NULL) STRICT;
  `,
  // The outbox for certificates that a clustered broker issued without waiting for the database.
  'CREATE TABLE certificate_unsent (place INTEGER PRIMARY KEY, certificate TEXT NOT NULL) STRICT;',
  // The cluster's policy: each activation, the policy texts, and how far this broker has verified them.
  `
  CREATE TABLE policy_activated (number INTEGER PRIMARY KEY, body TEXT NOT NULL) STRICT;
  CREATE TABLE policy_text (hash TEXT PRIMARY KEY, packed BLOB NOT NULL, proposed INTEGER) STRICT;
  CREATE TABLE policy_followed (one INTEGER PRIMARY KEY CHECK (one = 1), number INTEGER NOT NULL) STRICT;
  `,
  // Freezes of claims. No table changes, but a build that would ignore them must reject a snapshot that may hold one.
  'SELECT 1;',
];
