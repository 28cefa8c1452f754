/** The triggers that let only journal records change a cluster's shared tables. */

const EVENTS = ['INSERT', 'UPDATE', 'DELETE'] as const;

/** Returns a row if the state's shared tables have the triggers. */
export const FIND_TRIGGERS = "SELECT 1 FROM main.sqlite_schema WHERE name = 'shared_INSERT_key_version'";

export function createTriggers(table: string): readonly string[] {
  return EVENTS.map(
    (event) =>
      `CREATE TRIGGER IF NOT EXISTS shared_${event}_${table} AFTER ${event} ON ${table} WHEN NOT is_applying()
       BEGIN SELECT raise(ABORT, '${table} is shared with other brokers: only their journal changes it'); END`,
  );
}

export function dropTriggers(table: string): readonly string[] {
  return EVENTS.map((event) => `DROP TRIGGER IF EXISTS shared_${event}_${table}`);
}
