/** Pairs each shipped alert about a broker's own state with the alarms that `status` shows for the same condition. */

import { describe, expect, test } from 'vitest';
import { ALARM_KINDS } from '../../broker/common/alarms/kinds/table.ts';
import { alertsOf, RULE_FILES } from '../fakes/monitoring/alert-rules.ts';

/** A broker that is down, failing or slow requests, a filling disk, and restarts over time. */
const ONLY_PROMETHEUS_SEES = [
  'Down',
  'RequestsFailing',
  'HandshakesRefused',
  'Overloaded',
  'Slow',
  'QueueStanding',
  'DiskFilling',
  'Restarting',
  'GatewayRestarting',
  'TokenWorkerRestarting',
];
/** These report a permitted event, which leaves nothing to repair. */
const EVENTS = ['EmergencyAccess', 'RecordsExhausted'];
/** These select alarms by their severity, so their condition is the alarm itself. */
const OF_ANY_ALARM = ['Urgent', 'Critical', 'Lasting', 'Notice', 'Warning', 'CriticalAlarm', 'WarningAlarm'];

const PAIRS = {
  CredentialCopied: ['credential-copied'],
  NotServing: [
    'broker-stopping',
    'broker-certificate-invalid',
    'no-valid-trust-root',
    'gateways-down',
    'no-token-serves',
    'key-unusable',
    'log-unwritable',
    'sink-stops-key-use',
    'cluster-grace-exceeded',
  ],
  FileNotInForce: [
    'policy-file-invalid',
    'policy-file-needs-approval',
    'policy-file-differs-from-cluster',
    'policy-file-held',
    'configuration-rejected',
    'configuration-not-applied',
    'tls-file-rejected',
    'egress-files-rejected',
    'module-file-changed',
  ],
  PartNeedsAttention: [
    'egress-down',
    'notifications-failing',
    'trust-source-failing',
    'jwks-stale',
    'log-key-next-unavailable',
    'rotation-plan-late',
  ],
  NoticesLost: ['notifications-lost'],
  TokenDown: ['token-down', 'token-degraded'],
  TokenBlocked: ['token-login-blocked'],
  TokenSealed: ['token-sealed'],
  TokenMarked: ['token-marked'],
  KeysUnusable: ['key-unusable', 'key-lost'],
  KeysShort: [
    'key-short-of-replicas',
    'token-down',
    'token-drained-long',
    'replica-missing',
    'replica-failing',
  ],
  RotationStopped: [
    'rotation-stopped',
    'rotation-needs-confirmation',
    'key-change-token-down',
    'key-change-blocked',
  ],
  LogUnwritable: ['log-unwritable', 'log-inconsistent'],
  DiskAlmostFull: ['disk-almost-full'],
  LogUnsigned: [
    'log-key-missing',
    'log-key-retired',
    'log-key-unavailable',
    'log-key-lost',
    'checkpoint-unwritable',
  ],
  LogUnwitnessed: ['witness-quorum-missing'],
  WitnessProblem: ['witness-failing', 'witness-lacks-next-key'],
  SinkBehind: ['sink-behind'],
  RetentionStuck: [
    'retention-failed',
    'retention-held',
    'retention-awaits-checkpoint',
    'retention-misdated-entry',
  ],
  ClockWrong: ['clock-stepped'],
  ClockInDoubt: ['clock-uncertain', 'clock-unseen-time'],
  ScheduleStalled: ['schedule-stalled', 'schedule-future-dated', 'rotation-overdue'],
  VersionStillRead: ['destruction-still-read'],
  HistoryMissing: ['history-missing'],
  UnknownKeyVersions: ['key-versions-unknown'],
  BudgetLow: ['budget-low'],
  KeyPoolLow: ['key-pool-low'],
  BackupOld: ['backup-old'],
  KeyUsedAroundBroker: ['broker-bypassed', 'reconciliation-mismatch'],
  ReconciliationIncomplete: ['usage-count-unreadable', 'usage-count-short', 'usage-count-gap'],
  AnomalyDetected: ['anomaly-notice'],
  AnomalyDetectionStalled: ['anomaly-detection-stalled'],
  WrongHolder: ['credential-wrong-holder'],
  ApprovalsStopped: ['approvals-stopped'],
  ApprovalsWaiting: ['approvals-waiting'],
  CertificateExpiring: [
    'tls-certificate-expiring',
    'profile-issuer-expiring',
    'client-certificate-expiring',
    'renewal-stopped',
  ],
  CertificateAboutToEnd: [
    'tls-certificate-about-to-expire',
    'tls-certificate-expired',
    'profile-issuer-about-to-expire',
    'profile-issuer-expired',
    'client-certificate-about-to-expire',
    'client-certificate-expired',
    'renewal-expired',
  ],
  ViewOld: ['cluster-replica-stale'],
  GraceEnding: ['cluster-grace-ending', 'cluster-grace-exceeded'],
  OutOfTouch: [
    'cluster-database-unreachable',
    'cluster-replica-unwritable',
    'cluster-standby-away',
    'cluster-awaits-members',
    'cluster-records-lost',
    'cluster-diverged',
    'cluster-broker-stopping',
  ],
  MemberAbsent: ['cluster-member-absent', 'cluster-member-state-lost'],
  FreezeNotSent: ['cluster-restrictions-pending'],
  PeerSilent: ['cluster-member-silent', 'cluster-member-stopped'],
  ClocksDiffer: ['cluster-clocks-differ'],
  MayLoseSpends: ['cluster-may-lose-spends'],
  RemovedBrokerWrites: ['cluster-removed-member-writes'],
};

