// @module-tag heavy

import { afterEach, beforeEach, expect, test } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { ANNA, file, person } from '../../../test/fakes/approvals/quorum-policy.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { ruleOf } from '../../../test/fakes/policy/tenant-policy.ts';
import { needsPerson, warningsOf } from '../../common/alarms/alarm.ts';
import { withCauses } from '../../common/alarms/causes.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import { freshnessOf } from '../../state/cluster/freshness.ts';
import { obstacleOf } from '../../state/cluster/obstacle.ts';
import { ClusterStatus, graceExceededMessage } from './cluster-status.ts';
import { rejectedChangeAlarms, removedWriterAlarms } from './member-alarms.ts';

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

function alarms(seen: Partial<Cluster>, ageMs = 0, peers: readonly Partial<Peer>[] = []) {
  const live = { silentMs: 0, hasStopped: false, isLive: true, version: 0, skewMs: 0, reports: {} };
  const cluster = {
    unsentCount: 0,
    removedWriters: new Map(),
    absences: () => [],
    awaited: () => [],
    peers: () => peers.map((peer, i) => ({ ...live, origin: 'bcd'[i]!, ...peer })),
    report: a.cluster.report.bind(a.cluster),
    announce: () => undefined,
    ...seen,
  };
  return statusOf(cluster as Cluster, ageMs).alarms();
}

const warnings = (...seen: Parameters<typeof alarms>) => warningsOf(alarms(...seen));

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
    [{ obstacle: obstacleOf('database-unreachable', 'it is away'), unsentCount: 2 }],
    [/cannot be changed.*cannot be used: it is away/, /only on this broker.*: 2/],
  ],
  [
    'asynchronous replication',
    [{ lossRisk: { problem: 'a failover may lose uses', remedy: 'add a standby' } }],
    [/failover may lose uses/],
  ],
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
    return warningsOf(status.alarms()).filter((warning) => warning.includes('snapshot'));
  };
  all.database.snapshotRefusal = 'no DDL during the upgrade; run this instead';
  all.database.content.snapshot = undefined;
  for (const one of [a, b]) {
    await once(one, () => failures(one).length > 0);
    expect(failures(one)).toEqual([expect.stringMatching(/: a cannot .*no DDL during the upgrade.*retries/)]);
  }
  await expect(all.start('c', { snapshotWaitMs: 0 })).rejects.toThrow(/a cannot .*no DDL during the upgrade/);
  await expectRemedy(
    'cluster-compaction-failing',
    () => statusOf(b.cluster).alarms(),
    async ({ about, summary, remedy }) => {
      expect(about).toEqual(['a']);
      expect(summary).toContain('run this instead');
      expect(remedy[0].note).toMatch(/^correct that in PostgreSQL/);
      all.database.snapshotRefusal = undefined;
      for (const one of [a, b]) await once(one, () => failures(one).length === 0);
    },
  );
  expect(all.database.content.snapshot).toBeDefined();
});

test('warns in advance which policy rules would stop working during a database outage', async () => {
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
  const found = statusOf(a.cluster, 0, [], new Map(allowRules)).alarms();
  expect(needsPerson(await expectAlarm('cluster-rules-need-database', found))).toBe(false);
  expect(warningsOf(found)).toContainEqual(
    expect.stringMatching(/need the database.*: limited.signs, guarded.signs, approved.signs, fresh.signs;/),
  );
});

test("reports a removed broker's write and a rejected change of membership for an hour", async () => {
  const seen = (ageMs: number) => {
    const at = Date.now() - ageMs;
    return {
      removedWriters: new Map([['c', at]]),
      rejectedChange: { broker: 'b', why: 'has no approval', at },
    };
  };
  const incidents = (ageMs: number) => [
    ...removedWriterAlarms(seen(ageMs)),
    ...rejectedChangeAlarms(seen(ageMs)),
  ];
  expect(warningsOf(incidents(0))).toEqual([
    expect.stringMatching(/removed broker c wrote .* change the database password/),
    expect.stringMatching(/membership from b was rejected, because it has no approval/),
  ]);
  await expectAlarm('cluster-removed-member-writes', incidents(0));
  await expectAlarm('cluster-membership-change-rejected', incidents(0));
  expect(incidents(3_600_000)).toEqual([]);
  const count = (ageMs: number) => {
    Object.defineProperty(a.cluster, 'removedWriters', {
      value: seen(ageMs).removedWriters,
      configurable: true,
    });
    return statusOf(a.cluster).metrics().removedWriters;
  };
  expect([count(0), count(3_600_000)]).toEqual([1, 0]);
});

test('names the rejected record, and not cluster.grace, if that makes the replica stale', () => {
  const cluster = { viewAgeMs: () => Number.POSITIVE_INFINITY, divergence: 'record 7 is from "d"' };
  expect(graceExceededMessage(freshnessOf(cluster, () => 3_600_000))).toMatch(
    /freezes: record 7 is from "d"$/,
  );
});

test('the alarm about a stale replica changes at half of cluster.grace', async () => {
  await expectAlarm('cluster-replica-stale', alarms({}, 1_800_000));
  await expectAlarm('cluster-grace-ending', alarms({}, 1_800_001));
  await expectAlarm('cluster-grace-exceeded', alarms({}, 3_600_001));
});

test("names the member that a peer's alarm is about, and advises its removal", async () => {
  const silent = [{ isLive: false, silentMs: 7000 }];
  const recorded = await expectAlarm('cluster-member-silent', alarms({}, 0, silent));
  expect(recorded.remedy.at(-1)).toEqual({
    command: "lastmile cluster remove b --reason '…'",
    when: 'b is permanently gone',
  });
  const skewed = await expectAlarm('cluster-clocks-differ', alarms({}, 0, [{}, { skewMs: 90_000 }]));
  expect(skewed.about).toEqual(['c']);
});

test('offers no removal of a member that the database may have silenced', () => {
  const silent = { isLive: false, silentMs: 70_000 };
  const shown = (seen: Partial<Cluster>, peer: Partial<Peer> = silent) => {
    const found = withCauses(alarms(seen, 0, [peer]));
    expect(JSON.stringify(found)).not.toContain('remove');
    return found.map(({ id, cause }) => (cause === undefined ? id : `effect ${id}`));
  };
  const databaseTrouble = { condition: 'read-only', problem: 'it is read-only' } as const;
  expect(shown({ databaseTrouble })).toEqual([
    'cluster-database-unreachable',
    'effect cluster-member-silent',
  ]);
  expect(shown({ excusedSilenceMs: 80_000 })).toEqual([]);
  expect(shown({ isDatabaseFull: true })).toEqual(['cluster-member-silent']);
  const reports = { databaseTrouble: 'the shared database is slow' };
  expect(shown({}, { ...silent, reports })).toEqual(['cluster-member-silent']);
  expect(shown({}, { ...silent, reports, silentMs: 7000 })).toEqual(['cluster-member-blocked']);
});

test('names the policy that a failover lost', async () => {
  const lostPolicy = `sha256:${'0'.repeat(64)}`;
  const absences = () => [{ origin: 'c', state: 'resent', awaitsPolicy: true, lostPolicy }];
  const { remedy } = await expectAlarm('cluster-policy-change-lost', alarms({ absences }));
  expect(remedy[0].command).toContain(lostPolicy);
});
