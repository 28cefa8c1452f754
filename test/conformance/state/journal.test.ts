/** Runs PostgreSQL's conformance suite on the in-memory journal, so that tests which use the fake apply to both. */

import { MemoryDatabase } from '../../fakes/cluster/memory-journal.ts';
import { describeJournal } from './journal.ts';

describeJournal('the in-memory implementation of the cluster journal', async () => {
  const database = new MemoryDatabase();
  return () => database.connect();
});
