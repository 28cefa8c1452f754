/** The subset of `StateStore` that a table class needs to run statements and transactions. */

import type { StatementSync } from 'node:sqlite';

export interface Tables {
  sql(text: string): StatementSync;
  transaction<T>(body: () => T): T;
}
