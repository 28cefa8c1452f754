import { expect, it } from 'vitest';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { expectAlarm } from '../../../test/fakes/alarms.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/memory-cluster.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { VersionSkewMonitor } from './version-skew.ts';

type Sources = ConstructorParameters<typeof VersionSkewMonitor>[1];

function running(
  { cluster }: MemoryMember,
  build: string,
  administrators: string[],
  modules: Record<string, string>,
) {
  const attestation = {
    hardware: [],
    statements: [],
    issuers: [{ name: 'ci', jwks: { file: `/${cluster.origin}/jwks.json` } }],
  };
  const software = new VersionSkewMonitor(cluster, {
    program: { build },
    configuration: {
      current: { administrators, attestation } as unknown as Sources['configuration']['current'],
    },
    tls: { bundleSha256: '00' },
    tokens: {
      all: Object.entries(modules).map(([serial, moduleSha256]) => ({
        info: { serial, moduleSha256 } as TokenAdapter['info'],
      })),
    },
  });
  cluster.announce();
  return software;
}

it('warns about a peer with a different build or configuration while it is running', async () => {
  await using all = new MemoryCluster();
  const [a, b, c] = (await all.startAll()) as [MemoryMember, MemoryMember, MemoryMember];
  using own = running(a, 'one', ['x', 'y'], { 1: 'old', 2: 'old' });
  using _same = running(b, 'one', ['y', 'x'], { 1: 'old' });
  using _other = running(c, 'two', ['x'], { 1: 'old', 2: 'new' });
  await once(a, () => a.cluster.peers().every(({ isLive, reports }) => isLive && 'software' in reports));
  expect(warningsOf(own.alarms())).toEqual([
    expect.stringContaining(
      'c differs from this broker in its build, `administrators`, the module of token 2:',
    ),
  ]);
  await expectAlarm('cluster-members-differ', own.alarms());
  await all.stop(c);
  await once(a, () => a.cluster.peers().some(({ hasStopped }) => hasStopped));
  expect(warningsOf(own.alarms())).toEqual([]);
});

it('tells release 0.5.0 that it enforces the freeze of a key', async () => {
  await using all = new MemoryCluster();
  const [a, b] = (await all.startAll()) as [MemoryMember, MemoryMember];
  using _current = running(b, 'one', [], {});
  const software = () => a.cluster.peers()[0]?.reports['software'];
  await once(a, () => software() !== undefined);
  expect(software()).toHaveProperty(['freezes of public keys']);
});
