import { expect, it } from 'vitest';
import type { LoadedPolicy } from '../../../policy/load/load.ts';
import { MemoryCluster, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import type { Peer } from '../cluster/cluster.ts';
import { announceCapabilities, introducedTerms, membersWithout, requireCapability } from './members.ts';
import { CAPABILITY_NAMES } from './table.ts';

const LISTED_BY_0_4 = ['retire', 'rotation.spread'];
const LISTED_BY_0_5 = [
  ...LISTED_BY_0_4,
  'quorum.all',
  'limits.zone',
  'named limits',
  'Admin.ListBudgets',
  'switch-over',
  'cut-off',
  'claim-key',
];
const UNLISTED_IN_0_3 = ['ES256 log key', 'ES256K', 'audit.compression', 'bind and manifests'];

function peer(origin: string, fields: Partial<Peer>): Peer {
  return {
    origin,
    isLive: true,
    hasStopped: false,
    silentMs: 0,
    version: 0,
    skewMs: 0,
    reports: {},
    ...fields,
  };
}

function usableBeside(reports: object): string[] {
  const cluster = { peers: () => [peer('b', { reports: { status: {}, ...reports } })] };
  return CAPABILITY_NAMES.filter((name) => membersWithout(cluster, name).length === 0);
}

it.each([
  ['0.3.0', {}, [], 'key freezes'],
  ['0.4.0', { features: LISTED_BY_0_4 }, [...LISTED_BY_0_4, 'key freezes'], 'unkeyed digests'],
])('recognises what release %s has and lacks', (_release, reports, has, lacks) => {
  const usable = usableBeside({ 'approval-format': 2, ...reports });
  expect(usable).toEqual(expect.arrayContaining([...UNLISTED_IN_0_3, ...has]));
  expect(usable).not.toContain(lacks);
});

it('recognises what release 0.5.0 has without listing it', () => {
  expect(usableBeside({ features: LISTED_BY_0_5, keyedDigests: false })).toEqual(
    expect.arrayContaining([...UNLISTED_IN_0_3, ...LISTED_BY_0_5, 'key freezes', 'unkeyed digests']),
  );
});

it('announces every capability, and what release 0.5.0 reads', () => {
  const reports: Record<string, unknown> = {};
  announceCapabilities({
    report(name, value) {
      reports[name] = value();
      return new DisposableStack();
    },
  });
  expect(usableBeside(reports)).toEqual(CAPABILITY_NAMES);
  expect(reports).toEqual({ features: expect.arrayContaining(LISTED_BY_0_5), 'approval-format': 2 });
});

it('takes nothing from a list that is no array', () => {
  expect(usableBeside({ features: 'cut-off' })).not.toContain('cut-off');
});

it.each([
  ['audit.compression', []],
  ['retire', ['serving']],
  ['key freezes', ['serving', 'crashed', 'stopped']],
  ['cut-off', ['serving', 'crashed', 'stopped', 'starting']],
] as const)('%s is needed by the members %j', (name, origins) => {
  const peers = [
    peer('serving', { reports: { status: {} } }),
    peer('crashed', { isLive: false, reports: { status: {} } }),
    peer('stopped', { isLive: false, hasStopped: true }),
    peer('starting', {}),
  ];
  expect(membersWithout({ peers: () => peers }, name)).toEqual(origins);
});

it('lets a policy introduce `bind`, because only its requests wait for an older member', () => {
  const policyWith = (quorum: object) => {
    const rules = [{ operations: [], dynamic: { limits: [], quorum } }];
    return {
      rules,
      keys: [],
      roles: [],
      certificateProfiles: [],
      lifecycle: [],
      limitUsers: new Map(),
      namedLimits: [],
    } as LoadedPolicy;
  };
  expect(introducedTerms(policyWith({}), policyWith({ bind: [], all: [] }))).toEqual(['quorum.all']);
  expect(introducedTerms(policyWith({}), policyWith({ any: [], waitMs: 1000 }))).toEqual([
    'quorum.any',
    'quorum.wait',
  ]);
});

it('advises an upgrade only while it can read the heartbeats', async () => {
  await using members = new MemoryCluster(['a', 'b']);
  const a = await members.start('a');
  const check = async () => requireCapability(a.cluster, 'claim-key');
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
