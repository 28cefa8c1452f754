/** Finds what a state directory holds beyond the table of state files. */

import { readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isFileMissing, isLeftover } from '../../../broker/common/fs/replace-file.ts';
import type { StateFile } from '../../../broker/common/state-files/declaration.ts';
import { patternOf, withoutSideSuffix } from '../../../broker/common/state-files/names.ts';
import { STATE_FILES } from '../../../broker/common/state-files/table.ts';

const ROWS = Object.values<StateFile>(STATE_FILES);
const DATABASES = ROWS.filter(({ kind }) => kind === 'database').map(({ name }) => patternOf(name));
const MANAGED_FOLDERS = new Map(
  ROWS.flatMap((row) => (row.kind === 'folder' && row.files !== 'any' ? [[row.name, row.files]] : [])),
);
const NAMES = [
  ...ROWS.map(({ name }) => name),
  ...[...MANAGED_FOLDERS].flatMap(([folder, files]) => files.map((name) => `${folder}/${name}`)),
].map(patternOf);

const isNamed = (path: string) => NAMES.some((pattern) => pattern.test(path));

function isDeclared(path: string): boolean {
  if (isNamed(path)) return true;
  if (DATABASES.some((pattern) => pattern.test(withoutSideSuffix(path)))) return true;
  return isLeftover(basename(path), (name) => isNamed(join(dirname(path), name)));
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (isFileMissing(error)) return [];
    throw error;
  }
}

/** Returns paths within `state`, which may be missing or in use. */
export function undeclaredFiles(state: string): string[] {
  const inFolders = [...MANAGED_FOLDERS.keys()].flatMap((folder) =>
    namesIn(join(state, folder)).map((name) => `${folder}/${name}`),
  );
  return [...namesIn(state), ...inFolders].filter((path) => !isDeclared(path));
}

export function undeclaredMessage(paths: Iterable<string>): string {
  return `broker/common/state-files/table.ts does not declare ${[...paths].join(', ')} in the state directory`;
}
