/** Raises the alarms about the shared database: why this broker cannot write to it, and what it may lose. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Cluster, DatabaseTrouble } from '../../state/cluster/cluster.ts';
import type { DatabaseCondition } from '../../state/cluster/journal.ts';
import type { Obstacle } from '../../state/cluster/obstacle.ts';
import { goOnStep } from '../../state/cluster/remedies.ts';
import type { Trouble } from '../../state/cluster/trouble.ts';
import { clusterAlarm } from './cluster-alarm.ts';

const BLOCKED = 'replicated state cannot be changed, and limits, guards and approvals cannot be used';
const IMPAIRED = 'changes, and requests under limits, guards or approvals, are delayed or fail';
const OUTAGE = 'docs/runbooks/database-lost.md';
const DIVERGED = 'docs/runbooks/database-restored.md#diverged-broker';
const RESTART = 'docs/runbooks/alerts.md#restart-the-broker';
const STANDBYS = 'docs/reference/cluster-operations.md#database-standbys';
const REWRITE_JOURNAL = lastmileLine`cluster rewrite-journal --reason '…'`;

const RECONNECT: Remedy = [
  { page: 'docs/runbooks/partition.md', note: "restore this broker's connection to the database" },
  { page: OUTAGE, when: 'no broker reaches the database' },
];
const REFUSED = `${OUTAGE}#the-database-refuses-writes`;
export const CONDITION_STEPS: Readonly<Record<DatabaseCondition, Step>> = {
  slow: {
    page: `${OUTAGE}#the-database-is-slow`,
    note: "check the database's load and locks, its synchronous standby, and this broker's network path to it",
  },
  'read-only': {
    page: REFUSED,
    note: 'make the database writable; a managed one turns read-only when its disk is full',
  },
  'disk-full': { page: REFUSED, note: "free or add space on the database's disk" },
  locked: { page: REFUSED, note: "end the database session that locks Lastmile's tables" },
  denied: { page: REFUSED, note: "give the brokers' database role its privileges back" },
  'no-connections': { page: REFUSED, note: 'close other connections to the database, or raise its limit' },
};

interface Diagnosis {
  readonly id: Alarm['id'];
  readonly about?: readonly string[];
  /** Its first step must be safe to repeat, because the alarms about the obstacle's effects have it too. */
  readonly remedy: Remedy;
}

/** Returns the alarms about why this broker's writes fail or are slow. */
export function writeAlarms(
  { obstacle, databaseTrouble }: Pick<Cluster, 'obstacle' | 'databaseTrouble'>,
  awaited: readonly string[],
): Alarm[] {
  if (databaseTrouble === undefined) return obstacle === undefined ? [] : [obstacleAlarm(obstacle, awaited)];
  const troubled = troubleAlarm(databaseTrouble);
  if (obstacle === undefined || obstacle.cause === 'database-unreachable') return [troubled];
  // A slow standby counts as away for a moment whenever a commit times out.
  if (obstacle.cause === 'standby-away') return [troubled];
  return [obstacleAlarm(obstacle, awaited), troubled];
}

function troubleAlarm({ condition, problem, isFailing }: DatabaseTrouble): Alarm {
  return clusterAlarm('cluster-database-unreachable', {
    summary: `${isFailing === true ? BLOCKED : IMPAIRED}: ${problem}`,
    remedy: condition === undefined ? RECONNECT : [CONDITION_STEPS[condition]],
  });
}

function obstacleAlarm(obstacle: Obstacle, awaited: readonly string[]): Alarm {
  const { id, about = [], remedy } = diagnose(obstacle, awaited);
  return clusterAlarm(id, {
    about,
    summary: `${BLOCKED}: ${obstacle.problem}`,
    remedy,
  });
}