function shortName({ alert }): string {
  return alert.replace(/^Lastmile/, '');
}

test('every alert is paired with alarms, or listed as one that needs none', () => {
  const listed = [...Object.keys(PAIRS), ...OF_ANY_ALARM, ...ONLY_PROMETHEUS_SEES, ...EVENTS];
  const shipped = new Set(RULE_FILES.flatMap(alertsOf).map(shortName));
  expect(listed.sort()).toEqual([...shipped].sort());
});

describe.each(RULE_FILES)('%s', (file) => {
  test("each alert reads the alarms, or has its alarms' severity", () => {
    for (const rule of alertsOf(file)) {
      if (OF_ANY_ALARM.includes(shortName(rule))) expect(rule.expr).toMatch(/lastmile(_alarms|:causes)/);
      for (const id of PAIRS[shortName(rule)] ?? []) {
        expect.soft(ALARM_KINDS[id]?.severity, `${rule.alert} and ${id}`).toBe(rule.labels.severity);
      }
    }
  });
});

describe('rules.yaml does not wait', () => {
  const patterns = alertsOf('rules.yaml')
    .filter((rule) => rule.for === undefined)
    .flatMap(({ expr }) => [...expr.matchAll(/lastmile:causes\{severity="(\w+)", id=~"(.*?)"/g)]);
  const waits = (id: string) =>
    !patterns.some(
      ([, severity, ids]) => severity === ALARM_KINDS[id].severity && ids!.split('|').includes(id),
    );

  test('for a compromise, except for key versions that another member may just have created', () => {
    const compromises = Object.keys(ALARM_KINDS).filter((id) => ALARM_KINDS[id].isCompromise);
    expect(compromises.filter(waits)).toEqual(['key-versions-unknown']);
  });

  // These two are effects. rules.test.yaml shows that their cause fires at once.
  test('for an alarm whose alert in alerts.yaml does not, except those about the grace period', () => {
    const immediate = alertsOf('alerts.yaml').filter((rule) => rule.for === undefined);
    expect(immediate.flatMap((rule) => PAIRS[shortName(rule)] ?? []).filter(waits)).toEqual(
      PAIRS.GraceEnding,
    );
  });
});
