/** Builds this broker's heartbeat report, and derives cluster status, alarms and metrics from all reports. */

import { z } from 'zod';
import type { PolicySet } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import type { ClusterMetrics } from '../../common/telemetry/metric-table.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import type { BrokerStatus } from '../../proto/gen/lastmile/v1/BrokerStatus.ts';
import {
  type Cluster,
  type ClusterRepair,
  compactionFailuresOf,
  type Peer,
  STALE_REPLICA_MS,
  UNCOMPARED,
} from '../../state/cluster/cluster.ts';
import type { Freshness } from '../../state/cluster/freshness.ts';
import { absenceAlarms, absentOrigins } from './absence-alarms.ts';
import { clusterAlarm } from './cluster-alarm.ts';
import { CONDITION_STEPS, compactionAlarm, lossRiskAlarm, writeAlarms } from './database-alarms.ts';
import {
  blockedMemberAlarm,
  clockSkewAlarms,
  downMemberAlarm,
  removedWriterAlarms,
  roughly,
  silencedMemberAlarm,
} from './member-alarms.ts';

const REPORT = 'status';
/** The `problem` of `Cluster.databaseTrouble`. */
const DATABASE_REPORT = 'databaseTrouble';
/** A member with a slow database misses heartbeats. It counts as silent only after this long. */
const SLOW_MEMBER_MS = 60_000;
/** In a live upgrade or rollback, the old process announces a stop shortly before the new one's first heartbeat. */
const HANDOVER_MS = 30_000;
const SHOWN_RULES = 50;
const IF_LOST: Step = { page: 'docs/runbooks/broker-lost.md', when: 'its host no longer exists' };
const CATCH_UP: Step = { page: 'docs/runbooks/alerts.md#a-members-replica-is-stale' };

const count = z.int().nonnegative();
const REPORTED = z.object({
  version: z.string(),
  policyHash: z.string(),
  viewAgeMs: count.optional(),
  graceMs: count,
  obstacle: z.string(),
  notServing: z.array(z.string()),
  unsent: count,
});

/** Returns undefined if the peer is starting or has never sent a heartbeat. */
function reportOf({ reports }: Peer): z.infer<typeof REPORTED> | undefined {
  return REPORTED.safeParse(reports[REPORT]).data;
}

export function isServingPeer(peer: Peer): boolean {
  return peer.isLive && reportOf(peer)?.notServing.length === 0;
}

interface ClusterStatusOptions {
  readonly cluster: Cluster & Pick<ClusterRepair, 'awaited'>;
  readonly freshness: Freshness;
  readonly policy: () => Pick<PolicySet, 'hash' | 'allowRules'>;
  readonly notServing: () => readonly string[];
}

export class ClusterStatus implements Disposable {
  readonly #options: ClusterStatusOptions;
  readonly #reporting = new DisposableStack();

  constructor(options: ClusterStatusOptions) {
    this.#options = options;
    const { cluster } = options;
    this.#reporting.use(cluster.report(REPORT, () => this.#own()));
    this.#reporting.use(cluster.report(DATABASE_REPORT, () => cluster.databaseTrouble?.problem));
    cluster.announce();
  }

