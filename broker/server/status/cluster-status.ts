/** Builds this broker's heartbeat report, and derives cluster status, warnings and metrics from all reports. */

import { z } from 'zod';
import type { PolicySet } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { commandName, lastmile } from '../../common/command-hint.ts';
import type { ClusterMetrics } from '../../common/telemetry/metric-table.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import type { BrokerStatus } from '../../proto/gen/lastmile/v1/BrokerStatus.ts';
import { howToRemove, membersWithout } from '../../state/capabilities/members.ts';
import { type Cluster, compactionFailuresOf, type Peer, UNCOMPARED } from '../../state/cluster/cluster.ts';
import type { Freshness } from '../../state/cluster/freshness.ts';
import { absenceWarnings, absentOrigins } from './absence-status.ts';

const REPORT = 'status';
const STALE_REPLICA_MS = 2000;
const SHOWN_RULES = 50;
/** The clock skew that triggers a warning. It is well above a heartbeat's latency on a busy machine. */
const CLOCK_SKEW_WARNING_MS = 10_000;
/** How long a removed broker's write or a rejected change of membership is reported. */
const INCIDENT_MS = 3_600_000;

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

interface ClusterStatusOptions {
  readonly cluster: Cluster;
  readonly freshness: Freshness;
  readonly policy: () => Pick<PolicySet, 'hash' | 'allowRules'>;
  readonly notServing: () => readonly string[];
}

export class ClusterStatus implements Disposable {
  readonly #options: ClusterStatusOptions;
  readonly #reporting: Disposable;

  constructor(options: ClusterStatusOptions) {
    this.#options = options;
    this.#reporting = options.cluster.report(REPORT, () => this.#own());
    options.cluster.announce();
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
      canSwitchOver: !cluster.isSwitchedOver && membersWithout(cluster, 'switch-over').length === 0,
    };
  }

  warnings(): readonly string[] {
    const { cluster, freshness } = this.#options;
    const { writeBlockedReason, lossRisk, compactionFailure, unsentCount } = cluster;
    const [ageMs, graceMs] = [freshness.ageMs(), freshness.graceMs()];
    const found: string[] = [];
    if (writeBlockedReason !== undefined)
      found.push(
        `replicated state cannot be changed, and limits, guards and approvals cannot be used: ${writeBlockedReason}`,
      );
    if (cluster.isUncompared) found.push(UNCOMPARED);
    found.push(...absenceWarnings(cluster.absences()));
    if (ageMs > graceMs) found.push(graceExceededMessage(freshness));
    else if (ageMs >= STALE_REPLICA_MS)
      found.push(
        `the local replica is ${roughly(ageMs)} old: restrictions added at other brokers since then are not enforced here; rules with a shorter \`freshness\` allow nothing, and rules without limits, guards or approvals keep working for ${roughly(graceMs - ageMs)}`,
      );
    if (unsentCount > 0 && writeBlockedReason !== undefined)
      found.push(
        `freezes and other restrictions that apply only on this broker until they can be replicated: ${unsentCount}`,
      );
    if (lossRisk !== undefined && writeBlockedReason === undefined) found.push(lossRisk);
    if (compactionFailure !== undefined) found.push(compactionFailure);
    found.push(...databaseRuleWarnings(this.#options.policy().allowRules, graceMs));
    // Heartbeats travel through the database, so a broker with a stale replica cannot tell whether its peers are down.
    if (ageMs < STALE_REPLICA_MS) {
      found.push(...cluster.peers().flatMap((peer) => peerWarnings(peer, cluster)));
      found.push(...compactionFailuresOf(cluster.peers()));
    }
    found.push(...membershipWarnings(cluster));
    return [...found, ...clockWarnings(cluster.peers())].map((warning) => `cluster: ${warning}`);
  }

  metrics(): ClusterMetrics {
    const { cluster, freshness } = this.#options;
    return {
      viewAgeSeconds: freshness.ageMs() / 1000,
      graceSeconds: freshness.graceMs() / 1000,
      version: cluster.version,
      isInTouch: cluster.writeBlockedReason === undefined,
      mayLoseSpends: cluster.durability === 'asynchronous',
      unsent: cluster.unsentCount,
      removedWriters: recentRemovedWriters(cluster).length,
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

/** Warns about rules that stop working before `cluster.grace` elapses in a database outage. */
function databaseRuleWarnings(rules: PolicySet['allowRules'], graceMs: number): readonly string[] {
  const ids = [...rules].flatMap(([id, { isStateful, freshnessMs = graceMs }]) =>
    isStateful === true || freshnessMs < graceMs ? id : [],
  );
  if (ids.length === 0) return [];
  const rest = ids.length > SHOWN_RULES ? ` and ${ids.length - SHOWN_RULES} more` : '';
  return [
    `these rules need the database for limits, guards, approvals or \`freshness\`, and may refuse requests as soon as it is unreachable: ${ids.slice(0, SHOWN_RULES).join(', ')}${rest}`,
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

function recentRemovedWriters({ removedWriters }: Cluster): readonly (readonly [string, number])[] {
  return [...removedWriters].filter(([, at]) => Date.now() - at < INCIDENT_MS);
}

function membershipWarnings(cluster: Cluster): readonly string[] {
  const found = recentRemovedWriters(cluster).map(
    ([origin, at]) =>
      `the removed broker ${origin} wrote to the database at ${new Date(at).toISOString()}, without effect: stop it and change the database password; this warning ends an hour after its last write`,
  );
  const rejected = cluster.rejectedChange;
  if (rejected === undefined || Date.now() - rejected.at >= INCIDENT_MS) return found;
  return [
    ...found,
    `a change of membership from ${rejected.broker} was rejected, because it ${rejected.why}: unless an administrator requested it, treat that broker as compromised and use ${commandName('cluster remove')}`,
  ];
}

function peerWarnings(peer: Peer, cluster: Cluster): readonly string[] {
  const { origin, silentMs, isLive, hasStopped } = peer;
  if (!Number.isFinite(silentMs)) return [`${origin} is listed, but has never sent a heartbeat`];
  if (hasStopped) return [`${origin} stopped ${roughly(silentMs)} ago`];
  if (!isLive) {
    return [
      `${origin} has been silent for ${roughly(silentMs)}: if it is running, it serves from a stale replica; ${lastmile`status --all`}; if it is lost, remove it ${howToRemove(cluster)}`,
    ];
  }
  const obstacle = reportOf(peer)?.obstacle ?? '';
  return obstacle === '' ? [] : [`${origin} says: ${obstacle}`];
}

/** Blames this clock if several peers agree against it. Otherwise reports each difference, as either may be wrong. */
function clockWarnings(peers: readonly Peer[]): readonly string[] {
  const live = peers.filter(({ isLive }) => isLive);
  const off = live.filter(({ skewMs }) => Math.abs(skewMs) >= CLOCK_SKEW_WARNING_MS);
  const skewWarning = (whose: string, aheadMs: number, than: string): string =>
    `${whose} is ${roughly(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'} ${than}: time windows, certificates and approvals expire at different times there; set the clock`;
  const [first] = off;
  const isAlone =
    off.length > 1 && live.every(({ skewMs }) => Math.abs(skewMs - first!.skewMs) < CLOCK_SKEW_WARNING_MS);
  if (isAlone) return [skewWarning("this broker's clock", -first!.skewMs, 'those of all others')];
  return off.map(({ origin, skewMs }) => skewWarning(`the clock of ${origin}`, skewMs, "this broker's"));
}

function roughly(milliseconds: number): string {
  const seconds = Math.round(milliseconds / 1000);
  return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
}
