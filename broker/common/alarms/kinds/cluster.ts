/** Lists the alarms about the cluster, the state and the clock. */

import type { AlarmKinds } from './kind.ts';

export const CLUSTER_ALARMS = {
  'cluster-database-unreachable': {
    severity: 'critical',
    cause: 'This broker cannot reach the database, or its writes there fail or repeatedly take over 500 ms.',
    ends: 'Writes succeed again. After slow or repeatedly failing calls, they must stay quick for ten seconds.',
  },
  'cluster-replica-unwritable': {
    severity: 'critical',
    cause: "This broker cannot write its replica of the cluster's state.",
    ends: 'The state directory is writable again.',
  },
  'cluster-standby-away': {
    severity: 'critical',
    cause: 'The database waits for a synchronous standby that is not connected.',
    ends: 'A standby connects.',
  },
  'cluster-standby-asynchronous': {
    severity: 'critical',
    cause: 'A failover could lose recorded uses, so the broker records none.',
    ends: 'A standby is synchronous, or `cluster.accept` allows the loss.',
  },
  'cluster-may-lose-spends': {
    severity: 'warning',
    cause: 'The broker records uses that a database failover could lose.',
    ends: 'Only standbys that can be promoted confirm commits.',
  },
  'cluster-awaits-members': {
    severity: 'critical',
    about: 'members',
    cause: 'A member may hold records that the database has lost.',
    ends: 'The member reports its records, or `cluster go-on` gives them up.',
  },
  'cluster-records-lost': {
    severity: 'critical',
    about: 'members',
    cause: 'An audit log refers to records that the database and the replicas lack.',
    ends: 'A member uploads them, or `cluster go-on` gives them up.',
  },
  'cluster-database-foreign': {
    severity: 'critical',
    cause: 'The database belongs to another cluster.',
    ends: '`cluster.database` names the right one.',
  },
  'cluster-records-pruned': {
    severity: 'critical',
    cause: 'The database has pruned records that this broker lacks.',
    ends: 'A restart loads the snapshot.',
  },
  'cluster-diverged': {
    severity: 'critical',
    cause: "The database's history differs from this broker's.",
    ends: 'The journal is rewritten, or the broker is replaced.',
    isCompromise: true,
  },
  'cluster-record-invalid': {
    severity: 'critical',
    cause: 'A record in the database is missing or fails verification.',
    ends: 'The journal is rewritten.',
    isCompromise: true,
  },
  'cluster-release-too-old': {
    severity: 'critical',
    cause: 'A newer release wrote a record that this broker cannot apply.',
    ends: 'This broker is upgraded.',
  },
  'cluster-origin-duplicated': {
    severity: 'critical',
    cause: "Another broker sends heartbeats with this broker's origin and key.",
    ends: 'One of the two stops.',
    isCompromise: true,
  },
  'cluster-start-unconfirmed': {
    severity: 'warning',
    cause: 'A member has not confirmed the start of this broker, which writes nothing until then.',
    ends: 'The member confirms it, stops, or is silent for about a minute.',
  },
  'cluster-broker-stopping': {
    severity: 'critical',
    cause: 'This broker is shutting down, or its cluster has excluded it.',
    ends: 'The broker starts again, or is replaced.',
  },
  'cluster-not-synchronised': {
    severity: 'critical',
    cause: 'This broker has not checked for missed changes or a reverted disk since its start.',
    ends: 'It reaches the database, and no member is awaited.',
  },
  'cluster-replica-stale': {
    severity: 'critical',
    cause: 'The local replica is over two seconds old.',
    ends: 'The broker catches up.',
  },
  'cluster-grace-ending': {
    severity: 'critical',
    cause: 'The local replica is older than half of `cluster.grace`.',
    ends: 'The broker catches up.',
    hasOwnSteps: true,
  },
  'cluster-grace-exceeded': {
    severity: 'critical',
    cause: 'The local replica is too old to authorise any key use.',
    ends: 'The broker catches up.',
  },
  'cluster-restrictions-pending': {
    severity: 'critical',
    cause: 'Freezes or other restrictions apply only on this broker.',
    ends: 'The broker replicates them.',
    hasOwnSteps: true,
  },
  'cluster-compaction-failing': {
    severity: 'warning',
    about: 'members',
    cause: 'The leader cannot store a snapshot or prune the journal.',
    ends: 'A retry succeeds.',
  },
  'cluster-rules-need-database': {
    severity: 'info',
    about: 'rules',
    cause: 'Some rules refuse requests as soon as the database is unreachable.',
    ends: 'No rule has limits, guards, approvals or a short `freshness`.',
  },
  'cluster-member-absent': {
    severity: 'critical',
    about: 'members',
    cause: 'A member has not reported since a database failover.',
    ends: 'It returns, or `cluster go-on` gives up its records.',
  },
  'cluster-member-state-lost': {
    severity: 'critical',
    about: 'members',
    cause: 'An absent member has returned without its earlier state.',
    ends: '`cluster go-on` gives up its records.',
  },
  'cluster-work-held': {
    severity: 'critical',
    about: 'members',
    cause: 'Budgets, guards, earlier approvals and key creation wait for absent members.',
    ends: 'They return, or `cluster go-on` gives up their records.',
    hasOwnSteps: true,
  },
  'cluster-go-on-preview': {
    severity: 'info',
    about: 'members',
    cause: 'The cluster waits for records, and this alarm says what `cluster go-on` would exhaust.',
    ends: 'The wait ends.',
  },
  'cluster-policy-change-lost': {
    severity: 'critical',
    about: 'members',
    cause: 'A database failover lost a policy change, and the policy has changed since.',
    ends: 'Another policy is activated.',
  },
  'cluster-member-stopped': {
    severity: 'warning',
    about: 'members',
    cause: 'A member shut down over 30 seconds ago, or has never started.',
    ends: 'It starts, or is removed.',
  },
  'cluster-member-silent': {
    severity: 'warning',
    about: 'members',
    cause: 'A member sends no heartbeats, and has announced no shutdown.',
    ends: 'It reconnects, or is removed.',
  },
  'cluster-member-blocked': {
    severity: 'warning',
    about: 'members',
    cause: "Another member reports that it cannot write the cluster's state, or only slowly.",
    ends: "That member's own alarm ends.",
  },
  'cluster-member-unsupported': {
    severity: 'critical',
    about: 'members',
    cause:
      "A running member's release is unknown, or is not adjacent to this broker's. The older one may ignore freezes and cut-offs.",
    ends: 'The older member stops, or is upgraded.',
  },
  'cluster-members-differ': {
    severity: 'warning',
    about: 'members',
    cause:
      'A running member has another module, trust bundle or shared setting, or has had another release or Node for a day.',
    ends: 'The change is finished on all brokers, or reverted.',
  },
  'cluster-upgrading': {
    severity: 'info',
    about: 'members',
    cause:
      'A running member has had another release or Node for less than a day, and differs in nothing else.',
    ends: 'The upgrade is finished on all brokers, or rolled back. After a day, `cluster-members-differ` replaces it.',
  },
  'cluster-clocks-differ': {
    severity: 'warning',
    about: 'members',
    cause: "Two members' system clocks differ by ten seconds or more.",
    ends: 'The wrong clock is corrected.',
  },
  'cluster-removed-member-writes': {
    severity: 'critical',
    about: 'removed members',
    cause: 'A removed broker still writes to the database.',
    ends: 'It has written nothing for an hour.',
    isCompromise: true,
  },
  'cluster-membership-change-rejected': {
    severity: 'critical',
    about: 'members',
    cause: 'A member sent a malformed or unauthorised change of membership.',
    ends: 'That member is removed, or an hour passes.',
    isCompromise: true,
  },
  'cluster-policy-rejected': {
    severity: 'critical',
    cause: "This broker cannot load or verify the cluster's active policy.",
    ends: 'The broker is fixed, or another policy is activated.',
  },
  'cluster-policy-staged': {
    severity: 'info',
    about: 'policy hashes',
    cause: 'A staged rollout is in progress.',
    ends: 'It completes or rolls back.',
  },
  'cluster-policy-stage-overdue': {
    severity: 'warning',
    about: 'policy hashes',
    cause: 'A staged rollout has outlasted all its holds and timeouts.',
    ends: 'It advances, rolls back or is aborted.',
  },
  'clock-outvoted': {
    severity: 'critical',
    cause: "This broker's clock differs from a majority of the cluster by over a minute.",
    ends: 'A majority or an operator confirms the corrected time.',
  },
  'clock-stepped': {
    severity: 'critical',
    cause: "The system clock differs from the broker's by over a minute.",
    ends: 'The step is undone, adopted or accepted.',
  },
  'clock-unsynchronised': {
    severity: 'critical',
    cause: 'systemd-timesyncd reports an unsynchronised clock.',
    ends: 'It synchronises.',
  },
  'clock-uncertain': {
    severity: 'warning',
    cause: 'The system clock has jumped, or was behind the audit log at startup.',
    ends: 'An operator runs `clock accept`, or the jump stays undone for ten minutes.',
  },
  'clock-unseen-time': {
    severity: 'warning',
    cause: 'The clock stepped forward, or the broker was down for over a day.',
    ends: 'An operator runs `clock accept`.',
  },
  'state-ahead-of-log': {
    severity: 'critical',
    cause: 'At a start, the state had seen entries that the audit log lacks.',
    ends: 'An operator repeats the lost restrictions and restarts the broker.',
  },
  'state-behind-log': {
    severity: 'critical',
    cause: 'At a start, the state lacked changes that the audit log records.',
    ends: 'An operator reviews them and restarts the broker.',
  },
  'state-replay-incomplete': {
    severity: 'critical',
    cause: 'The recovery at a start needed pruned entries that the archive lacks.',
    ends: 'An operator repeats the lost restrictions and restarts the broker.',
  },
  'restore-unconfirmed': {
    severity: 'critical',
    cause: 'A restored state may lack freezes and revocations, so every workload is refused.',
    ends: 'An operator repeats them, and runs `unfreeze rule all-after-restore`.',
  },
  'restore-encryption-disabled': {
    severity: 'critical',
    about: 'keys',
    cause: 'Restored AES keys only decrypt, because their counts of encryptions are unknown.',
    ends: 'Each key has a new active version.',
  },
  'restore-rotation-paused': {
    severity: 'warning',
    about: 'keys',
    cause: 'The rotation of a restored key that cannot encrypt is paused.',
    ends: 'An operator resumes it.',
  },
  'history-missing': {
    severity: 'critical',
    cause: 'The broker started without data, although an earlier broker used its keys or its origin.',
    ends: 'The data is mounted or restored, or an operator discards the history.',
    isCompromise: true,
  },
  'data-id-unset': {
    severity: 'warning',
    cause: 'A production broker would start without its data volume.',
    ends: '`data_id` is set.',
  },
} as const satisfies AlarmKinds;
