/** Connects each reloadable setting to the component that uses it. The gateways subscribe in serving.ts. */

import { isDeepStrictEqual } from 'node:util';
import type { Sinks } from '../../api/egress/parent/sinks/sinks.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { fileStamp } from '../../common/fs/file-stamp.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { BrokerFiles } from '../../proto/gen/lastmile/v1/BrokerFiles.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import type { LastmileConfig } from '../config/config.ts';
import { governedSettings } from '../config/governed-settings.ts';
import type { ReloadableComponent } from '../config/reloadable.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';
import type { ConfigReloader } from '../reload/config-reloader.ts';
import type { EgressReloader } from '../reload/egress-reloader.ts';
import type { IssuerReloader } from '../reload/issuer-reloader.ts';
import { readOnlyPathAlarms } from '../reload/read-only-paths.ts';
import type { StaleFileDetector } from '../reload/stale-files.ts';
import type { TlsReloader } from '../reload/tls-reloader.ts';
import { type TokenSources, tokenChanges } from '../reload/tokens.ts';
import { replicaAlarms } from '../status/replica-alarms.ts';
import { evidenceSources } from './evidence-sources.ts';
import { loadConfiguredCode } from './features.ts';
import { dataIdChanges } from './missing-data.ts';
import { sinkChanges } from './sinks.ts';

interface Parts extends TokenSources {
  readonly catalog: KeyCatalog;
  readonly configuration: ConfigReloader;
  readonly log: Log;
  readonly dataId: string | undefined;
  readonly tls: TlsReloader;
  readonly issuers: IssuerReloader;
  readonly files: StaleFileDetector;
  readonly policy: PolicyHolder;
  readonly sinks: Sinks;
  readonly pagesAndEgress: { readonly egressReloader: EgressReloader };
  readonly witnesses: ReloadableComponent;
  readonly state: { readonly configParts: readonly ReloadableComponent[] };
  readonly signedLog: { readonly audit: Sequencer };
  readonly refusedHandshakes: { windowMs: number };
  readonly manifest: { readonly current: number };
}

export function followConfiguration(parts: Parts): void {
  const { configuration, tls, pagesAndEgress, signedLog, refusedHandshakes } = parts;
  // Run the cheap checks before the tokens. The policy comes last, because preparing it blocks policy changes.
  configuration.join(
    governedSettings(
      () => configuration.current,
      () => parts.policy.current.governance !== undefined,
    ),
    dataIdChanges(parts.dataId),
    { prepare: (next) => loadConfiguredCode(next).then(() => undefined) },
    tls,
    parts.issuers,
    pagesAndEgress.egressReloader,
    sinkChanges(parts.sinks),
    parts.witnesses,
    ...parts.state.configParts,
    tokenChanges(parts),
    administratorChanges(parts),
  );
  configuration.follow(evidenceSources, (sources) => parts.policy.setEvidenceSources(sources));
  configuration.follow(
    ({ audit }) => audit,
    ({ checkpointIntervalMs, headsIntervalMs, refusalWindowMs, refusalQuotaBytesPerHour }) => {
      signedLog.audit.setLimits({
        publishIntervalMs: checkpointIntervalMs,
        windowMs: refusalWindowMs,
        quotaBytesPerHour: refusalQuotaBytesPerHour,
      });
      signedLog.audit.heads.commitEvery(headsIntervalMs);
      refusedHandshakes.windowMs = refusalWindowMs;
    },
  );
}

function administratorChanges({ configuration, policy }: Parts): ReloadableComponent {
  const isSame = (next: readonly string[]) => isDeepStrictEqual(next, configuration.current.administrators);
  return {
    objections: async ({ administrators }) =>
      isSame(administrators) ? [] : (await policy.tryAdministrators(administrators)).objections,
    prepare: async ({ administrators }) =>
      isSame(administrators) ? undefined : await policy.prepareAdministrators(administrators),
  };
}

/**
 * Each source reloads independently, so an error in lastmile.yaml cannot keep a removed root trusted.
 * @returns ReloadConfigurationResponse of admin.proto
 */
export async function reloadAll(parts: Parts, by: string) {
  const { configuration, tls, pagesAndEgress, manifest, tokens, catalog, keys } = parts;
  await Promise.all([tls.poll(), parts.issuers.poll(), pagesAndEgress.egressReloader.poll()]);
  await Promise.all([configuration.reload(by), tls.fetchBundles()]);
  await tls.followed();
  parts.signedLog.audit.retention.retry();
  const workers = new Map(tokens.all.map(({ name }, at) => [name, tokens.users[at]]));
  const readOnly = warningsOf(await readOnlyPathAlarms(configuration.current, workers));
  // `systemctl reload` shows no response.
  for (const warning of readOnly) parts.log('warn', warning);
  return exactly<ResponseOf<'Admin', 'ReloadConfiguration'>>()({
    ...configuration.last,
    sha256: configuration.current.sha256,
    softwareGeneration: manifest.current,
    refusedFiles: [...warningsOf(tls.rejectedFileAlarms()), ...pagesAndEgress.egressReloader.refusals()],
    warnings: [
      ...configuration.last.warnings,
      ...tls.problems(),
      ...warningsOf([...tls.chainAlarms(), ...tls.unusedBlockAlarms()]),
      ...warningsOf(replicaAlarms({ tokens: tokens.all, catalog, keys, pool: parts.pool })),
      ...warningsOf(await parts.files.alarms()),
      ...readOnly,
      ...warningsOf(parts.issuers.alarms()),
      ...pagesAndEgress.egressReloader.warnings(),
    ],
  });
}

export async function describeFiles(config: LastmileConfig): Promise<BrokerFiles> {
  return {
    config: config.file,
    policy: config.policy,
    configStamp: (await fileStamp(config.file)) ?? '',
    configSha256: config.sha256,
    isCluster: config.cluster !== undefined,
    trustDomains: config.trustDomains.map(({ name }) => name),
    administrators: [...config.administrators],
    dnsName: config.broker.dnsName ?? '',
    stateDirectory: config.state,
  };
}
