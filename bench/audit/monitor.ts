/** Compares a monitor's first run over a log with only reading and parsing the same entries. */

import { parseEntry } from '../../broker/audit/entry/entry-format.ts';
import { LogMonitor } from '../../broker/audit/tlog/monitor/log-monitor.ts';
import { parseVerifierKey } from '../../broker/audit/tlog/note.ts';
import { type PublishedLog, requireTile } from '../../broker/audit/tlog/published.ts';
import { splitBundle, TILE_WIDTH, tileWidth } from '../../broker/audit/tlog/tile.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { readIfPresent } from '../../broker/audit/write/storage.ts';
import type { Row } from '../targets.ts';
import { generatedLog } from './generated-log.ts';
import { LARGEST, type Sized } from './size.ts';

export async function monitorRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  const { directory, origin, signer, size, to } = await generatedLog(sized(LARGEST), signal);
  const storage = new FileStorage(directory);
  const log: PublishedLog = {
    read: (path) => {
      signal.throwIfAborted();
      return readIfPresent(storage, path);
    },
  };
  const keys = [parseVerifierKey(signer.verifierKey)];
  const monitor = new LogMonitor({ origin, keys, graceMs: 86_400_000, now: () => to });
  const monitoring = await cost(() => monitor.check(log));
  const { entries, commitments } = monitor.summary;
  if (monitor.alarms.length > 0 || entries < size || commitments === 0)
    throw new Error(`the monitor did not confirm the log: ${JSON.stringify(monitor.alarms)}`);
  const parsing = await cost(async () => {
    for (let index = 0; index * TILE_WIDTH < entries; index++) {
      const bundle = await requireTile(log, { level: 'entries', index, width: tileWidth(entries, 0, index) });
      for (const entry of splitBundle(bundle)) parseEntry(entry);
    }
  });
  return [
    { measure: 'monitor_vs_parse', value: parsing.seconds / monitoring.seconds, unit: 'ratio' },
    { measure: 'monitor_vs_parse_cpu', value: parsing.cpuSeconds / monitoring.cpuSeconds, unit: 'ratio' },
    { measure: 'monitor_cpu_s_per_1m', value: (monitoring.cpuSeconds * 1e6) / entries, unit: 's' },
    { measure: 'monitor_state_kib', value: JSON.stringify(monitor.state).length / 1024, unit: 'KiB' },
  ];
}

async function cost(work: () => Promise<void>): Promise<{ seconds: number; cpuSeconds: number }> {
  const [begun, before] = [performance.now(), process.cpuUsage()];
  await work();
  const { user, system } = process.cpuUsage(before);
  return { seconds: (performance.now() - begun) / 1000, cpuSeconds: (user + system) / 1e6 };
}
