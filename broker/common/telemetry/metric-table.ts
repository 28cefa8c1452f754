/**
 * Defines every metric that is read at collection time. Label values come from a fixed set or the configuration, never
 * from a request. No label names a workload or a key: only auditors may see those, in the audit log.
 */

import type { Attributes } from '@opentelemetry/api';
import type { Alarm } from '../alarms/alarm.ts';
import { incidentsOf, worstOf } from '../alarms/causes.ts';
import { ALARM_KINDS } from '../alarms/kinds/table.ts';
import { VERSION } from './version.ts';

interface Sample {
  readonly value: number;
  readonly attributes?: Attributes;
}

/** The functions that supply the metrics at collection time. Counters run from the broker's start. */
export interface MetricSources {
  readonly alarms: () => Promise<readonly Alarm[]>;
  readonly cluster?: (() => ClusterMetrics) | undefined;
  /** True if this process took over from a running broker, in a live upgrade or rollback. */
  readonly isSuccessor: boolean;
  readonly isHistoryMissing: () => boolean;
  readonly requests: () => Iterable<{
    readonly method: string;
    readonly outcome: string;
    readonly count: number;
  }>;
  readonly refusedHandshakes: () => Iterable<readonly [reason: string, count: number]>;
  readonly tokens: () => Iterable<TokenMetrics>;
  readonly log: () => {
    readonly entries: number;
    readonly signed: number;
    readonly isWritable: boolean;
    readonly pruned: number;
    readonly isRetentionStuck: boolean;
  };
  readonly witnessing: () => {
    readonly witnessedSize: number;
    readonly witnesses: readonly { readonly name: string; readonly problem: string }[];
  };
  readonly isServing: () => boolean;
  readonly sinks: () => readonly SinkMetrics[];
  readonly heads: () => { readonly subjects: number; readonly newest: { readonly leaf: number } | undefined };
  readonly reconciliation: () => { readonly findings: number; readonly problems: number };
  readonly anomalies: () => {
    readonly open: readonly (readonly [signal: string, count: number])[];
    readonly isStalled: boolean;
  };
  /** Counts the key versions that no token can use, and those with fewer usable replicas than at creation. */
  readonly keys: () => { readonly unusable: number; readonly short: number };
  /** Responses of the publication gateway, by HTTP status. */
  readonly publicationAnswers: () => Iterable<readonly [status: string, count: number]>;
  /** Spans and data points that the collector accepted, and those that were dropped, by reason. */
  readonly otlp: () => readonly {
    readonly signal: string;
    readonly exported: number;
    readonly dropped: Readonly<Record<string, number>>;
  }[];
  readonly droppedLogLines: () => number;
  readonly emergencyUses: () => number;
  readonly exhaustedRecords: () => number;
  readonly lowKeyPools: () => number;
  readonly lowBudgets: () => Promise<number>;
  readonly clock: { offsetMs(): number; unseenMs(): number };
  /** By reason. Every reason is present from the start, so that an alert detects the first increase. */
  readonly wrongHolders: () => Readonly<Record<string, number>>;
  /** Operations waiting for a session, across all tokens. */
  readonly queued: () => number;
  readonly gateways: () => Iterable<{ readonly name: string; readonly restarts: number }>;
  readonly approvals: () => {
    readonly pending: number;
    readonly approved: number;
    readonly oldestPendingSeconds: number;
    readonly isStopped: boolean;
  };
  readonly courier: () => { readonly queued: number; readonly lost: number };
  /** The first certificate to expire for each source, such as `broker.certificate`. Times are Unix milliseconds. */
  readonly certificates: () => Iterable<{
    readonly source: string;
    readonly notBefore: number;
    readonly notAfter: number;
  }>;
  readonly issuers: () => Iterable<{ readonly source: string; readonly remaining: number }>;
  /** Unix milliseconds, 0 if there is none, or undefined if the disk does not respond. */
  readonly lastBackupAt: () => Promise<number | undefined>;
  /** Omits disks that cannot be queried now. */
  readonly disks: () => Promise<readonly DiskMetrics[]>;
  /** By kind of file: true if the file on disk differs from the version that the broker uses. */
  readonly filesNotInForce: () => Promise<Readonly<Record<string, boolean>>>;
  /** The number of alarms, by component. */
  readonly problems: () => Readonly<Record<string, number>>;
  readonly freezes: () => Readonly<Record<string, number>>;
  readonly stalledSchedule: () => number;
  readonly destructionsStillRead: () => number;
  readonly unknownKeyVersions: () => number;
  readonly rotations: () => Readonly<Record<'running' | 'paused' | 'stopped', number>>;
}

