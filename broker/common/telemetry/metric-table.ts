/**
 * Defines the name, description and labels of every metric that is read from the broker at collection time.
 *
 * Label values come from a fixed set or from the operator's configuration, never from a request. No label names a
 * workload or a key: that information belongs in the audit log, which only auditors can read.
 */

import type { Attributes } from '@opentelemetry/api';
import { VERSION } from './version.ts';

/** One value of a metric, with its labels. */
interface Sample {
  readonly value: number;
  readonly attributes?: Attributes;
}

/** The functions that supply the metrics at collection time. Counters run from the broker's start. */
export interface MetricSources {
  /** Absent on a standalone broker. */
  readonly cluster?: (() => ClusterMetrics) | undefined;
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
  readonly emergencyUses: () => number;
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
  /** Omits disks that cannot be queried now. */
  readonly disks: () => Promise<readonly DiskMetrics[]>;
  /** By kind of file: true if the file on disk differs from the version that the broker uses. */
  readonly filesNotInForce: () => Promise<Readonly<Record<string, boolean>>>;
  /** The number of `status` warnings, by component. */
  readonly problems: () => Readonly<Record<string, number>>;
  /** By kind. */
  readonly freezes: () => Readonly<Record<string, number>>;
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
  /** All possible states. */
  readonly states: readonly string[];
  readonly inFlight: number;
  readonly sessions: number;
  /** The time that the module takes per operation. */
  readonly serviceSeconds: number;
  /** By CKR name, or by reason. */
  readonly errors: Iterable<readonly [error: string, count: number]>;
  readonly restarts: number;
}

export interface ClusterMetrics {
  /** The age of the local replica. May be infinite. */
  readonly viewAgeSeconds: number;
  readonly graceSeconds: number;
  readonly version: number;
  readonly isInTouch: boolean;
  readonly mayLoseSpends: boolean;
  readonly unsent: number;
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

