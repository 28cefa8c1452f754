// @module-tag heavy

import { afterEach, beforeEach, expect, test } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/memory-cluster.ts';
import { ANNA, file, person } from '../../../test/fakes/quorum-policy.ts';
import { ruleOf } from '../../../test/fakes/tenant-policy.ts';
import { announceCapabilities } from '../../state/capabilities/members.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import { freshnessOf } from '../../state/cluster/freshness.ts';
import { ClusterStatus, graceExceededMessage } from './cluster-status.ts';

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
beforeEach(async () => {
  all = new MemoryCluster();
  a = await all.start('a');
  b = await all.start('b');
});
afterEach(() => all[Symbol.asyncDispose]());

function statusOf(
  cluster: Cluster,
  ageMs = 0,
  notServing: readonly string[] = [],
  allowRules = new Map(),
): ClusterStatus {
  const freshness = freshnessOf({ viewAgeMs: () => ageMs }, () => 3_600_000);
  return new ClusterStatus({
    cluster,
    freshness,
    policy: () => ({ hash: 'sha256:00', allowRules }),
    notServing: () => notServing,
  });
}

function warnings(
  seen: Partial<Cluster>,
  ageMs = 0,
  peers: readonly Partial<Peer>[] = [],
): readonly string[] {
  const live = { silentMs: 0, hasStopped: false, isLive: true, version: 0, skewMs: 0, reports: {} };
  const cluster = {
    unsentCount: 0,
    removedWriters: new Map(),
    absences: () => [],
    peers: () => peers.map((peer, i) => ({ ...live, origin: 'bcd'[i]!, ...peer })),
    report: a.cluster.report.bind(a.cluster),
    announce: () => undefined,
    ...seen,
  };
  return statusOf(cluster as Cluster, ageMs).warnings();
}

test("shows each broker's self-reported status", async () => {
  statusOf(b.cluster, 7, ['no token serves']);
  await once(a, () => 'status' in a.cluster.peers()[0]!.reports);
  expect(statusOf(a.cluster, Number.POSITIVE_INFINITY).status().brokers).toMatchObject([
    { origin: 'a', state: 'serving', viewAgeMs: undefined },
    { origin: 'b', state: 'not-serving', notServing: ['no token serves'], viewAgeMs: 7, graceMs: 3_600_000 },
    { origin: 'c', state: 'never-heard' },
  ]);
});

test.each<[string, Parameters<typeof warnings>, RegExp[]]>([
  ['a healthy cluster', [{}, 1999, [{ skewMs: 9000 }]], []],
  [
    'a stale local replica (without blaming silent peers)',
    [{}, 2000, [{ isLive: false }]],
    [/local replica is 2 s old.*keep working for 60 min/],
  ],
  ['a replica of unknown age', [{}, Number.POSITIVE_INFINITY], [/older than cluster.grace \(1h\)/]],
  [
    'a database outage',
    [{ writeBlockedReason: 'it is away', unsentCount: 2 }],
    [/cannot be changed.*cannot be used: it is away/, /only on this broker.*: 2/],
  ],
  ['asynchronous replication', [{ lossRisk: 'a failover may lose uses' }], [/failover may lose uses/]],
  ['a silent broker', [{}, 0, [{ isLive: false, silentMs: 7000 }]], [/b has been silent for 7 s/]],
  [
    'clock skew at a peer',
    [{}, 0, [{ skewMs: 90_000 }, {}]],
    [/the clock of b is 90 s ahead of this broker's/],
  ],
  [
    'local clock skew',
    [{}, 0, [{ skewMs: 90_000 }, { skewMs: 90_100 }]],
    [/this broker's clock is 90 s behind/],
  ],
])('the cluster status lists exactly the warnings that apply to %s', (_, seen, expected) => {
  expect(warnings(...seen)).toEqual(expected.map((text) => expect.stringMatching(text)));
});

test("every member reports the leader's failed snapshots, until one succeeds", async () => {
  const failures = ({ cluster }: MemoryMember) => {
    using status = statusOf(cluster);
    return status.warnings().filter((warning) => warning.includes('snapshot'));
  };
  all.database.snapshotRefusal = 'no DDL during the upgrade';
  all.database.content.snapshot = undefined;
  for (const one of [a, b]) {
    await once(one, () => failures(one).length > 0);
    expect(failures(one)).toEqual([expect.stringMatching(/: a cannot .*no DDL during the upgrade.*retries/)]);
  }
  await expect(all.start('c', { snapshotWaitMs: 0 })).rejects.toThrow(/a cannot .*no DDL during the upgrade/);
  all.database.snapshotRefusal = undefined;
  for (const one of [a, b]) await once(one, () => failures(one).length === 0);
  expect(all.database.content.snapshot).toBeDefined();
});

test('warns in advance which policy rules would stop working during a database outage', () => {
  const policy = file({
    approvers: [person('anna', ANNA)],
    groups: { all: ['anna'] },
    rules: [
      ruleOf('plain'),
      ruleOf('limited', { limits: [{ max: 1_000_000, per: '1d', by: 'workload' }] }),
      ruleOf('guarded', { operations: ['sign-jwt'], guards: [{ monotonic: 'request.jwt.seq' }] }),
      ruleOf('approved', { quorum: { approvals: 1, of: 'all', within: '1h' } }),
      ruleOf('fresh', { freshness: '2s' }),
      ruleOf('lenient', { freshness: '2h' }),
    ],
  });
  const { allowRules } = compilePolicy(policy, { hash: 'h' });
  expect(statusOf(a.cluster, 0, [], new Map(allowRules)).warnings()).toContainEqual(
    expect.stringMatching(/need the database.*: limited.signs, guarded.signs, approved.signs, fresh.signs$/),
  );
});

test("reports a removed broker's write and a rejected change of membership for an hour", () => {
  const seen = (ageMs: number) => {
    const at = Date.now() - ageMs;
    return {
      removedWriters: new Map([['c', at]]),
      rejectedChange: { broker: 'b', why: 'has no approval', at },
    };
  };
  expect(warnings(seen(0))).toEqual([
    expect.stringMatching(/removed broker c wrote .* change the database password/),
    expect.stringMatching(/membership from b was rejected, because it has no approval/),
  ]);
  expect(warnings(seen(3_600_000))).toEqual([]);
  const count = (ageMs: number) => {
    Object.defineProperty(a.cluster, 'removedWriters', {
      value: seen(ageMs).removedWriters,
      configurable: true,
    });
    return statusOf(a.cluster).metrics().removedWriters;
  };
  expect([count(0), count(3_600_000)]).toEqual([1, 0]);
});

test('offers the switch-over only while it is possible, and not as a warning', async () => {
  await using old = new MemoryCluster(['a', 'b']);
  const [first, second] = (await old.startAll({ foundsSwitchedOver: false })) as [MemoryMember, MemoryMember];
  const status = statusOf(first.cluster);
  expect(status.status().canSwitchOver).toBe(false);
  announceCapabilities(second.cluster);
  second.cluster.announce();
  await once(first, () => status.status().canSwitchOver);
  expect(status.warnings()).toEqual([]);
  first.store.switchOver();
  expect(status.status().canSwitchOver).toBe(false);
});

test('names the rejected record, and not cluster.grace, if that makes the replica stale', () => {
  const cluster = { viewAgeMs: () => Number.POSITIVE_INFINITY, divergence: 'record 7 is from "d"' };
  expect(graceExceededMessage(freshnessOf(cluster, () => 3_600_000))).toMatch(
    /freezes: record 7 is from "d"$/,
  );
});
