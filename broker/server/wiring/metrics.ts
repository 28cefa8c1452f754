/** Connects each metric to its source in the broker. */

import { statfs } from 'node:fs/promises';
import { TOKEN_STATES } from '../../../hsm-adapters/adapter.ts';
import type { EgressProcessStatus } from '../../api/egress/parent/egress-supervisor.ts';
import { REFUSALS } from '../../api/gateway/protocol.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { Metrics } from '../../common/telemetry/metrics.ts';
import { startMetricsFile } from '../../common/telemetry/metrics-file.ts';
import { COPIED_CREDENTIAL, SIGNALS } from '../../incident/anomaly/signals.ts';
import { problemsOf } from '../../incident/reconciliation/warnings.ts';
import { FREEZE_KINDS } from '../../state/freezes.ts';
import { issuerRemainingRatio, issuerValidityPeriods } from '../policy/issuer-validity.ts';
import { waitAtMost } from '../process/timeout.ts';
import { lastBackupAt } from '../status/last-backup.ts';
import { logKeyWarnings } from '../status/log-key.ts';
import { lowKeyPools } from '../status/low-key-pools.ts';
import { countMarks } from '../status/mark-warnings.ts';
import { stalledSchedule } from '../status/stalled-schedule.ts';
import { countReplicaShortages } from '../status/token-warnings.ts';
import { wrongHolders } from '../status/wrong-holders.ts';
import { sendMetrics } from './metrics-export.ts';
import type { BrokerComponents } from './parts.ts';
import type { StatusReport } from './status-report.ts';

const DISK_LIMIT_MS = 1_000;

/** Also maintains the metrics file, if configured. Disposing of `opened` writes it a final time. */
export async function openMetrics(
  parts: BrokerComponents,
  report: StatusReport,
  opened: AsyncDisposableStack,
): Promise<Metrics> {
  const { configuration, log } = parts;
  const metrics = new Metrics(sourcesOf(parts, report));
  const onFailure = (error: unknown): void =>
    log('warn', 'the metrics cannot be written', { error: String(error) });
  const start = async () => {
    const { metricsFile: file, intervalMs } = configuration.current.telemetry;
    return file === undefined ? undefined : await startMetricsFile({ file, intervalMs, metrics, onFailure });
  };
  let written = await start();
  configuration.follow(
    ({ telemetry }) => [telemetry.metricsFile, telemetry.intervalMs],
    async () => {
      const old = written;
      written = undefined;
      await old?.close();
      written = await start();
    },
  );
  opened.defer(() => written?.close());
  opened.use(sendMetrics(parts, metrics));
  return metrics;
}

