/** Writes the metrics atomically to a file, for the node exporter's textfile collector. */

import { lstat } from 'node:fs/promises';
import { SerialWork } from '../../base/serial-work.ts';
import { readContent } from '../fs/file-content.ts';
import { isFileMissing, replaceFile } from '../fs/replace-file.ts';
import type { Metrics } from './metrics.ts';

const MAX_METRICS_BYTES = 16 * 1024 * 1024;

interface MetricsFileOptions {
  readonly file: string;
  readonly intervalMs: number;
  readonly metrics: Pick<Metrics, 'text'>;
  readonly onFailure: (error: unknown) => void;
}

/** Writes the file now, at each interval, and a last time on `close`. Every failure goes to `onFailure`. */
export async function startMetricsFile({
  file,
  intervalMs,
  metrics,
  onFailure,
}: MetricsFileOptions): Promise<{ close(): Promise<void> }> {
  let isOwn = false;
  async function write(): Promise<void> {
    if (!isOwn) await requireMetricsFile(file);
    isOwn = true;
    // World-readable, because it holds no secrets and collectors do not run as root.
    await replaceFile(file, await metrics.text(), { mode: 0o644, throughLink: false });
  }
  const writes = new SerialWork();
  const next = (): Promise<void> => writes.enqueue(write).catch(onFailure);
  const timer = setInterval(next, intervalMs).unref();
  await next();
  return {
    close: async () => {
      clearInterval(timer);
      await next();
    },
  };
}

/** @throws Error unless the file is empty or holds Lastmile's metrics, so that a mistyped path destroys no data */
async function requireMetricsFile(file: string): Promise<void> {
  // Another user may own the directory, so a symbolic link is never followed, for reading or for writing.
  if ((await lstat(file).catch(ignoreMissing))?.isFile() !== true) return;
  const { bytes, problem } = await readContent(file, MAX_METRICS_BYTES);
  if (bytes?.length === 0 || /^# HELP lastmile_/m.test(bytes?.toString('latin1') ?? '')) return;
  throw new Error(
    problem || `${file} does not contain Lastmile metrics and was left unchanged; choose another file`,
  );
}

function ignoreMissing(error: unknown): undefined {
  if (!isFileMissing(error)) throw error;
  return undefined;
}