function diagnose(obstacle: Obstacle, awaited: readonly string[]): Diagnosis {
  switch (obstacle.cause) {
    case 'database-unreachable':
      return { id: 'cluster-database-unreachable', remedy: RECONNECT };
    case 'replica-unwritable':
      return {
        id: 'cluster-replica-unwritable',
        remedy: [
          { page: 'docs/runbooks/disk-full.md#2-free-space', note: 'make the state directory writable' },
        ],
      };
    case 'standby-away':
      return {
        id: 'cluster-standby-away',
        remedy: [{ page: STANDBYS, note: 'start or replace the standby' }],
      };
    case 'asynchronous-standby':
      return asynchronousStandby(obstacle);
    case 'awaits-members':
      return { id: 'cluster-awaits-members', about: awaited, remedy: awaitedRemedy(awaited) };
    case 'behind-log':
      return { id: 'cluster-records-lost', remedy: lostRecordsRemedy(awaited) };
    case 'peer-behind-log':
      return {
        id: 'cluster-records-lost',
        about: obstacle.origin === undefined ? [] : [obstacle.origin],
        remedy: lostRecordsRemedy(awaited),
      };
    case 'other-cluster':
      return {
        id: 'cluster-database-foreign',
        remedy: [
          { setting: 'cluster.database', note: "name this cluster's database" },
          { command: lastmileLine`config reload` },
        ],
      };
    case 'pruned':
      return {
        id: 'cluster-records-pruned',
        remedy: [{ page: RESTART, note: 'restart the broker to load the snapshot' }],
      };
    case 'diverged':
      return {
        id: 'cluster-diverged',
        remedy: [
          { page: DIVERGED, note: 'find out which members have diverged' },
          {
            command: REWRITE_JOURNAL,
            when: 'a majority of the members reports this, and an absent member does not',
          },
          {
            page: 'docs/runbooks/broker-lost.md',
            when: 'the other members do not report this',
            note: 'replace this broker',
          },
        ],
      };
    case 'invalid-record':
      return {
        id: 'cluster-record-invalid',
        remedy: [
          {
            page: 'docs/runbooks/database-restored.md#forged-or-deleted-rows',
            note: 'find out who changed the database',
          },
          {
            command: REWRITE_JOURNAL,
            when: 'the database is secured, and no member has a newer replica than this broker',
          },
        ],
      };
    case 'unknown-step':
      return {
        id: 'cluster-release-too-old',
        remedy: [{ page: 'docs/guides/upgrade.md#upgrade', note: 'upgrade this broker' }],
      };
    case 'duplicate-broker':
      return {
        id: 'cluster-origin-duplicated',
        remedy: [
          { page: 'docs/runbooks/database-restored.md#two-brokers-with-one-origin', note: 'stop the copy' },
        ],
      };
    case 'starting':
      return { id: 'cluster-start-unconfirmed', remedy: [startStep(obstacle)] };
    case 'excluded':
    case 'stopping':
      return {
        id: 'cluster-broker-stopping',
        remedy: [{ page: RESTART, note: 'start the broker again, which rejoins or says why it cannot' }],
      };
  }
}

function awaitedRemedy(awaited: readonly string[]): Remedy {
  const page = 'docs/runbooks/database-restored.md#waiting-for-a-broker';
  if (awaited.length === 0) return [{ page }];
  const names = awaited.join(' and ');
  return [{ page, note: `start or reconnect ${names}` }, goOnStep(awaited, `${names} cannot be started`)];
}

function lostRecordsRemedy(awaited: readonly string[]): Remedy {
  return [
    { page: DIVERGED, note: 'start every member, because one may have the missing records' },
    goOnStep(awaited, 'no member uploads the missing records'),
  ];
}

function startStep({ untilMs = 0 }: Obstacle): Step {
  if (Date.now() < untilMs) return { untilMs };
  return {
    page: 'docs/runbooks/alerts.md#a-member-is-silent',
    note: 'reconnect or stop the member that has not confirmed the start',
  };
}

function asynchronousStandby(obstacle: Obstacle): Diagnosis {
  return {
    id: 'cluster-standby-asynchronous',
    remedy: [
      { page: STANDBYS, note: obstacle.remedy ?? '' },
      {
        setting: 'cluster.accept',
        note: 'list fail-over-may-lose-spends',
        when: 'a budget or an approval may be spent twice after a failover',
      },
    ],
  };
}

export function lossRiskAlarm(risk: Trouble): Alarm {
  const { problem, remedy: note } = risk;
  return clusterAlarm('cluster-may-lose-spends', {
    summary: problem,
    remedy: [{ page: STANDBYS, note }],
  });
}

export function compactionAlarm(origin: string, failure: Trouble): Alarm {
  const { problem, remedy: note } = failure;
  return clusterAlarm('cluster-compaction-failing', {
    about: [origin],
    summary: problem,
    remedy: [{ page: 'docs/reference/cluster-operations.md#database-size', note }],
  });
}
