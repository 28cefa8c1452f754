import { expect, it } from 'vitest';
import { loadPolicy } from '../../../policy/load/load.ts';
import { addCapability } from '../../../test/fakes/cluster/example-capability.ts';
import { MemoryCluster, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { announceCapabilities, introducedTerms, membersWithout, requireCapability } from './members.ts';

const peer = (origin: string, fields: object) => ({
  origin,
  isLive: true,
  hasStopped: false,
  reports: {},
  ...fields,
});

it.each([undefined, ['another'], 'example'])('a member whose list is %j lacks the capability', (features) => {
  using _ = addCapability('example');
  expect(membersWithout({ peers: () => [peer('b', { reports: { features } })] }, 'example')).toEqual(['b']);
});

it.each([
  ['no member', []],
  ['running members', ['serving']],
  ['members that have run', ['serving', 'crashed', 'stopped']],
  ['every member', ['serving', 'crashed', 'stopped', 'starting']],
])('a capability that is needed by %s waits for %j', (neededBy, origins) => {
  using _ = addCapability('example', { neededBy });
  const peers = [
    peer('serving', { reports: { status: {} } }),
    peer('crashed', { isLive: false, reports: { status: {} } }),
    peer('stopped', { isLive: false, hasStopped: true }),
    peer('starting', {}),
  ];
  expect(membersWithout({ peers: () => peers }, 'example')).toEqual(origins);
});

it('a policy introduces only the terms that the active one lacks', () => {
  using _term = addCapability('term', { inPolicy: ({ hasTerm }) => hasTerm });
  using _mark = addCapability('mark');
  const without = loadPolicy(new TextEncoder().encode('version: 1'));
  const withTerm = { ...without, hasTerm: true };
  expect(introducedTerms(without, withTerm)).toEqual(['term']);
  expect(introducedTerms(withTerm, withTerm)).toEqual([]);
  expect(introducedTerms(withTerm, without)).toEqual([]);
});

it('allows a capability once every member has announced it', async () => {
  using _ = addCapability('example');
  await using members = new MemoryCluster(['a', 'b']);
  const [a, b] = await members.startAll();
  expect(() => requireCapability(a.cluster, 'example')).toThrow('upgrade and start b');
  announceCapabilities(b.cluster);
  b.cluster.announce();
  await once(a, () => 'features' in a.cluster.peers()[0].reports);
  expect(() => requireCapability(a.cluster, 'example')).not.toThrow();
});

it('advises an upgrade only while it can read the heartbeats', async () => {
  using _ = addCapability('example');
  await using members = new MemoryCluster(['a', 'b']);
  const a = await members.start('a');
  const check = async () => requireCapability(a.cluster, 'example');
  await expect(check()).rejects.toMatchObject({
    reason: 'CONFLICT',
    message: expect.stringContaining('upgrade and start b'),
    metadata: { cause: 'member-outdated' },
  });
  a.line.isCut = true;
  await once(a, () => a.cluster.obstacle !== undefined);
  await expect(check()).rejects.toMatchObject({
    reason: 'CONFLICT',
    message: expect.not.stringContaining('upgrade'),
    metadata: { cause: 'database-unreachable' },
  });
});
