/**
 * Converts between a count of migrations and the schema number in `PRAGMA user_version`.
 *
 * Schema 41 means 40 migrations and the tables of switched-schema.ts. The 41st migration therefore leads to schema 42.
 *
 * While a state has first-use tables, its number is higher by 10,000 times the position of the newest one.
 */

const SWITCHED_SCHEMA = 41;
const PER_TABLE_POSITION = 10_000;

interface SchemaParts {
  /** The number that the state would have without first-use tables. */
  readonly base: number;
  /** The position of its newest table in `FIRST_USE_TABLES`, counted from 1, or 0 if it has none. */
  readonly newestTable: number;
}

export function joinSchema({ base, newestTable }: SchemaParts): number {
  return base + newestTable * PER_TABLE_POSITION;
}

export function splitSchema(schema: number): SchemaParts {
  return { base: schema % PER_TABLE_POSITION, newestTable: Math.floor(schema / PER_TABLE_POSITION) };
}

/** Returns the base number of a state to which that many migrations were applied. */
export function schemaNumber(
  migrations: number,
  { isSwitchedOver }: { readonly isSwitchedOver: boolean },
): number {
  if (migrations >= SWITCHED_SCHEMA) return migrations + 1;
  return isSwitchedOver ? SWITCHED_SCHEMA : migrations;
}

/** Returns how many migrations were applied to a state with that base number. */
export function appliedMigrations(schema: number): number {
  return schema >= SWITCHED_SCHEMA ? schema - 1 : schema;
}
