/** What this folder needs of `StateStore`. It cannot name that: `writes.ts`, which stands beside it, takes from these tables. */

import type { StatementSync } from 'node:sqlite';

export interface Tables {
  sql(text: string): StatementSync;
  transaction<T>(body: () => T): T;
}
