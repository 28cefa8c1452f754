/** Compares the table of state files with the source, with the data of every release, and with a backup's list. */

import { execFileSync } from 'node:child_process';
import { globSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { FileStorage } from '../../../broker/audit/write/file-storage.ts';
import type { StateFile } from '../../../broker/common/state-files/declaration.ts';
import { patternOf } from '../../../broker/common/state-files/names.ts';
import { STATE_FILES } from '../../../broker/common/state-files/table.ts';
import { carriedFiles } from '../../../broker/server/backup/carried-files.ts';
import { undeclaredFiles } from '../../fakes/instance/undeclared-files.ts';
import { productFiles } from '../source-files.ts';

const ROOT = join(import.meta.dirname, '../../..');
const ROWS = Object.values<StateFile>(STATE_FILES);
const POLICY = `policies/${'a'.repeat(64)}.yaml`;

function directoryWith(paths: readonly string[]): string {
  const directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-state-files-'));
  onTestFinished(() => directory.remove());
  for (const path of paths) {
    mkdirSync(dirname(join(directory.path, path)), { recursive: true });
    writeFileSync(join(directory.path, path), '');
  }
  return directory.path;
}

test('no code joins a name to the state directory without the table', () => {
  const ownName = /\bjoin\((?:[\w.#]*[.#])?state(?:Directory)?, (?:['`]|[A-Z_]+\b)/;
  const offenders = productFiles(ROOT).filter((path) => ownName.test(readFileSync(join(ROOT, path), 'utf8')));
  expect(offenders, 'declare the file, and call statePath').toEqual([]);
});

test('a backup carries the declared files and no others', async () => {
  const carried = [
    'bundles/a.json',
    'clock.json',
    'pin-notice-61.json',
    POLICY,
    'policies/recovery.json',
    'renewal-lifetimes.json',
    'worker-users.json',
  ];
  const others = ROWS.filter(({ isCarried }) => isCarried !== true).map(({ name, kind }) =>
    kind === 'folder' ? `${name}/a.json` : name,
  );
  const state = directoryWith([...carried, ...others, 'stray', 'policies/.recovery.json.0123456789ab']);
  expect(others).toContain('unfinished-objects.json');
  expect((await carriedFiles(new FileStorage(state))).toSorted()).toEqual(carried);
});

test('a file within a folder is carried exactly if its folder is', () => {
  for (const { name, isCarried } of ROWS.filter((row) => row.name.includes('/')))
    expect(ROWS.find((row) => row.name === dirname(name))?.isCarried, name).toBe(isCarried);
});

test('only state.db is carried as a snapshot', () => {
  expect(ROWS.filter(({ isCarried }) => isCarried === 'as a snapshot')).toEqual([STATE_FILES.database]);
});

test('the check for undeclared files accepts side files and drafts of declared files only', () => {
  const declared = [
    ...['state.db-wal', 'state.schema-12.db.partial-journal', 'snapshot-0123456789abcdef-shm'],
    ...['limits.db.set-aside-17-wal', '.clock.json.0123456789ab', 'pin-change-61', 'courier/sinks/a'],
    ...[POLICY, 'policies/.recovery.json.0123456789ab'],
  ];
  const strays = ['.stray.0123456789ab', 'clock.json-wal', 'clock_json', 'policies/stray', 'stray.json'];
  expect(undeclaredFiles(directoryWith([...declared, ...strays])).toSorted()).toEqual(strays);
});

test.each(globSync('test/integration/old-instances/*.tar.gz', { cwd: ROOT }))(
  'the table declares the state files of %s, and its schemas accept them',
  (archive) => {
    const unpacked = directoryWith([]);
    execFileSync('tar', [
      '-xzf',
      join(ROOT, archive),
      '-C',
      unpacked,
      '--no-same-owner',
      '--wildcards',
      '*state/*',
    ]);
    // A backup has no index.
    const states = globSync('**/audit-index.db', { cwd: unpacked }).map((path) =>
      join(unpacked, dirname(path)),
    );
    expect(states).not.toEqual([]);
    for (const state of states) {
      expect(undeclaredFiles(state)).toEqual([]);
      for (const path of globSync('**/*.json', { cwd: state })) {
        const row = ROWS.find(({ name }) => patternOf(name).test(path));
        if (row?.kind !== 'json') continue;
        const content = JSON.parse(readFileSync(join(state, path), 'utf8'));
        expect(row.schema.safeParse(content).error, path).toBeUndefined();
      }
    }
  },
);
