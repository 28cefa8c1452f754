/**
 * Converts between a count of migrations and the schema number in `PRAGMA user_version`.
 *
 * Release 0.5.0 has 40 migrations, and takes a state for switched over exactly if its number is 41, which earlier
 * releases refuse. That number is therefore reserved: the 41st migration leads to schema 42, which 0.5.0 refuses.
 */

const SWITCHED_IN_0_5_0 = 41;

/** Returns the number of a state to which that many migrations were applied. */
export function schemaNumber(
  migrations: number,
  { isSwitchedOver }: { readonly isSwitchedOver: boolean },
): number {
  if (migrations >= SWITCHED_IN_0_5_0) return migrations + 1;
  return isSwitchedOver ? SWITCHED_IN_0_5_0 : migrations;
}

/** Returns how many migrations were applied to a state with that number. */
export function appliedMigrations(schema: number): number {
  return schema >= SWITCHED_IN_0_5_0 ? schema - 1 : schema;
}
