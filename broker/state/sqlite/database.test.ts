import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as pause } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { EncryptionRows } from '../tables/encryption-rows.ts';
import { FreezeRows } from '../tables/freeze-rows.ts';
import { KeyRows, type KeyVersionRow } from '../tables/key-rows.ts';
import { LogRows } from '../tables/log-rows.ts';
import { TokenRows } from '../tables/token-rows.ts';
import { MAX_STATE_SCHEMA, StateError, StateStore } from './database.ts';
import { appliedMigrations, schemaNumber } from './schema-number.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-state-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

const row: KeyVersionRow = {
  name: 'payments/jwt',
  version: 1,
  purpose: 'sign',
  algorithms: ['RS256', 'PS256'],
  spec: '{"type":"rsa","modulusBits":2048}',
  state: 'active',
  stateSince: '2026-11-21T00:00:00.000Z',
  compromisedAt: '',
  createdAt: '2026-11-21T00:00:00.000Z',
  provenance: 'replicated',
  verify: 'always',
  decryptOnly: false,
  rawSigning: true,
  madeWith: 2,
  objects: [
    {
      tokenSerial: 'a',
      ckaId: '01',
      publicKey: new Uint8Array([1, 2]),
      proof: new Uint8Array(),
      takenOffAt: '',
    },
    {
      tokenSerial: 'b',
      ckaId: '01',
      publicKey: new Uint8Array([1, 2]),
      proof: new Uint8Array([9]),
      takenOffAt: '2026-11-22T00:00:00.000Z',
    },
  ],
};

describe('state store', () => {
  it('keeps keys, encryption counts, freezes and login attempts across a restart', () => {
    const file = join(directory, 'state.db');
    const first = new StateStore(file);
    new KeyRows(first).insert(row);
    expect(new EncryptionRows(first).reserve('k', 1, 65_536, 2 ** 32)).toBe(65_536);
    expect(new EncryptionRows(first).reserve('k', 1, 65_536, 2 ** 32)).toBe(131_072);
    new FreezeRows(first).put({ kind: 'key', subject: 'payments/jwt', reason: 'x', by: 'me', since: 'now' });
    new TokenRows(first).beginLogin('a', 'file:pin', false);
    first.close();
    const second = new StateStore(file);
    expect(new KeyRows(second).all()).toEqual([row]);
    expect(new EncryptionRows(second).reserved('k', 1)).toBe(131_072);
    expect(new FreezeRows(second).all()).toHaveLength(1);
    expect(new TokenRows(second).lastLogin('a', 'file:pin')?.outcome).toBe('unfinished');
    second.close();
  });

  it('refuses a second broker on the same file', () => {
    const file = join(directory, 'state.db');
    const first = new StateStore(file);
    expect(() => new StateStore(file)).toThrow(StateError);
    first.close();
  });

  it('rejects a duplicate key version without a partial write', () => {
    const store = new StateStore(join(directory, 'state.db'));
    new KeyRows(store).insert(row);
    expect(() =>
      new KeyRows(store).insert({ ...row, objects: [{ ...row.objects[0]!, tokenSerial: 'c' }] }),
    ).toThrow();
    expect(new KeyRows(store).all()).toEqual([row]);
    store.close();
  });

  it('rejects a token object that already belongs to another key', () => {
    const store = new StateStore(join(directory, 'state.db'));
    new KeyRows(store).insert(row);
    expect(() => new KeyRows(store).insert({ ...row, name: 'another', objects: [row.objects[1]!] })).toThrow(
      'UNIQUE',
    );
    expect(new KeyRows(store).all()).toEqual([row]);
    store.close();
  });

  it('refuses to open a newer schema, and explains how to recover', () => {
    const file = join(directory, 'state.db');
    new StateStore(file).close();
    const newer = new DatabaseSync(file);
    newer.exec('PRAGMA user_version = 1000');
    newer.close();
    expect(() => new StateStore(file)).toThrow(
      /newer version of Lastmile.*: run that version, or restore the copy/,
    );
  });

  it("persists a token's first quarantine reason until it is cleared, and the audit log's largest signed tree head", () => {
    const file = join(directory, 'state.db');
    const first = new StateStore(file);
    new TokenRows(first).putFinding('a', 'wrong bytes');
    new TokenRows(first).putFinding('a', 'something else');
    new LogRows(first).putSignedTree('log.example', 7, 'seven');
    new LogRows(first).putSignedTree('log.example', 5, 'five');
    first.close();
    const second = new StateStore(file);
    expect([new TokenRows(second).finding('a'), new TokenRows(second).finding('b')]).toEqual([
      'wrong bytes',
      undefined,
    ]);
    expect(new LogRows(second).signedTree('log.example')).toEqual({ treeSize: 7, rootHash: 'seven' });
    expect(new LogRows(second).signedTree('other.example')).toBeUndefined();
    new TokenRows(second).clearFinding('a');
    expect(new TokenRows(second).finding('a')).toBeUndefined();
    second.close();
  });
});

it('a copy succeeds although a write transaction is open when it starts', async () => {
  const store = new StateStore(join(directory, 'state.db'));
  store.sql('CREATE TABLE trial (n PRIMARY KEY)').run();
  store.sql('BEGIN IMMEDIATE').run();
  store.sql('INSERT INTO trial VALUES (1), (2)').run();
  const commitLater = async () => {
    for (let turn = 0; turn < 50; turn++) await pause(1);
    store.sql('COMMIT').run();
  };
  await Promise.all([store.copyTo(join(directory, 'copy.db')), commitLater()]);
  store.close();
  using copy = new DatabaseSync(join(directory, 'copy.db'));
  expect(copy.prepare('SELECT n FROM trial').all()).toHaveLength(2);
});

it.each([
  [40, false, 40],
  [40, true, 41],
  [41, false, 42],
  [41, true, 42],
  [42, false, 43],
])(
  'numbers a state with %i migrations (switched over: %s) as schema %i',
  (migrations, isSwitchedOver, schema) => {
    expect(schemaNumber(migrations, { isSwitchedOver })).toBe(schema);
    expect(appliedMigrations(schema)).toBe(migrations);
  },
);

it('has not switched over if the transaction was rolled back', () => {
  const store = new StateStore(':memory:');
  onTestFinished(() => store.close());
  store.sql('BEGIN').run();
  store.switchOver();
  expect(store.isSwitchedOver).toBe(true);
  store.sql('ROLLBACK').run();
  expect(store.isSwitchedOver).toBe(false);
});

it('stores a switched state with the highest schema, and opens it as switched', () => {
  const file = join(directory, 'state.db');
  const first = new StateStore(file);
  expect(first.isSwitchedOver).toBe(false);
  first.switchOver();
  first.close();

  const second = new StateStore(file);
  onTestFinished(() => second.close());
  expect(second.sql('PRAGMA user_version').get()).toEqual({ user_version: MAX_STATE_SCHEMA });
  expect(second.isSwitchedOver).toBe(true);
});
