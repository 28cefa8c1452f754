/** One sample of every metric. */

import { alarm } from '../../../broker/common/alarms/alarm.ts';
import type { MetricSources } from '../../../broker/common/telemetry/metric-table.ts';
import { RequestCounter } from '../../../broker/common/telemetry/request-counter.ts';

const SOFTWARE = alarm('token-not-hardware', {
  summary: 'software token',
  remedy: [{ page: 'docs/guides/replace-an-hsm.md' }],
});
const requests = new RequestCounter();
requests.count('KeyUse.Sign', 'OK');
requests.count('KeyUse.Sign', 'OK');
requests.count('KeyUse.Sign', 'POLICY_DENIED');
export const sources: MetricSources = {
  alarms: async () => [SOFTWARE, SOFTWARE, { ...SOFTWARE, accepted: 'a trial' }],
  isSuccessor: false,
  isHistoryMissing: () => false,
  requests: () => requests.all(),
  refusedHandshakes: () => new Map([['no-certificate', 3]]),
  tokens: () => [
    {
      name: 'a',
      state: 'ready',
      states: ['down', 'ready'],
      inFlight: 2,
      sessions: 8,
      serviceSeconds: 0.0005,
      errors: new Map([['CKR_DEVICE_ERROR', 4]]),
      marks: [['encrypt A256GCM', 2]],
      restarts: 1,
    },
  ],
  log: () => ({ entries: 40, signed: 38, isWritable: true, pruned: 0, isRetentionStuck: false }),
  witnessing: () => ({ witnessedSize: 3, witnesses: [{ name: 'w', problem: 'away' }] }),
  isServing: () => true,
  sinks: () => [{ name: 's', state: 'behind', waiting: 9, lagSeconds: 61, queueBytes: 512 }],
  heads: () => ({ subjects: 3, newest: { leaf: 30 } }),
  anomalies: () => ({ open: [['canary', 2]], isStalled: false }),
  reconciliation: () => ({ findings: 1, problems: 0 }),
  keys: () => ({ unusable: 1, short: 4 }),
  otlp: () => [{ signal: 'traces', exported: 12, dropped: { 'queue-full': 6, rejected: 0 } }],
  droppedLogLines: () => 7,
  emergencyUses: () => 2,
  clock: { offsetMs: () => 0, unseenMs: () => 0 },
  publicationAnswers: () => new Map([['304', 5]]),
  exhaustedRecords: () => 0,
  lowKeyPools: () => 1,
  lowBudgets: async () => 2,
  wrongHolders: () => ({ EVIDENCE_REPLAYED: 0 }),
  queued: () => 7,
  gateways: () => [{ name: 'gateway-1', restarts: 2 }],
  approvals: () => ({ pending: 3, approved: 1, oldestPendingSeconds: 90, isStopped: false }),
  courier: () => ({ queued: 6, lost: 1 }),
  certificates: () => [{ source: 'broker.certificate', notBefore: 1_000_000, notAfter: 4_600_000 }],
  disks: async () => [{ directory: 'log', freeBytes: 10, sizeBytes: 100 }],
  issuers: () => [{ source: 'certificateProfiles[web].issuer', remaining: 0.5 }],
  lastBackupAt: async () => 7000,
  filesNotInForce: async () => ({ policy: true, configuration: false }),
  problems: () => ({ clock: 1 }),
  freezes: () => ({ workload: 2 }),
  cluster: () => ({
    viewAgeSeconds: Number.POSITIVE_INFINITY,
    graceSeconds: 3600,
    version: 7,
    origin: 'example.org/a',
    isInTouch: false,
    mayLoseSpends: false,
    absent: 0,
    unsent: 1,
    removedWriters: 0,
    peers: [{ origin: 'b', isLive: true, aheadSeconds: -90 }],
  }),
  destructionsStillRead: () => 0,
  stalledSchedule: () => 0,
  unknownKeyVersions: () => 2,
  rotations: () => ({ running: 4, paused: 0, stopped: 1 }),
};
