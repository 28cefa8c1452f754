import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { FIRST_USE_TABLE_NAMES } from '../../../broker/state/sqlite/first-use-tables.ts';
import { type HeldBy, STATE_TABLES } from './state-tables.ts';

const BROKER = join(import.meta.dirname, '../../../broker');

/** The call that checks each group of columns against the audit log. */
const HOLDERS: Readonly<Record<HeldBy, { readonly file: string; readonly says: string }>> = {
  freezes: { file: 'server/recovery/state-replay.ts', says: 'new FreezeReplay(' },
  bearers: { file: 'server/recovery/state-replay.ts', says: 'new BearerReplay(' },
  tokens: { file: 'server/recovery/state-replay.ts', says: 'new TokenReplay(' },
  pins: { file: 'server/recovery/state-replay.ts', says: 'new PinReplay(' },
  logins: { file: 'server/recovery/state-replay.ts', says: 'new LoginReplay(' },
  'known-tokens': { file: 'server/recovery/state-replay.ts', says: 'new KnownTokenReplay(' },
  replicas: { file: 'server/recovery/state-replay.ts', says: 'new ReplicaReplay(' },
  'key-settings': { file: 'server/recovery/state-replay.ts', says: 'new KeySettingsReplay(' },
  'min-decrypt': { file: 'server/recovery/state-replay.ts', says: 'new MinDecryptReplay(' },
  rotations: { file: 'server/recovery/state-replay.ts', says: 'new RotationReplay(' },
  destructions: { file: 'server/recovery/state-replay.ts', says: 'new DestructionReplay(' },
  encryptions: { file: 'server/recovery/state-replay.ts', says: 'new EncryptionReplay(' },
  certificates: { file: 'server/recovery/state-replay.ts', says: 'new CertificateReplay(' },
  guards: { file: 'keyuse/enforcement/open-enforcement.ts', says: 'recoverGuards(' },
  budgets: { file: 'keyuse/enforcement/open-enforcement.ts', says: '.raise(index.budgetTotals(' },
  approvals: { file: 'approvals/approval-service.ts', says: 'checkState(' },
  policy: { file: 'server/policy/policy-holder.ts', says: 'lastActivatedPolicy(' },
};

test('STATE_TABLES, which says how each column is handled when an older database is restored, lists every state database column', () => {
  const store = new StateStore(':memory:');
  store.setFirstUseTables(FIRST_USE_TABLE_NAMES);
  const tables = store
    .sql("SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite_%' ORDER BY name")
    .all() as { name: string }[];
  const columns = tables.map(({ name }) => [
    name,
    (store.sql(`SELECT name FROM pragma_table_info('${name}')`).all() as { name: string }[])
      .map((column) => column.name)
      .sort(),
  ]);
  store.close();
  expect(Object.fromEntries(columns)).toEqual(
    Object.fromEntries(
      Object.entries(STATE_TABLES).map(([name, known]) => [name, Object.keys(known).sort()]),
    ),
  );
});

test("for each state database column that is declared recoverable, the named recovery step appears in the broker's source", () => {
  const named = new Set(
    Object.values(STATE_TABLES).flatMap((columns) =>
      Object.values(columns).flatMap((column) => ('heldBy' in column ? [column.heldBy] : [])),
    ),
  );
  expect([...named].sort()).toEqual(Object.keys(HOLDERS).sort());
  for (const { file, says } of Object.values(HOLDERS))
    expect(readFileSync(join(BROKER, file), 'utf8')).toContain(says);
});

test('the broker uses no SQLite files other than state.db and three that hold derived data', () => {
  // Another SQLite file would hold state that STATE_TABLES does not cover.
  const opened = readdirSync(BROKER, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts'))
    .flatMap((file) => readFileSync(join(BROKER, file), 'utf8').match(/'[a-z-]+\.db'/g) ?? []);
  // The audit and limit indexes are rebuilt from the audit log if stale or missing. The snapshot is a temporary file.
  expect([...new Set(opened)].sort()).toEqual([
    "'audit-index.db'",
    "'cluster-snapshot.db'",
    "'limits.db'",
    "'state.db'",
  ]);
});
