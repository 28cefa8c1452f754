import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { type HeldBy, STATE_TABLES } from './state-tables.ts';

const BROKER = join(import.meta.dirname, '../../../broker');

/** Where the log is read for what each of them holds. */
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

test('A2: every column of the state is held against the log, or it is said why it grants nothing', () => {
  const store = new StateStore(':memory:');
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

test('A2: whatever is said to hold a column is there and reads the log', () => {
  const named = new Set(
    Object.values(STATE_TABLES).flatMap((columns) =>
      Object.values(columns).flatMap((column) => ('heldBy' in column ? [column.heldBy] : [])),
    ),
  );
  expect([...named].sort()).toEqual(Object.keys(HOLDERS).sort());
  for (const { file, says } of Object.values(HOLDERS))
    expect(readFileSync(join(BROKER, file), 'utf8')).toContain(says);
});

test('A2: the state is in one database, and what else lies in its directory is built from the log', () => {
  // A second file of SQLite would be state that no table above speaks of.
  const opened = readdirSync(BROKER, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts'))
    .flatMap((file) => readFileSync(join(BROKER, file), 'utf8').match(/'[a-z-]+\.db'/g) ?? []);
  // The index of the log and that of limits, which are built again from it when they are older or gone; and a snapshot on its way.
  expect([...new Set(opened)].sort()).toEqual([
    "'audit-index.db'",
    "'cluster-snapshot.db'",
    "'limits.db'",
    "'state.db'",
  ]);
});
