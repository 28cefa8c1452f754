/** Measures the audit writer's memory as the log grows, and the broker's startup time on a large log. */

import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import {
  MAIN,
  type RunningInstance,
  serveInstance,
  startInstance,
} from '../../test/fakes/instance/instance.ts';
import { workload } from '../../test/fakes/instance/instance-clients.ts';
import { Load } from '../../test/fault/broker/harness.ts';
import { residentMib } from '../linux-processes.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { LARGEST, type Sized, sizeName } from './size.ts';

/** Enough to fill most of a write-ahead segment, which startup reads in full after a crash. */
const SIGNATURES_BEFORE_KILL = 12_000;
const TIMEOUT_MS = 1_800_000;

export async function startRows(
  signal: AbortSignal,
  sized: Sized,
  program: string = MAIN,
): Promise<readonly Row[]> {
  const uses = sized(LARGEST);
  const size = sizeName(uses);
  let instance = await startInstance({ program });
  const { directory } = instance;
  const restart = async (): Promise<{ seconds: number; mib: number }> => {
    await instance.end();
    signal.throwIfAborted();
    const begun = performance.now();
    instance = await serveInstance({
      parent: dirname(directory),
      directory,
      program,
      startLimitMs: TIMEOUT_MS,
    });
    return { seconds: (performance.now() - begun) / 1000, mib: residentMib(instance.pid) };
  };
  try {
    const empty = await restart();
    await instance.end();
    const args = [join(import.meta.dirname, 'growing-process.ts'), directory, String(uses)];
    const resident: number[] = JSON.parse(
      (await promisify(execFile)(process.execPath, args, { signal })).stdout,
    );
    const oldState = await restart();
    const clean = await restart();
    await killUnderLoad(instance);
    const killed = await restart();
    const growth = median(resident.slice(90)) / median(resident.slice(10, 20));
    return [
      { measure: `audit_rss_${size}_vs_${sizeName(uses / 5)}`, value: growth, unit: 'ratio' },
      { measure: `start_rss_${size}_vs_empty`, value: clean.mib / empty.mib, unit: 'ratio' },
      { measure: 'start_s_empty', value: empty.seconds, unit: 's' },
      { measure: `start_s_${size}_clean`, value: clean.seconds, unit: 's' },
      { measure: `start_s_${size}_killed`, value: killed.seconds, unit: 's' },
      { measure: 'start_entries_per_s_old_state', value: uses / oldState.seconds, unit: '1/s' },
    ];
  } finally {
    await instance.stop();
  }
}

async function killUnderLoad(instance: RunningInstance): Promise<void> {
  const client = await workload(instance, 'payments');
  const load = new Load(client, 'before the kill', 64);
  try {
    await load.more(SIGNATURES_BEFORE_KILL, TIMEOUT_MS);
  } finally {
    await instance.end('SIGKILL');
    await load.stop();
    await client.close();
  }
}
