/** Raises the alarms about the other members of the cluster: their heartbeats, their clocks and their misconduct. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../common/alarms/causes.ts';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import { removalStep } from '../../state/cluster/remedies.ts';
import { clusterAlarm } from './cluster-alarm.ts';

/** The clock skew that raises an alarm. It is well above a heartbeat's latency on a busy machine. */
const MAX_CLOCK_SKEW_MS = 10_000;
/** How long a removed broker's write or a rejected change of membership is reported. */
const INCIDENT_MS = 3_600_000;

export function removedWriterAlarms({ removedWriters }: Cluster): Alarm[] {
  const recent = [...removedWriters].filter(([, at]) => Date.now() - at < INCIDENT_MS);
  return recent.map(([origin, at]) => {
    const summary = `the removed broker ${origin} wrote to the database at ${new Date(at).toISOString()}, without effect`;
    const note = 'stop it and change the database password';
    return clusterAlarm('cluster-removed-member-writes', {
      about: [origin],
      summary,
      remedy: [
        { page: 'docs/runbooks/broker-lost.md#4-revoke-the-old-hosts-access', note },
        { untilMs: at + INCIDENT_MS },
      ],
    });
  });
}

export function rejectedChangeAlarms({ rejectedChange }: Cluster): Alarm[] {
  if (rejectedChange === undefined) return [];
  const { broker, why, at } = rejectedChange;
  if (Date.now() - at >= INCIDENT_MS) return [];
  const summary = `a change of membership from ${broker} was rejected, because it ${why}`;
  const when = 'no administrator requested the change';
  return [
    clusterAlarm('cluster-membership-change-rejected', {
      about: [broker],
      summary,
      remedy: [
        removalStep(broker, when),
        {
          page: 'docs/runbooks/broker-lost.md#4-revoke-the-old-hosts-access',
          when,
          note: 'treat that broker as compromised',
        },
        { untilMs: at + INCIDENT_MS },
      ],
    }),
  ];
}

/** Judges one of the two alarms above after a restart, when only its record is left. */
export function isIncidentOpen({ id, about, remedy }: Alarm, cluster: Cluster): boolean {
  const isRecent = remedy.some((step) => 'untilMs' in step && Date.now() < step.untilMs);
  if (!isRecent) return false;
  if (id !== 'cluster-membership-change-rejected') return true;
  return [cluster, ...cluster.peers()].some(({ origin }) => about.includes(origin));
}

/** @param peer a member that is not live */
export function downMemberAlarm({ origin, silentMs, hasStopped }: Peer): Alarm {
  const about = [origin];
  const page = 'docs/runbooks/alerts.md#a-member-is-silent';
  const removal = removalStep(origin, `${origin} is permanently gone`);
  const remedy: Remedy = [{ page, note: `start ${origin}` }, removal];
  if (!Number.isFinite(silentMs)) {
    const summary = `${origin} is listed, but has never sent a heartbeat`;
    return clusterAlarm('cluster-member-stopped', { about, member: origin, summary, remedy });
  }
  if (hasStopped) {
    const summary = `${origin} stopped ${roughly(silentMs)} ago`;
    return clusterAlarm('cluster-member-stopped', { about, member: origin, summary, remedy });
  }
  const summary = `${origin} has been silent for ${roughly(silentMs)}: if it is running, it serves from a stale replica`;
  return clusterAlarm('cluster-member-silent', {
    about,
    member: origin,
    summary,
    remedy: [
      { command: lastmileLine`status --all`, note: 'see its last report' },
      { page, note: `start or reconnect ${origin}` },
      removal,
    ],
  });
}

/** For a member that the database may have silenced. It is probably running, so its removal is not offered. */
export function silencedMemberAlarm({ origin, silentMs }: Peer, why: string, remedy: Remedy): Alarm {
  const summary = `${origin} has been silent for ${roughly(silentMs)}: ${why}`;
  return clusterAlarm('cluster-member-silent', { about: [origin], member: origin, summary, remedy });
}

export function blockedMemberAlarm(origin: string, obstacle: string): Alarm {
  return clusterAlarm('cluster-member-blocked', {
    about: [origin],
    member: origin,
    summary: `${origin} says: ${obstacle}`,
    remedy: [
      {
        page: 'docs/runbooks/partition.md#1-find-the-cause',
        note: `follow the remedy in the status of ${origin}`,
      },
    ],
  });
}

/** Blames this clock if several peers agree against it. Otherwise reports each difference, as either may be wrong. */
export function clockSkewAlarms(cluster: Cluster): Alarm[] {
  const live = cluster.peers().filter(({ isLive }) => isLive);
  const off = live.filter(({ skewMs }) => Math.abs(skewMs) >= MAX_CLOCK_SKEW_MS);
  const [first] = off;
  if (first === undefined) return [];
  const isAlone =
    off.length > 1 && live.every(({ skewMs }) => Math.abs(skewMs - first.skewMs) < MAX_CLOCK_SKEW_MS);
  if (isAlone) {
    const own = skewAlarm(
      cluster.origin,
      `this broker's clock is ${skew(-first.skewMs)} those of all others`,
    );
    return [{ ...own, follows: [SUSPECTS.clockWrong] }];
  }
  // A peer is the wrong one only if another agrees with this clock.
  const isConfirmed = off.length < live.length;
  return off.map(({ origin, skewMs }) => ({
    ...skewAlarm(origin, `the clock of ${origin} is ${skew(skewMs)} this broker's`),
    ...(isConfirmed ? { member: origin } : { follows: [SUSPECTS.clockWrong] }),
  }));
}

function skew(aheadMs: number): string {
  return `${roughly(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
}

function skewAlarm(origin: string, difference: string): Alarm {
  const summary = `${difference}: time windows, certificates and approvals expire at different times there`;
  return clusterAlarm('cluster-clocks-differ', {
    about: [origin],
    summary,
    remedy: [
      { page: 'docs/runbooks/wrong-clock.md#1-compare-the-clocks', note: 'set the clock that is wrong' },
    ],
  });
}

export function roughly(milliseconds: number): string {
  const seconds = Math.round(milliseconds / 1000);
  return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
}
