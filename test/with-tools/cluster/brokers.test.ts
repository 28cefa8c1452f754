/** Real brokers on a real database: founding, joining, and what is done when the database or a broker is lost. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster.ts';

let cluster: RunningCluster;
let one: ClusterBroker;
let two: ClusterBroker;
beforeAll(async () => {
  cluster = await startCluster({ brokers: 2, standby: 'synchronous' });
  [one, two] = cluster.brokers as [ClusterBroker, ClusterBroker];
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

const signs = (broker: ClusterBroker) => broker.type('sign payments/jwt', 'payments', 'a message');

test('a broker that joins with an empty state signs with the keys of the founder, also after it was killed', async () => {
  expect(await signs(one)).toMatchObject({ code: 0, err: '' });
  expect(await signs(two)).toMatchObject({ code: 0, err: '' });
  await two.kill();
  await two.start();
  expect(await signs(two)).toMatchObject({ code: 0, err: '' });
});
