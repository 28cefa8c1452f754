/** Collects the alarms about the broker's host, its files and its audit log. */

import type { Sequencer } from '../../audit/sequencer.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { SAMPLE_MS } from '../../common/alarms/lasting-shortage.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { isLoggedIn } from '../../keys/token-keys.ts';
import { readOnlyPathAlarms } from '../reload/read-only-paths.ts';
import { logWriteAlarms, retentionAlarms } from '../status/audit-log.ts';
import { fullGatewayAlarms, ownDescriptorAlarms } from '../status/capacity-alarms.ts';
import { DescriptorWatch } from '../status/descriptor-watch.ts';
import { diskSpaceAlarms } from '../status/disks.ts';
import { notServingAlarms } from '../status/serving.ts';
import { metricsFileAlarms, sharedUserAlarm } from '../status/shared-user.ts';
import { SlowDiskWatch } from '../status/slow-disk.ts';
import type { BrokerComponents } from './parts.ts';

const DEVELOPMENT = alarm('development-instance', {
  summary: 'development instance: its CA and PINs are files',
  remedy: [{ page: 'docs/tutorials/go-to-production.md', when: 'you need to protect real keys' }],
});

export function hostAlarms(parts: BrokerComponents): Alarm[] {
  const { config, configuration, users } = parts;
  const { audit } = parts.signedLog;
  const ofRetention = retentionAlarms(audit.retention, signsWithinMs(parts));
  const outages = notServingAlarms(parts.servingSources());
  return [
    ...outages,
    ...parts.tls.chainAlarms().filter(({ id }) => !outages.some((outage) => outage.id === id)),
    ...ownDescriptorAlarms(parts.descriptors.shortage),
    ...fullGatewayAlarms(parts.gateways()),
    ...logWriteAlarms(audit),
    ...parts.auditDisk.alarms(),
    ...parts.carried.untilChecked('retention', ofRetention, audit.retention.isChecked),
    ...parts.tls.alarms(),
    ...configuration.alarms(),
    ...parts.issuers.alarms(),
    ...(config.profile === 'development' ? [DEVELOPMENT] : []),
    ...(users.isIsolated(parts.tokens.users) ? [] : [sharedUserAlarm(config, parts.tokens.users)]),
  ];
}

export function watchDescriptors(
  tokens: BrokerComponents['tokens'],
  log: Log,
  opened: AsyncDisposableStack,
): DescriptorWatch {
  const workers = () =>
    tokens.all.map(({ name, worker }) => ({ name: `token worker ${name}`, pid: worker?.pid }));
  const watch = new DescriptorWatch({ log, workers });
  opened.adopt(setInterval(() => watch.sample(), SAMPLE_MS).unref(), clearInterval);
  return watch;
}

export function watchAuditDisk(audit: Sequencer, log: Log, opened: AsyncDisposableStack): SlowDiskWatch {
  const watch = new SlowDiskWatch(audit, log);
  opened.adopt(setInterval(() => watch.sample(), SAMPLE_MS).unref(), clearInterval);
  return watch;
}

export function installationAlarms({ control, configuration }: BrokerComponents): Alarm[] {
  return [...(control?.alarms() ?? []), ...metricsFileAlarms(configuration.current)];
}

/** Returns the time to the next signed checkpoint, or undefined while the log cannot be signed. */
function signsWithinMs({ configuration, catalog, keys, signedLog }: BrokerComponents): number | undefined {
  if (signedLog.audit.checkpointWriteFailure !== undefined) return undefined;
  const { key, checkpointIntervalMs } = configuration.current.audit;
  const version = catalog.versions(key).find(({ state }) => state === 'active');
  if (version === undefined) return undefined;
  return keys.possibleTokens(version).some(isLoggedIn) ? checkpointIntervalMs : undefined;
}

export function witnessAlarms(parts: BrokerComponents): Alarm[] {
  return parts.witnesses.alarms();
}

export function diskAlarms({ config }: BrokerComponents): Promise<Alarm[]> {
  return diskSpaceAlarms({ log: config.audit.directory, state: config.state });
}

export async function fileAlarms(parts: BrokerComponents): Promise<Alarm[]> {
  return [...(await parts.files.alarms()), ...(await readOnlyPathAlarms(parts.configuration.current))];
}
