import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { LogIndex } from '../../audit/reader/log-index.ts';
import { UsageIndex } from '../../keyuse/enforcement/rate-limits/usage-index.ts';
import { StateError, StateStore } from '../../state/sqlite/database.ts';

let directory: string;
let file: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-own-'));
  file = join(directory, 'some.db');
});
afterEach(() => rmSync(directory, { recursive: true }));

function make(sql: string): Buffer {
  const db = new DatabaseSync(file);
  db.exec(sql);
  db.close();
  return readFileSync(file);
}

const OPENED: readonly (readonly [
  string,
  () => { close(...sizes: number[]): void },
  ErrorConstructor | typeof StateError,
])[] = [
  ['the state', () => new StateStore(file), StateError],
  ['the audit log index', () => new LogIndex(file), Error],
  ['the usage index', () => new UsageIndex(file), Error],
];

describe.each(OPENED)('opening the SQLite database of %s', (what, open, error) => {
  it.each([
    ['an unknown table', 'CREATE TABLE theirs (x); INSERT INTO theirs VALUES (1)'],
    // One of our own databases with this newer version would be emptied.
    [
      'a table name like ours and a user_version',
      'CREATE TABLE state (x); CREATE TABLE theirs (x); PRAGMA user_version = 7',
    ],
    ['a different application_id', 'PRAGMA application_id = 252006674; CREATE TABLE heads (x)'],
  ])('refuses another application’s database and leaves it unchanged: %s', (_what, sql) => {
    const before = make(sql);
    chmodSync(file, 0o644);
    expect(() => open()).toThrow(error);
    expect(() => open()).toThrow("is another application's database");
    expect(readFileSync(file).equals(before)).toBe(true);
    expect(statSync(file).mode & 0o777).toBe(0o644);
    expect(readdirSync(directory)).toEqual(['some.db']);
  });

  it('opens its own database even without the application_id that old versions omitted', () => {
    open().close(0, 0);
    const id = readFileSync(file).readUInt32BE(68);
    expect(id).not.toBe(0);
    make('PRAGMA application_id = 0');
    // Every index without an id has these tables.
    if (what.includes('log index')) make('CREATE TABLE heads (x); CREATE TABLE bundles (x)');
    open().close(0, 0);
    expect(readFileSync(file).readUInt32BE(68)).toBe(id);
  });
});

describe.each(OPENED.slice(1))('rebuilding a corrupt database file (%s)', (_what, open) => {
  it('renames a file that is not a Lastmile database instead of deleting it', () => {
    const notes = 'the notes of somebody, who has named them like that\n'.repeat(100);
    writeFileSync(file, notes);
    open().close(0, 0);
    const [aside, ...others] = readdirSync(directory).filter((name) => name.includes('set-aside'));
    expect(others).toEqual([]);
    expect(readFileSync(join(directory, aside ?? ''), 'utf8')).toBe(notes);
  });

  it("recreates a corrupt database file whose header identifies it as Lastmile's own", () => {
    open().close(0, 0);
    const bytes = readFileSync(file);
    writeFileSync(file, Buffer.concat([bytes.subarray(0, 100), Buffer.alloc(bytes.length - 100, 0xff)]));
    open().close(0, 0);
    expect(readdirSync(directory)).toEqual(['some.db']);
  });
});