  #own(): z.infer<typeof REPORTED> {
    const { cluster, freshness, policy, notServing } = this.#options;
    const ageMs = freshness.ageMs();
    return {
      version: VERSION,
      policyHash: policy().hash,
      viewAgeMs: Number.isFinite(ageMs) ? Math.ceil(ageMs) : undefined,
      graceMs: freshness.graceMs(),
      obstacle: cluster.writeBlockedReason ?? '',
      notServing: [...notServing()],
      unsent: cluster.unsentCount,
    };
  }

  /** Returns the peer's last reported grace period, or this broker's own if the peer has reported none. */
  graceOf(peer: Peer): number {
    return reportOf(peer)?.graceMs ?? this.#options.freshness.graceMs();
  }

  status() {
    const { cluster } = this.#options;
    const own = this.#own();
    const self = { ...own, origin: cluster.origin, state: servingState(own), viewVersion: cluster.version };
    return {
      brokers: [self, ...cluster.peers().map(peerStatus)],
      durability: cluster.durability ?? '',
    };
  }

  alarms(): Alarm[] {
    const { cluster, freshness, policy, notServing } = this.#options;
    const { lossRisk, compactionFailure, unsentCount } = cluster;
    const awaited = cluster.awaited();
    const found = writeAlarms(cluster, awaited);
    const [blocked] = found;
    // The effects of an obstacle end with it.
    const remedy: Remedy = [blocked?.remedy[0] ?? CATCH_UP];
    const stale = stalenessAlarm(freshness, remedy, notServing().length === 0);
    if (cluster.isUncompared) {
      found.push(clusterAlarm('cluster-not-synchronised', { summary: UNCOMPARED, remedy }));
    }
    found.push(...absenceAlarms(cluster.absences(), awaited));
    if (stale !== undefined) found.push(stale);
    if (unsentCount > 0 && blocked !== undefined) found.push(pendingAlarm(unsentCount, remedy));
    if (lossRisk !== undefined && blocked === undefined) found.push(lossRiskAlarm(lossRisk));
    if (compactionFailure !== undefined) found.push(compactionAlarm(cluster.origin, compactionFailure));
    found.push(...databaseRuleAlarms(policy().allowRules, freshness.graceMs()));
    // Heartbeats travel through the database, so a broker with a stale replica cannot tell whether its peers are down.
    if (stale === undefined) found.push(...peerAlarms(cluster, remedy));
    return [...found, ...clockSkewAlarms(cluster)];
  }

  metrics(): ClusterMetrics {
    const { cluster, freshness } = this.#options;
    return {
      origin: cluster.origin,
      viewAgeSeconds: freshness.ageMs() / 1000,
      graceSeconds: freshness.graceMs() / 1000,
      version: cluster.version,
      isInTouch: cluster.writeBlockedReason === undefined && cluster.databaseTrouble === undefined,
      mayLoseSpends: cluster.durability === 'asynchronous',
      unsent: cluster.unsentCount,
      removedWriters: removedWriterAlarms(cluster).length,
      absent: absentOrigins(cluster.absences()).length,
      peers: cluster
        .peers()
        .map(({ origin, isLive, skewMs }) => ({ origin, isLive, aheadSeconds: skewMs / 1000 })),
    };
  }

  [Symbol.dispose](): void {
    this.#reporting[Symbol.dispose]();
  }
}

/** The text must not vary during an outage, because callers forward it whenever it changes. */
export function graceExceededMessage(freshness: Pick<Freshness, 'graceMs' | 'divergence'>): string {
  const divergence = freshness.divergence();
  if (divergence !== undefined) {
    return `this broker rejects the cluster's records, and would miss its freezes: ${divergence}`;
  }
  return `the local replica of the cluster's state is older than cluster.grace (${formatDuration(freshness.graceMs())})`;
}

function stalenessAlarm(freshness: Freshness, remedy: Remedy, isServing: boolean): Alarm | undefined {
  const ageMs = freshness.ageMs();
  const graceMs = freshness.graceMs();
  if (ageMs > graceMs) {
    return clusterAlarm('cluster-grace-exceeded', { summary: graceExceededMessage(freshness), remedy });
  }
  if (ageMs < STALE_REPLICA_MS) return undefined;
  const rules = `; rules with a shorter \`freshness\` allow nothing, and rules without limits, guards or approvals keep working for ${roughly(graceMs - ageMs)}`;
  const summary = `the local replica is ${roughly(ageMs)} old: restrictions added at other brokers since then are not enforced here${isServing ? rules : ''}`;
  if (ageMs <= graceMs / 2) return clusterAlarm('cluster-replica-stale', { summary, remedy });
  const extend = {
    setting: 'cluster.grace',
    note: 'raise it',
    when: 'this broker may serve for longer without new freezes',
  };
  return clusterAlarm('cluster-grace-ending', { summary, remedy: [...remedy, extend] });
}