interface DiskMetrics {
  readonly directory: string;
  readonly freeBytes: number;
  readonly sizeBytes: number;
}

interface TokenMetrics {
  readonly name: string;
  readonly state: string;
  readonly states: readonly string[];
  readonly inFlight: number;
  readonly sessions: number;
  /** The time that the module takes per operation. */
  readonly serviceSeconds: number;
  /** By CKR name, or by reason. */
  readonly errors: Iterable<readonly [error: string, count: number]>;
  readonly marks: readonly (readonly [operation: string, versions: number])[];
  readonly restarts: number;
}

export interface ClusterMetrics {
  readonly origin: string;
  /** The age of the local replica. May be infinite. */
  readonly viewAgeSeconds: number;
  readonly graceSeconds: number;
  readonly version: number;
  readonly isInTouch: boolean;
  readonly mayLoseSpends: boolean;
  readonly absent: number;
  readonly unsent: number;
  readonly removedWriters: number;
  readonly peers: readonly {
    readonly origin: string;
    readonly isLive: boolean;
    readonly aheadSeconds: number;
  }[];
}

interface SinkMetrics {
  readonly name: string;
  readonly state: string;
  readonly waiting: number;
  readonly lagSeconds: number;
  readonly queueBytes: number;
}

interface Metric {
  /** The OpenTelemetry name. Prometheus replaces dots with underscores, and appends `_total` to counters. */
  readonly name: string;
  readonly kind: 'counter' | 'gauge';
  readonly description: string;
  readonly read: () => Iterable<Sample> | Promise<Iterable<Sample>>;
}