  counter('lastmile.requests', 'Requests answered, by method and outcome', () =>
    [...sources.requests()].map(({ method, outcome, count }) => ({
      value: count,
      attributes: { method, outcome },
    })),
  );
  counter('lastmile.approvals.emergency.uses', 'Uses of emergency access', () => [
    { value: sources.emergencyUses() },
  ]);
  counter('lastmile.otlp.exported', 'Spans and data points that the collector has taken, by signal', () =>
    sources.otlp().map(({ signal, exported }) => ({ value: exported, attributes: { signal } })),
  );
  counter('lastmile.otlp.dropped', 'Spans and data points that were given up, by signal and reason', () =>
    sources
      .otlp()
      .flatMap(({ signal, dropped }) =>
        Object.entries(dropped).map(([reason, value]) => ({ value, attributes: { signal, reason } })),
      ),
  );
  counter('lastmile.handshakes.refused', 'Connections refused before authentication, by reason', () =>
    [...sources.refusedHandshakes()].map(([reason, value]) => ({ value, attributes: { reason } })),
  );
  counter('lastmile.publication.responses', 'Answers of the publication gateway, by HTTP status', () =>
    [...sources.publicationAnswers()].map(([status, value]) => ({ value, attributes: { status } })),
  );
  counter(
    'lastmile.token.restarts',
    'Times that a token worker was replaced',
    ofTokens((t) => t.restarts),
  );
  counter('lastmile.token.errors', 'Errors of a token, by CKR name or reason', () =>
    [...sources.tokens()].flatMap(({ name, errors }) =>
      [...errors].map(([error, value]) => ({ value, attributes: { token: name, error } })),
    ),
  );
  gauge('lastmile.reconciliation.findings', 'Findings of reconciliation that nobody has acknowledged', () => [
    { value: sources.reconciliation().findings },
  ]);
  gauge('lastmile.reconciliation.problems', 'Counts of uses that cannot be compared in full', () => [
    { value: sources.reconciliation().problems },
  ]);
  gauge('lastmile.token.state', '1 for the state that a token is in, 0 for all others', () =>
    [...sources.tokens()].flatMap(({ name, state: now, states }) =>
      states.map((state) => ({ value: Number(state === now), attributes: { token: name, state } })),
    ),
  );
  gauge(
    'lastmile.token.operations',
    'Operations that a token has now',
    ofTokens((t) => t.inFlight),
  );
  gauge(
    'lastmile.token.sessions',
    'Sessions that a token has open for operations',
    ofTokens((t) => t.sessions),
  );
  gauge(
    'lastmile.token.service.seconds',
    'What an operation takes one session, lately',
    ofTokens((t) => t.serviceSeconds),
  );
  gauge('lastmile.log.entries', 'Durable entries of the log', () => [{ value: sources.log().entries }]);
  gauge('lastmile.log.subjects', 'Subjects that the log has entries of', () => [
    { value: sources.heads().subjects },
  ]);
  gauge('lastmile.log.committed', 'Entries under the newest log.heads since the start', () => [
    { value: sources.heads().newest?.leaf ?? 0 },
  ]);
  gauge('lastmile.log.signed', 'Entries under the newest signed checkpoint', () => [
    { value: sources.log().signed },
  ]);
  gauge('lastmile.log.witnessed', 'Entries that a quorum of witnesses has cosigned', () => [
    { value: sources.witnessing().witnessedSize },
  ]);
  gauge('lastmile.witness.problem', '1 while a witness needs attention', () =>
    sources.witnessing().witnesses.map(({ name, problem }) => ({
      value: Number(problem !== ''),
      attributes: { witness: name },
    })),
  );
  gauge('lastmile.log.pruned', 'Entries that retention has moved to the archive', () => [
    { value: sources.log().pruned },
  ]);
  gauge('lastmile.log.retention.stuck', '1 while entries that are old enough cannot be archived', () => [
    { value: Number(sources.log().isRetentionStuck) },
  ]);
  gauge('lastmile.log.writable', '1 while entries can be written', () => [
    { value: Number(sources.log().isWritable) },
  ]);
  gauge('lastmile.keys.unusable', 'Key versions that no token can use now', () => [
    { value: sources.keys().unusable },
  ]);
  gauge('lastmile.keys.short', 'Key versions with fewer replicas to use than they were made with', () => [
    { value: sources.keys().short },
  ]);
  const sinkGauge = (name: string, description: string, value: (sink: SinkMetrics) => number): void =>
    gauge(name, description, () =>
      sources.sinks().map((sink) => ({ value: value(sink), attributes: { sink: sink.name } })),
    );
  sinkGauge('lastmile.sink.ok', '1 while a sink neither fails nor is behind', (s) =>
    Number(s.state === 'ok'),
  );
  sinkGauge('lastmile.sink.waiting', 'Entries that a sink has not got yet', (s) => s.waiting);
  sinkGauge(
    'lastmile.sink.lag.seconds',
    'Age of the oldest entry that waits for a sink',
    (s) => s.lagSeconds,
  );
  sinkGauge('lastmile.sink.queue.bytes', 'Size of the queue of a sink on disk', (s) => s.queueBytes);
  gauge('lastmile.serving', '1 while keys are used, as grpc.health.v1 says', () => [
    { value: Number(sources.isServing()) },
  ]);
  counter('lastmile.wrong.holders', 'Credentials and bearer tokens shown by another than their holder', () =>
    labelled('reason', sources.wrongHolders()),
  );
  gauge('lastmile.queue.waiting', 'Operations that wait for a free session of a token', () => [
    { value: sources.queued() },
  ]);
  counter('lastmile.gateway.restarts', 'Times that a gateway process was replaced', () =>
    [...sources.gateways()].map(({ name, restarts }) => ({ value: restarts, attributes: { gateway: name } })),
  );
  gauge('lastmile.approvals.open', 'Open approvals: pending wait for votes, approved can be used', () => {
    const { pending, approved } = sources.approvals();
    return labelled('state', { pending, approved });
  });
  gauge('lastmile.approvals.pending.age.seconds', 'Age of the oldest approval that waits for votes', () => [
    { value: sources.approvals().oldestPendingSeconds },
  ]);
  gauge('lastmile.approvals.stopped', '1 while no approval is used because state and log disagree', () => [
    { value: Number(sources.approvals().isStopped) },
  ]);
  gauge('lastmile.courier.queued', 'Notices that wait for a webhook or hook', () => [
    { value: sources.courier().queued },
  ]);
  counter('lastmile.courier.lost', 'Notices that were given up', () => [{ value: sources.courier().lost }]);
  gauge('lastmile.certificate.expiry.timestamp.seconds', 'When a certificate ends, in Unix time', () =>
    [...sources.certificates()].map(({ source, notAfter }) => ({
      value: notAfter / 1000,
      attributes: { source },
    })),
  );
  gauge('lastmile.certificate.lifetime.seconds', 'Whole period of validity of that certificate', () =>
    [...sources.certificates()].map(({ source, notBefore, notAfter }) => ({
      value: (notAfter - notBefore) / 1000,
      attributes: { source },
    })),
  );
  const ofDisks = (value: (disk: DiskMetrics) => number) => async () =>
    (await sources.disks()).map((disk) => ({
      value: value(disk),
      attributes: { directory: disk.directory },
    }));
  gauge(
    'lastmile.disk.free.bytes',
    'Free space on the file system of a directory',
    ofDisks((disk) => disk.freeBytes),
  );
  gauge(
    'lastmile.disk.size.bytes',
    'Size of that file system',
    ofDisks((disk) => disk.sizeBytes),
  );
  gauge('lastmile.file.not.in.force', '1 while a file was refused, or is not taken up yet', async () =>
    labelled('file', await sources.filesNotInForce()),
  );
  gauge('lastmile.problems', 'Warnings that status has of a part', () =>
    labelled('part', sources.problems()),
  );
  gauge('lastmile.freezes', 'Freezes in force', () => labelled('kind', sources.freezes()));
  gauge('lastmile.rotations', 'Rotations under way: stopped ones cannot take their next step', () =>
    labelled('state', sources.rotations()),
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
  clusterGauge(
    'lastmile.cluster.view.age.seconds',
    'Age of the view of what is shared',
    (c) => c.viewAgeSeconds,
  );
  clusterGauge(
    'lastmile.cluster.grace.seconds',
    'Age of the view from which on no key is used',
    (c) => c.graceSeconds,
  );
  clusterGauge(
    'lastmile.cluster.view.version',
    'Last record of the shared journal that is here',
    (c) => c.version,
  );
  clusterGauge(
    'lastmile.cluster.in.touch',
    '1 while what is shared can be spent and changed',
    (c) => c.isInTouch,
  );
  clusterGauge(
    'lastmile.cluster.may.lose.spends',
    '1 while the standby of the database is not synchronous',
    (c) => c.mayLoseSpends,
  );
  clusterGauge(
    'lastmile.cluster.unsent',
    'Restrictions that no other broker has been told of',
    (c) => c.unsent,
  );
  gauge(
    'lastmile.cluster.peer.live',
    '1 while another broker is heard',
    ofPeers((peer) => Number(peer.isLive)),
  );
  gauge(
    'lastmile.cluster.peer.clock.ahead.seconds',
    'By how much its clock is ahead',
    ofPeers((peer) => peer.aheadSeconds),
  );
  gauge('lastmile.build.info', 'Always 1: the versions that run', () => [
    { value: 1, attributes: { version: VERSION, node: process.versions.node } },
  ]);
  gauge('lastmile.process.start.time.seconds', 'When the broker process began, in Unix time', () => [
    { value: Math.floor(performance.timeOrigin / 1000) },
  ]);
  counter(
    'lastmile.process.cpu.seconds',
    'Processor time of the broker process, without its children',
    () => {
      const { user, system } = process.cpuUsage();
      return [{ value: (user + system) / 1e6 }];
    },
  );
  gauge('lastmile.process.resident.memory.bytes', 'Resident memory of the broker process', () => [
    { value: process.memoryUsage.rss() },
  ]);
  return table;
}

function labelled(label: string, values: Readonly<Record<string, number | boolean>>): readonly Sample[] {
  return Object.entries(values).map(([name, value]) => ({
    value: Number(value),
    attributes: { [label]: name },
  }));
}