function pendingAlarm(count: number, remedy: Remedy): Alarm {
  return clusterAlarm('cluster-restrictions-pending', {
    summary: `freezes and other restrictions that apply only on this broker until they can be replicated: ${count}`,
    remedy: [
      {
        page: 'docs/runbooks/partition.md#2-apply-urgent-freezes',
        note: 'repeat urgent ones at the other brokers',
      },
      ...remedy,
    ],
  });
}

/** Lists the rules that stop working before `cluster.grace` elapses in a database outage. */
function databaseRuleAlarms(rules: PolicySet['allowRules'], graceMs: number): Alarm[] {
  const ids = [...rules].flatMap(([id, { isStateful, freshnessMs = graceMs }]) =>
    isStateful === true || freshnessMs < graceMs ? id : [],
  );
  if (ids.length === 0) return [];
  const rest = ids.length > SHOWN_RULES ? ` and ${ids.length - SHOWN_RULES} more` : '';
  return [
    clusterAlarm('cluster-rules-need-database', {
      about: ids,
      summary: `these rules need the database for limits, guards, approvals or \`freshness\`, and may refuse requests as soon as it is unreachable: ${ids.slice(0, SHOWN_RULES).join(', ')}${rest}`,
      remedy: [
        {
          page: 'docs/concepts/cluster-consistency.md#during-a-database-outage',
          note: 'plan for a database outage',
        },
      ],
    }),
  ];
}

function servingState(report: { readonly notServing: readonly string[] } | undefined): string {
  if (report === undefined) return 'starting';
  return report.notServing.length === 0 ? 'serving' : 'not-serving';
}

function peerStatus(peer: Peer) {
  const { origin, silentMs, isLive, hasStopped, version, skewMs } = peer;
  if (!Number.isFinite(silentMs)) return { origin, state: 'never-heard' } satisfies BrokerStatus;
  const report = reportOf(peer);
  const state = isLive ? servingState(report) : hasStopped ? 'stopped' : 'silent';
  return {
    ...report,
    origin,
    state,
    silentMs: Math.ceil(silentMs),
    viewVersion: version,
    clockAheadMs: skewMs,
  };
}

/** @param remedy of this broker's own trouble with the database, if it has one */
function peerAlarms(cluster: Cluster, remedy: Remedy): Alarm[] {
  return cluster.peers().flatMap((peer) => {
    if (peer.hasStopped) return peer.silentMs < HANDOVER_MS ? [] : [downMemberAlarm(peer)];
    if (!peer.isLive) return silenceAlarms(peer, cluster, remedy);
    const found = compactionFailuresOf([peer]).map((failure) => ({
      ...compactionAlarm(peer.origin, failure),
      member: peer.origin,
    }));
    const obstacle = reportOf(peer)?.obstacle || databaseTroubleOf(peer);
    return obstacle === undefined ? found : [blockedMemberAlarm(peer.origin, obstacle), ...found];
  });
}

function databaseTroubleOf({ reports }: Peer): string | undefined {
  return z.string().safeParse(reports[DATABASE_REPORT]).data;
}

/** Blames the member only if nothing suggests that the database has kept its heartbeats out. */
function silenceAlarms(peer: Peer, cluster: Cluster, remedy: Remedy): Alarm[] {
  const { origin, silentMs } = peer;
  if (!Number.isFinite(silentMs)) return [downMemberAlarm(peer)];
  if (cluster.databaseTrouble !== undefined) {
    const effect = silencedMemberAlarm(peer, 'its heartbeats go through the same database', remedy);
    return [{ ...effect, follows: [SUSPECTS.database] }];
  }
  if (cluster.isDatabaseFull) {
    const why = 'the shared database has no connection left for it';
    return [silencedMemberAlarm(peer, why, [CONDITION_STEPS['no-connections']])];
  }
  if (silentMs < cluster.excusedSilenceMs) return [];
  const reported = databaseTroubleOf(peer);
  if (reported === undefined) return [downMemberAlarm(peer)];
  const blocked = blockedMemberAlarm(origin, reported);
  if (silentMs < SLOW_MEMBER_MS) return [blocked];
  return [silencedMemberAlarm(peer, `it last reported that ${reported}`, [...blocked.remedy, IF_LOST])];
}
