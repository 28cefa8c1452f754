// @module-tag isolated

import {
  chmodSync,
  copyFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { productFiles } from '../../../test/conformance/source-files.ts';
import type { DatabaseIdentity } from './database-identity.ts';
import { describeDatabaseError, openPrivateDatabase } from './private-database.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const WAL = 'PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS t (x); INSERT INTO t VALUES (1);';

const OWN: DatabaseIdentity = { applicationId: 0x4c4d7878, tables: ['t'] };

let directory: string;
let umask: number;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-private-'));
  umask = process.umask(0);
});
afterEach(() => {
  process.umask(umask);
  rmSync(directory, { recursive: true });
});

const modes = (): Record<string, string> =>
  Object.fromEntries(
    readdirSync(directory).map((name) => [name, (statSync(join(directory, name)).mode & 0o777).toString(8)]),
  );
/** SQLite creates no shared-memory file for a database that one process holds exclusively. */
const PRIVATE = { 'a.db': '600', 'a.db-wal': '600' };

/** Leaves the files that an earlier version would after a crash. */
function leaveBehind(): void {
  const running = mkdtempSync(join(tmpdir(), 'lastmile-older-'));
  const older = new DatabaseSync(join(running, 'a.db'));
  older.exec(WAL);
  for (const name of readdirSync(running)) {
    copyFileSync(join(running, name), join(directory, name));
    chmodSync(join(directory, name), 0o644);
  }
  older.close();
  rmSync(running, { recursive: true });
}

describe('openPrivateDatabase', () => {
  test('creates owner-only files regardless of the umask', () => {
    const db = openPrivateDatabase(join(directory, 'a.db'), OWN);
    db.exec(WAL);
    expect(modes()).toEqual(PRIVATE);
    db.close();
  });

  test('tightens the modes of an older database and its WAL files without losing data', () => {
    leaveBehind();
    expect(modes()).toEqual({ 'a.db': '644', 'a.db-wal': '644', 'a.db-shm': '644' });
    const db = openPrivateDatabase(join(directory, 'a.db'), OWN);
    expect(modes()).toMatchObject(PRIVATE);
    expect(Object.values(modes())).not.toContain('644');
    db.exec('INSERT INTO t VALUES (2)');
    expect(modes()).toMatchObject(PRIVATE);
    expect(Object.values(modes())).not.toContain('644');
    expect(db.prepare('SELECT sum(x) AS s FROM t').get()).toEqual({ s: 3 });
    db.close();
  });

  test("leaves a database file's 0400 permissions unchanged, and can open an in-memory database", () => {
    writeFileSync(join(directory, 'a.db'), '');
    chmodSync(join(directory, 'a.db'), 0o400);
    openPrivateDatabase(':memory:', OWN).close();
    openPrivateDatabase(join(directory, 'a.db'), OWN).close();
    expect(modes()).toEqual({ 'a.db': '400' });
  });

  test('is the only place where product code opens SQLite', () => {
    const others = productFiles(ROOT).filter((file) =>
      /new DatabaseSync\(/.test(readFileSync(join(ROOT, file), 'utf8')),
    );
    expect(others).toEqual(['broker/common/fs/private-database.ts']);
  });
});

describe('describeDatabaseError', () => {
  function whyNot(attempt: () => unknown): string {
    try {
      attempt();
    } catch (error) {
      return describeDatabaseError(error);
    }
    return 'it worked';
  }

  test('distinguishes a lock held by another broker from a missing path and a full disk', () => {
    const file = join(directory, 'some.db');
    using db = openPrivateDatabase(file, OWN);
    db.exec(WAL);
    expect(whyNot(() => openPrivateDatabase(file, OWN))).toBe('is another broker running on it?');
    expect(whyNot(() => openPrivateDatabase(join(directory, 'no/such.db'), OWN))).toContain('ENOENT');
    db.exec('PRAGMA max_page_count = 1');
    expect(whyNot(() => db.exec('INSERT INTO t VALUES (zeroblob(100000))'))).toContain('its disk is full');
  });
});