export function metricTable(sources: MetricSources): readonly Metric[] {
  const table: Metric[] = [];
  const counter = (name: string, description: string, read: Metric['read']): void =>
    void table.push({ name, kind: 'counter', description, read });
  const gauge = (name: string, description: string, read: Metric['read']): void =>
    void table.push({ name, kind: 'gauge', description, read });
  const ofTokens = (value: (token: TokenMetrics) => number) => () =>
    [...sources.tokens()].map((token) => ({ value: value(token), attributes: { token: token.name } }));

  counter('lastmile.requests', 'Completed requests, by method and outcome', () =>
    [...sources.requests()].map(({ method, outcome, count }) => ({
      value: count,
      attributes: { method, outcome },
    })),
  );
  counter('lastmile.approvals.emergency.uses', 'Uses of emergency access', () => [
    { value: sources.emergencyUses() },
  ]);
  gauge(
    'lastmile.clock.offset.seconds',
    "The system's time minus the broker's. Beyond 60 either way, dated signatures are refused",
    () => [{ value: sources.clock.offsetMs() / 1000 }],
  );
  gauge(
    'lastmile.clock.unseen.seconds',
    'Time that the broker has not seen pass, which postpones destruction and pruning',
    () => [{ value: sources.clock.unseenMs() / 1000 }],
  );
  counter('lastmile.otlp.exported', 'Spans and data points that the OTLP collector accepted, by signal', () =>
    sources.otlp().map(({ signal, exported }) => ({ value: exported, attributes: { signal } })),
  );
  counter(
    'lastmile.otlp.dropped',
    'Spans and data points dropped instead of exported, by signal and reason',
    () =>
      sources
        .otlp()
        .flatMap(({ signal, dropped }) =>
          Object.entries(dropped).map(([reason, value]) => ({ value, attributes: { signal, reason } })),
        ),
  );
  counter('lastmile.handshakes.refused', 'Connections refused before authentication, by reason', () =>
    [...sources.refusedHandshakes()].map(([reason, value]) => ({ value, attributes: { reason } })),
  );
  counter('lastmile.publication.responses', 'Responses of the publication gateway, by HTTP status', () =>
    [...sources.publicationAnswers()].map(([status, value]) => ({ value, attributes: { status } })),
  );
  counter(
    'lastmile.token.restarts',
    'Restarts of the worker process of a token',
    ofTokens((t) => t.restarts),
  );
  counter('lastmile.token.errors', 'Token errors, by CKR name or reason', () =>
    [...sources.tokens()].flatMap(({ name, errors }) =>
      [...errors].map(([error, value]) => ({ value, attributes: { token: name, error } })),
    ),
  );
  gauge('lastmile.reconciliation.findings', 'Unacknowledged reconciliation findings', () => [
    { value: sources.reconciliation().findings },
  ]);
  gauge(
    'lastmile.reconciliation.problems',
    'Usage counts that reconciliation cannot fully compare, because they are unreadable or incomplete',
    () => [{ value: sources.reconciliation().problems }],
  );
  gauge('lastmile.anomaly.findings', 'Unacknowledged anomaly findings, by signal', () =>
    sources.anomalies().open.map(([signal, value]) => ({ value, attributes: { signal } })),
  );
  gauge(
    'lastmile.anomaly.stalled',
    '1 while anomaly detection cannot read the audit log or record findings',
    () => [{ value: Number(sources.anomalies().isStalled) }],
  );
  gauge('lastmile.token.state', '1 for the current state of a token, 0 for the other states', () =>
    [...sources.tokens()].flatMap(({ name, state: now, states }) =>
      states.map((state) => ({ value: Number(state === now), attributes: { token: name, state } })),
    ),
  );
  gauge(
    'lastmile.token.operations',
    'Operations in progress on a token',
    ofTokens((t) => t.inFlight),
  );
  gauge(
    'lastmile.token.sessions',
    'Sessions open for operations on a token',
    ofTokens((t) => t.sessions),
  );
  gauge(
    'lastmile.token.service.seconds',
    'Recent time per operation on one session of a token',
    ofTokens((t) => t.serviceSeconds),
  );
  gauge(
    'lastmile.token.marks',
    "Key versions with which a token fails an operation on the broker's own input",
    () =>
      [...sources.tokens()].flatMap(({ name, marks }) =>
        marks.map(([operation, value]) => ({ value, attributes: { token: name, operation } })),
      ),
  );
  gauge('lastmile.log.entries', 'Durable entries in the audit log', () => [{ value: sources.log().entries }]);
  gauge('lastmile.log.subjects', 'Distinct subjects in the audit log', () => [
    { value: sources.heads().subjects },
  ]);
  gauge(
    'lastmile.log.committed',
    'Audit entries covered by the latest per-subject chain heads (log.heads) written since startup',
    () => [{ value: sources.heads().newest?.leaf ?? 0 }],
  );
  gauge('lastmile.log.signed', 'Audit entries covered by the latest signed checkpoint', () => [
    { value: sources.log().signed },
  ]);
  gauge('lastmile.log.witnessed', 'Audit entries cosigned by a quorum of witnesses', () => [
    { value: sources.witnessing().witnessedSize },
  ]);
  gauge('lastmile.witness.problem', '1 if the broker reports a problem with a witness', () =>
    sources.witnessing().witnesses.map(({ name, problem }) => ({
      value: Number(problem !== ''),
      attributes: { witness: name },
    })),
  );
  gauge('lastmile.log.pruned', 'Audit entries moved to the archive by retention', () => [
    { value: sources.log().pruned },
  ]);
  gauge(
    'lastmile.log.retention.stuck',
    '1 if audit entries that are due for archiving cannot be archived',
    () => [{ value: Number(sources.log().isRetentionStuck) }],
  );
  gauge('lastmile.log.writable', '1 if the audit log is writable', () => [
    { value: Number(sources.log().isWritable) },
  ]);
  gauge('lastmile.keys.unusable', 'Key versions that need a token, and that none can currently use', () => [
    { value: sources.keys().unusable },
  ]);
  gauge('lastmile.keys.short', 'Key versions that need a token, and lack some of their replicas', () => [
    { value: sources.keys().short },
  ]);
  const sinkGauge = (name: string, description: string, value: (sink: SinkMetrics) => number): void =>
    gauge(name, description, () =>
      sources.sinks().map((sink) => ({ value: value(sink), attributes: { sink: sink.name } })),
    );
  sinkGauge('lastmile.sink.ok', '1 if a sink is neither failing nor lagging', (s) =>
    Number(s.state === 'ok'),
  );
  sinkGauge('lastmile.sink.waiting', 'Audit entries not yet delivered to a sink', (s) => s.waiting);
  sinkGauge(
    'lastmile.sink.lag.seconds',
    'Age of the oldest audit entry not yet delivered to a sink',
    (s) => s.lagSeconds,
  );
  sinkGauge('lastmile.sink.queue.bytes', 'Size of the on-disk queue of a sink', (s) => s.queueBytes);
  gauge('lastmile.serving', '1 if the broker is serving key uses, as reported by grpc.health.v1', () => [
    { value: Number(sources.isServing()) },
  ]);
  counter(
    'lastmile.wrong.holders',
    'Credentials and bearer tokens refused because a party other than their holder presented them',
    () => labelled('reason', sources.wrongHolders()),
  );
  counter('lastmile.records.exhausted', 'Records whose last attempt under `maxDecryptions` failed', () => [
    { value: sources.exhaustedRecords() },
  ]);
  gauge(
    'lastmile.budgets.low',
    'Counters of lifetime and calendar budgets that are nearly or fully exhausted',
    async () => [{ value: await sources.lowBudgets() }],
  );
  gauge('lastmile.key_pools.low', 'Key pools that are nearly or fully empty', () => [
    { value: sources.lowKeyPools() },
  ]);
  gauge('lastmile.queue.waiting', 'Operations waiting for a free token session', () => [
    { value: sources.queued() },
  ]);
  counter('lastmile.gateway.restarts', 'Restarts of a gateway process', () =>
    [...sources.gateways()].map(({ name, restarts }) => ({ value: restarts, attributes: { gateway: name } })),
  );
  gauge(
    'lastmile.approvals.open',
    'Open approval requests, by state: pending (awaiting votes) or approved (ready to use)',
    () => {
      const { pending, approved } = sources.approvals();
      return labelled('state', { pending, approved });
    },
  );
  gauge(
    'lastmile.approvals.pending.age.seconds',
    'Age of the oldest approval request that is awaiting votes',
    () => [{ value: sources.approvals().oldestPendingSeconds }],
  );
  gauge(
    'lastmile.approvals.stopped',
    '1 if approvals are disabled because the state and the audit log disagree',
    () => [{ value: Number(sources.approvals().isStopped) }],
  );
  counter(
    'lastmile.operational.log.dropped.lines',
    'Lines of the operational log that were dropped because standard error was stalled, full or closed',
    () => [{ value: sources.droppedLogLines() }],
  );
  gauge('lastmile.courier.queued', 'Notifications waiting for delivery to a webhook or hook', () => [
    { value: sources.courier().queued },
  ]);
  counter('lastmile.courier.lost', 'Notifications dropped without delivery', () => [
    { value: sources.courier().lost },
  ]);
  gauge(
    'lastmile.certificate.expiry.timestamp.seconds',
    'Expiry, in Unix time, of the first certificate to expire from a source',
    () =>
      [...sources.certificates()].map(({ source, notAfter }) => ({
        value: notAfter / 1000,
        attributes: { source },
      })),
  );
  gauge(
    'lastmile.certificate.lifetime.seconds',
    'Total validity period of the first certificate to expire from a source',
    () =>
      [...sources.certificates()].map(({ source, notBefore, notAfter }) => ({
        value: (notAfter - notBefore) / 1000,
        attributes: { source },
      })),
  );
  gauge(
    'lastmile.issuer.remaining.ratio',
    'Remaining fraction of the period in which an issuer can issue certificates of the default lifetime',
    () =>
      [...sources.issuers()].map(({ source, remaining }) => ({ value: remaining, attributes: { source } })),
  );
  gauge(
    'lastmile.backup.timestamp.seconds',
    'Start, in Unix time, of the last successful backup of this broker; 0 if there is none',
    async () => {
      const at = await sources.lastBackupAt();
      return at === undefined ? [] : [{ value: at / 1000 }];
    },
  );
  const ofDisks = (value: (disk: DiskMetrics) => number) => async () =>
    (await sources.disks()).map((disk) => ({
      value: value(disk),
      attributes: { directory: disk.directory },
    }));
  gauge(
    'lastmile.disk.free.bytes',
    'Free space on the file system that holds a directory',
    ofDisks((disk) => disk.freeBytes),
  );
  gauge(
    'lastmile.disk.size.bytes',
    'Size of the file system that holds a directory',
    ofDisks((disk) => disk.sizeBytes),
  );
  gauge(
    'lastmile.file.not.in.force',
    '1 if a changed file was rejected or has not been applied yet',
    async () => labelled('file', await sources.filesNotInForce()),
  );
  gauge(
    'lastmile.history.missing',
    '1 if the broker started without data but found signs of an earlier broker, until an operator decides',
    () => [{ value: Number(sources.isHistoryMissing()) }],
  );
  gauge(
    'lastmile.alarms',
    'Alarms in the status report, by ID and severity, without accepted risks',
    async () => countAlarms(await sources.alarms()),
  );
  gauge(
    'lastmile.alarm.causes',
    "Alarms that are no effect of another, by ID and their effects' worst severity; `member` marks one that happens at another member",
    async () => countCauses(await sources.alarms()),
  );
  gauge(
    'lastmile.problems',
    'Alarms of the clock, egress, identity, the log key, publication and rotation plans',
    () => labelled('part', sources.problems()),
  );
  gauge('lastmile.freezes', 'Active freezes, by kind', () => labelled('kind', sources.freezes()));
  gauge(
    'lastmile.rotations',
    'Key rotations in progress, by state: running, paused, or stopped (the next step is blocked)',
    () => labelled('state', sources.rotations()),
  );
  gauge(
    'lastmile.schedule.stalled',
    'Scheduled rotations and destructions that are overdue, held or dated in the future',
    () => [{ value: sources.stalledSchedule() }],
  );
  gauge(
    'lastmile.destructions.still.read',
    'Scheduled destructions that wait because a permitted caller was refused a decryption or a MAC check',
    () => [{ value: sources.destructionsStillRead() }],
  );
  gauge(
    'lastmile.unknown.key.versions',
    'Key versions that a token has and the catalog lacks, until they are adopted or dismissed',
    () => [{ value: sources.unknownKeyVersions() }],
  );
  const clusterGauge = (
    name: string,
    description: string,
    value: (of: ClusterMetrics) => number | boolean,
  ): void =>
    gauge(name, description, () => (sources.cluster ? [{ value: Number(value(sources.cluster())) }] : []));
  const ofPeers = (value: (peer: ClusterMetrics['peers'][number]) => number) => () =>
    (sources.cluster?.().peers ?? []).map((peer) => ({
      value: value(peer),
      attributes: { peer: peer.origin },
    }));
  gauge('lastmile.cluster.member', "1, with this broker's origin as `member`", () =>
    sources.cluster ? [{ value: 1, attributes: { member: sources.cluster().origin } }] : [],
  );
  clusterGauge(
    'lastmile.cluster.view.age.seconds',
    'Time since the local replica of the cluster state was last known to be current',
    (c) => c.viewAgeSeconds,
  );
  clusterGauge(
    'lastmile.cluster.grace.seconds',
    'Replica age beyond which the broker refuses key uses (cluster.grace)',
    (c) => c.graceSeconds,
  );
  clusterGauge(
    'lastmile.cluster.view.version',
    'Version of the last journal record applied to the local replica',
    (c) => c.version,
  );
  clusterGauge(
    'lastmile.cluster.in.touch',
    '1 if the broker can write to the cluster state',
    (c) => c.isInTouch,
  );
  clusterGauge(
    'lastmile.cluster.absent',
    'Members absent since a database failover; budgets, guards, earlier approvals and key creation wait for them',
    (c) => c.absent,
  );
  clusterGauge(
    'lastmile.cluster.may.lose.spends',
    '1 if the database standby is asynchronous, so that a failover could lose recorded uses',
    (c) => c.mayLoseSpends,
  );
  clusterGauge(
    'lastmile.cluster.unsent',
    'Restrictive changes, such as freezes, that are pending replication to the other brokers',
    (c) => c.unsent,
  );
  clusterGauge(
    'lastmile.cluster.removed.writers',
    'Removed brokers that have written to the database in the last hour',
    (c) => c.removedWriters,
  );
  gauge(
    'lastmile.cluster.peer.live',
    '1 if a peer broker is running and has sent a heartbeat in the last five seconds',
    ofPeers((peer) => Number(peer.isLive)),
  );
  gauge(
    'lastmile.cluster.peer.clock.ahead.seconds',
    'Offset of the clock of a peer broker from the local clock; positive if the peer is ahead',
    ofPeers((peer) => peer.aheadSeconds),
  );
  gauge('lastmile.build.info', 'Always 1, with the Lastmile and Node.js versions as labels', () => [
    { value: 1, attributes: { version: VERSION, node: process.versions.node } },
  ]);
  const start = [{ value: Math.floor(performance.timeOrigin / 1000) }];
  gauge('lastmile.process.start.time.seconds', 'Start of the broker process, in Unix time', () => start);
  gauge(
    'lastmile.cold.start.time.seconds',
    'Start of the broker process, in Unix time; absent if it took over in a live upgrade or rollback',
    () => (sources.isSuccessor ? [] : start),
  );
  counter('lastmile.process.cpu.seconds', 'CPU time of the broker process, excluding child processes', () => {
    const { user, system } = process.cpuUsage();
    return [{ value: (user + system) / 1e6 }];
  });
  gauge('lastmile.process.resident.memory.bytes', 'Resident memory of the broker process', () => [
    { value: process.memoryUsage.rss() },
  ]);
  return table;
}

