import { expect, it } from 'vitest';
import { MemoryCluster, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { releaseAway } from '../../../../test/fakes/instance/versions.ts';
import { StartRefusal } from '../../start-refusal.ts';

/** Starts `a` and `b`, and stops `b` once it has heard `a` report this status. */
async function besideMember(all: MemoryCluster, status: unknown) {
  const a = await all.start('a');
  const b = await all.start('b');
  a.cluster.report('status', () => status);
  a.cluster.report('ready', () => true);
  a.cluster.announce();
  await once(b, () => b.cluster.peers()[0].reports['ready'] === true);
  await all.stop(b);
  return { a, restart: () => all.start('b', { store: b.store }) };
}

it.each([
  ['two releases behind', { version: releaseAway(-2) }, `a is release ${releaseAway(-2)}, which is not`],
  ['two releases ahead', { version: releaseAway(2) }, `a is release ${releaseAway(2)}, which is not`],
  ['without a version', {}, 'a is of an unknown release'],
])('refuses to restart or join beside a running member %s', async (_, status, problem) => {
  await using all = new MemoryCluster();
  const { a, restart } = await besideMember(all, status);
  const refusals = await Promise.all(
    [restart(), all.start('c')].map((start) => start.catch((error) => error)),
  );
  for (const refusal of refusals) {
    expect(refusal).toBeInstanceOf(StartRefusal);
    expect(refusal.message).toContain(problem);
    expect(refusal.message).toContain('stop the older member');
  }
  await a.cluster.catchUp();
  expect(a.cluster.peers().filter(({ isLive }) => isLive)).toEqual([]);
});

it.each([
  ['of the previous release', { version: releaseAway(-1) }],
  ['of the next release', { version: releaseAway(1) }],
  ['that is still starting', undefined],
])('starts beside a member %s', async (_, status) => {
  await using all = new MemoryCluster();
  const { restart } = await besideMember(all, status);
  expect((await restart()).cluster.peers()[0]).toMatchObject({ isLive: true });
});

it.each(['stopped', 'crashed'])(
  'starts right after a member two releases behind has %s',
  async (how) => {
    await using all = new MemoryCluster();
    const { a, restart } = await besideMember(all, { version: releaseAway(-2) });
    a.line.isCut = how === 'crashed';
    await all.stop(a);
    expect((await restart()).cluster.peers()[0]).toMatchObject({
      isLive: false,
      hasStopped: how === 'stopped',
    });
  },
  30_000,
);
