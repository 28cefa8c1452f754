/** Supplies the metrics about the broker's host, its files and its audit log. */

import { statfs } from 'node:fs/promises';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { guardedDiskQuery } from '../process/timeout.ts';
import { lastBackupAt } from '../status/last-backup.ts';
import type { BrokerComponents } from './parts.ts';

export function hostMetrics(parts: BrokerComponents) {
  const { config, tls } = parts;
  const { audit } = parts.signedLog;
  const disks = [spaceOf('log', config.audit.directory), spaceOf('state', config.state)];
  const moduleAlarms = guardedDiskQuery(() => parts.files.alarms());
  return {
    log: () => ({
      entries: audit.size,
      signed: audit.status.checkpointSize,
      pruned: audit.reader.prunedBefore,
      isRetentionStuck: audit.retention.obstacle !== undefined,
      isWritable: audit.failure === undefined,
    }),
    witnessing: () => parts.witnesses.status(),
    isServing: () => parts.notServing().length === 0,
    heads: () => audit.heads.status,
    lastBackupAt: guardedDiskQuery(() => lastBackupAt(config.state)),
    disks: async () => (await Promise.all(disks.map((ask) => ask()))).filter((disk) => disk !== undefined),
    filesNotInForce: async () => {
      const ofModules = await moduleAlarms();
      return {
        configuration: parts.configuration.alarms().length > 0,
        certificate: tls.rejectedFileAlarms().length > 0,
        ...(ofModules === undefined ? {} : { module: ofModules.length > 0 }),
      };
    },
    problems: () => ({ identity: tls.problems().length + parts.issuers.alarms().length }),
  } satisfies Partial<MetricSources>;
}

function spaceOf(directory: string, path: string) {
  return guardedDiskQuery(async () => {
    const { bavail, blocks, bsize } = await statfs(path);
    return { directory, freeBytes: bavail * bsize, sizeBytes: blocks * bsize };
  });
}