/** Every ID has a series from the start, so that a missing series never means health. */
function countAlarms(alarms: readonly Alarm[]): readonly Sample[] {
  const open = alarms.filter(({ accepted }) => accepted === undefined);
  const byId = Map.groupBy(open, ({ id }): string => id);
  return Object.entries(ALARM_KINDS).map(([id, { severity }]) => ({
    value: byId.get(id)?.length ?? 0,
    attributes: { id, severity },
  }));
}

function countCauses(alarms: readonly Alarm[]): readonly Sample[] {
  const counts = new Map<string, Sample>();
  const add = (attributes: Record<string, string>, more: number): void => {
    const key = JSON.stringify(attributes);
    counts.set(key, { value: (counts.get(key)?.value ?? 0) + more, attributes });
  };
  for (const [id, { severity }] of Object.entries(ALARM_KINDS)) add({ id, severity }, 0);
  const open = alarms.filter(({ accepted }) => accepted === undefined);
  for (const [id, incidents] of Map.groupBy(incidentsOf(open), ({ cause }) => cause.id)) {
    // Two tokens that are down must not page once as critical and again as a warning.
    const severity = worstOf(incidents);
    for (const { cause } of incidents) {
      // If it has become worse here, the other member's own alarm may not page.
      const member = severity === cause.severity ? cause.member : undefined;
      add({ id, severity, ...(member && { member }) }, 1);
    }
  }
  return [...counts.values()];
}

function labelled(label: string, values: Readonly<Record<string, number | boolean>>): readonly Sample[] {
  return Object.entries(values).map(([name, value]) => ({
    value: Number(value),
    attributes: { [label]: name },
  }));
}
