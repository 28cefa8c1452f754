/** Builds and recognises the names that the table of state files declares. */

import { join } from 'node:path';
import { STATE_FILES, type StateFileId } from './table.ts';

const PLACEHOLDER = /(<\w+>)/;
const PLACEHOLDERS: Readonly<Record<string, string>> = {
  '<hex>': '[0-9a-f]{64}',
  '<id>': '[0-9a-f]{16}',
  '<name>': '[^/]+',
  '<number>': '\\d+',
  '<serial>': '\\w+',
};

/** A name with a placeholder needs its value, and any other takes none. */
type Value<Id extends StateFileId> = (typeof STATE_FILES)[Id]['name'] extends `${string}<${string}`
  ? [value: string | number]
  : [];

export function stateFileName<Id extends StateFileId>(id: Id, ...[value]: Value<Id>): string {
  return STATE_FILES[id].name.replace(PLACEHOLDER, () => String(value));
}

/** @param state the state directory */
export function statePath<Id extends StateFileId>(state: string, id: Id, ...value: Value<Id>): string {
  return join(state, stateFileName(id, ...value));
}

/** Returns an expression that matches a declared name, with a group for each placeholder. */
export function patternOf(name: string): RegExp {
  const parts = name.split(PLACEHOLDER).map((part) => {
    const pattern = PLACEHOLDERS[part];
    return pattern === undefined ? RegExp.escape(part) : `(${pattern})`;
  });
  return new RegExp(`^${parts.join('')}$`);
}

/** Returns the name of the database that a SQLite side file belongs to. Any other name is unchanged. */
export function withoutSideSuffix(name: string): string {
  return name.replace(/-(wal|shm|journal)$/, '');
}
