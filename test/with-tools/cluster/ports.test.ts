/** Runs the conformance suites of the standalone stores through a cluster member and PostgreSQL. */

import { afterAll, beforeAll } from 'vitest';
import { PostgresJournal } from '../../../broker/state/cluster/postgres/postgres-journal.ts';
import { describeSharedStores } from '../../conformance/state/suites.ts';
import { throughJournal } from '../../conformance/state/through-journal.ts';
import { Postgres } from '../../fakes/cluster/postgres.ts';

let postgres: Postgres;
beforeAll(async () => {
  postgres = await Postgres.start();
  const { settings } = postgres;
  const migrating = new PostgresJournal(() => settings);
  await migrating.poll(0).finally(() => migrating.close());
});
afterAll(() => postgres?.[Symbol.asyncDispose]());

describeSharedStores(
  throughJournal('PostgreSQL', async () => {
    const { settings, primary } = postgres;
    await primary.query('TRUNCATE lastmile.journal, lastmile.record, lastmile.heartbeat, lastmile.snapshot');
    return new PostgresJournal(() => settings);
  }),
);