function sourcesOf(parts: BrokerComponents, report: StatusReport): MetricSources {
  const { requests, refusedHandshakes, tokens, pool, signedLog, catalog, keys } = parts;
  const { config, policy, approvals, tls, pagesAndEgress } = parts;
  const { audit } = signedLog;
  const { clock } = parts.enforcement;
  const disks = [spaceOf('log', config.audit.directory), spaceOf('state', config.state)];
  const moduleWarnings = guardedDiskQuery(() => parts.files.warnings());
  // Initialise these series so that the failure and overload ratios start at 0 instead of being absent.
  for (const outcome of ['OK', 'BUSY', 'INTERNAL']) requests.count('KeyUse.Sign', outcome, 0);
  return {
    cluster: report.cluster?.metrics.bind(report.cluster),
    isHistoryMissing: () => parts.history.isAlerting,
    requests: () => requests.all(),
    refusedHandshakes: () =>
      REFUSALS.map((reason) => [reason, refusedHandshakes.sinceStart.get(reason) ?? 0]),
    tokens: () =>
      tokens.all.map((token) => {
        const { serviceMs, errors, marks } = pool.load(token);
        return {
          name: token.name,
          state: token.state,
          states: TOKEN_STATES,
          inFlight: token.inFlight,
          sessions: token.info?.sessions ?? 0,
          serviceSeconds: serviceMs / 1000,
          errors,
          marks: [
            ...countMarks(marks),
            ['pass the self-test', parts.keys.report(token).unusable.size] as const,
          ],
          restarts: token.restarts ?? 0,
        };
      }),
    log: () => ({
      entries: audit.size,
      signed: audit.status.checkpointSize,
      pruned: audit.reader.prunedBefore,
      isRetentionStuck: audit.retention.blockedReason !== undefined,
      isWritable: audit.failure === undefined,
    }),
    witnessing: () => parts.witnesses.status(),
    isServing: () => parts.notServing().length === 0,
    sinks: () => parts.sinks.status(),
    heads: () => audit.heads.status,
    reconciliation: () => {
      const { reconciler } = parts.reconciling;
      return {
        findings: reconciler.accounts.flatMap(({ findings }) => findings).length,
        problems: problemsOf(reconciler).length,
      };
    },
    anomalies: () => {
      const open = parts.anomalies.findings().filter(({ acknowledged }) => !acknowledged);
      return {
        open: [...SIGNALS, COPIED_CREDENTIAL].map((signal) => [
          signal,
          open.filter((one) => one.signal === signal).length,
        ]),
        isStalled: parts.anomalies.status().state === 'stalled',
      };
    },
    keys: () => countReplicaShortages({ catalog, keys }),
    otlp: () =>
      Object.entries(parts.telemetryExporter.queues).map(([signal, { counts }]) => ({ signal, ...counts })),
    emergencyUses: () => parts.approvals.emergencyUses + parts.emergencyUses.count,
    clock,
    publicationAnswers: () => parts.publication.answers,
    exhaustedRecords: () => parts.enforcement.enforcer.guesses.exhausted,
    lowKeyPools: () => lowKeyPools(parts.keyUse.pools, parts.policy.current).length,
    lowBudgets: () => parts.budgets.recentLowCount(),
    wrongHolders: () => wrongHolders(requests),
    queued: () => pool.waiting,
    gateways: () => report.gatewayProcesses(),
    approvals: () => {
      const now = clock.now();
      const { pending, approved, since = now } = approvals.backlog();
      const oldestPendingSeconds = Math.max(0, now - since) / 1000;
      return { pending, approved, oldestPendingSeconds, isStopped: approvals.stopped !== undefined };
    },
    courier: () => {
      const { queued = 0, untaken = 0, lost = 0 } = pagesAndEgress.egress?.status() ?? {};
      return { queued: queued + untaken, lost };
    },
    certificates: () => firstToExpire(parts),
    issuers: () =>
      policy.current.certificateProfiles.flatMap((profile) => {
        const remaining = issuerRemainingRatio(profile, catalog, clock.now());
        return remaining === undefined
          ? []
          : { source: `certificateProfiles[${profile.id}].issuer`, remaining };
      }),
    lastBackupAt: guardedDiskQuery(() => lastBackupAt(config.state)),
    disks: async () => (await Promise.all(disks.map((ask) => ask()))).filter((disk) => disk !== undefined),
    filesNotInForce: async () => {
      const ofModules = await moduleWarnings();
      return {
        policy: policy.refusal !== '',
        configuration: parts.configuration.warnings().length > 0,
        certificate: tls.refusals().length > 0,
        courier: pagesAndEgress.egressReloader.refusals().length > 0,
        ...(ofModules === undefined ? {} : { module: ofModules.length > 0 }),
      };
    },
    problems: () => ({
      clock: parts.enforcement.warnings().length,
      courier: egressProblems(pagesAndEgress.egress?.status()),
      identity: tls.problems().length + parts.issuers.warnings().length,
      'log-key': logKeyWarnings(config.audit.key, { catalog, keys }).length,
      publication: parts.publication.warnings().length,
      'rotation-plans': parts.plans.warnings().length,
    }),
    freezes: () => {
      const byKind = Map.groupBy(parts.freezes.list(), ({ kind }) => kind);
      return Object.fromEntries(FREEZE_KINDS.map((kind) => [kind, byKind.get(kind)?.length ?? 0]));
    },
    destructionsStillRead: () => parts.destructions.list().filter(({ isStillRead }) => isStillRead).length,
    stalledSchedule: () => stalledSchedule(parts).length,
    unknownKeyVersions: () =>
      [...parts.unknownVersions.alerts().values()].reduce((sum, { size }) => sum + size, 0),
    rotations: () => {
      const counts = { running: 0, paused: 0, stopped: 0 };
      for (const { isPaused, problem } of parts.rotations.list())
        counts[isPaused ? 'paused' : problem === '' ? 'running' : 'stopped'] += 1;
      return counts;
    },
  };
}

/** Excludes lost deliveries, whose warning lasts until a restart and which have their own counter. */
function egressProblems(status: EgressProcessStatus | undefined): number {
  return status === undefined ? 0 : Number(!status.isReady) + status.failing.length;
}

/** Returns the first certificate to expire from each source that `status` monitors. */
function firstToExpire({
  clientCertificates,
  tls,
  policy,
  enforcement,
}: BrokerComponents): ReturnType<MetricSources['certificates']> {
  const all = [
    ...clientCertificates
      .due()
      .slice(0, 1)
      .map((one) => ({ ...one, source: 'clients' })),
    ...tls.expiries().map(({ key, notBefore, notAfter }) => ({ source: key, notBefore, notAfter })),
    ...policy.current.certificateProfiles.flatMap((profile) =>
      issuerValidityPeriods(profile, enforcement.clock.now()).map((term) => ({
        source: `certificateProfiles[${profile.id}].issuer`,
        ...term,
      })),
    ),
  ];
  // The map keeps the last item per source, which is the earliest expiry.
  return new Map(all.sort((a, b) => b.notAfter - a.notAfter).map((one) => [one.source, one])).values();
}

function spaceOf(directory: string, path: string) {
  return guardedDiskQuery(async () => {
    const { bavail, blocks, bsize } = await statfs(path);
    return { directory, freeBytes: bavail * bsize, sizeBytes: blocks * bsize };
  });
}

/**
 * Yields undefined if the query fails or hangs, which drops only its own series. A hung query is not repeated,
 * because each call occupies a thread.
 */
function guardedDiskQuery<Answer>(ask: () => Promise<Answer>): () => Promise<Answer | undefined> {
  let asking: Promise<Answer | undefined> | undefined;
  return () => {
    asking ??= Promise.allSettled([ask()]).then(([answer]) => {
      asking = undefined;
      return answer.status === 'fulfilled' ? answer.value : undefined;
    });
    return waitAtMost(DISK_LIMIT_MS, asking);
  };
}
