/** The database in memory does what PostgreSQL is held to: what tests find with it holds for that. */

import { MemoryDatabase } from '../../fakes/memory-journal.ts';
import { describeJournal } from './journal.ts';

describeJournal('in memory', async () => {
  const database = new MemoryDatabase();
  return () => database.connect();
});
