/** Tests a cluster with one real broker, which has no peer to confirm its changes. */

import { expect, test } from 'vitest';
import { startCluster } from '../../fakes/cluster/cluster.ts';

test("a cluster's only member warns about a freeze that has not reached the database, and exits 0", async () => {
  await using cluster = await startCluster({ brokers: 1 });
  const [member] = cluster.brokers;
  const freeze = async (key: string) => {
    const { code, err } = await member.type(`freeze key ${key} --reason drill --json`);
    const report = JSON.parse(err);
    return { code, unsent: report.cluster.unsent, warns: /not replicated yet/.test(report.warnings) };
  };
  expect(await freeze('payments/jwt')).toEqual({ code: 0, unsent: '', warns: false });

  member.path.cut();
  expect(await freeze('payments/data')).toEqual({
    code: 0,
    unsent: expect.stringContaining('database'),
    warns: true,
  });
});
