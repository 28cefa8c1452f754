/**
 * Runs inside a measured process and stays idle until signalled. SIGUSR2 starts monitoring the event loop and GC,
 * SIGURG also starts a CPU profile, and the next signal stops both. Each signal is acknowledged with a line in a file
 * named after the process id.
 */

import { openSync, writeSync } from 'node:fs';
import { type Profiler, Session } from 'node:inspector/promises';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { GCProfiler, type GCProfilerResult, getHeapStatistics } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

export interface Observation {
  /** The longest event loop stall, in wall-clock time. */
  readonly longestStopMs: number;
  /** The main thread's pause for each garbage collection. */
  readonly collectionsMs: readonly number[];
  /** Growth of the old generation, ignoring memory that full collections freed. */
  readonly promotedBytes: number;
  readonly fullCollections: number;
  /** V8's heap size, and the external memory of buffers. */
  readonly heapMib: number;
  readonly buffersMib: number;
  readonly profile: Profiler.Profile | undefined;
}

type Collection = GCProfilerResult['statistics'][number];

/** Includes growth between collections, because V8 allocates some objects directly in the old generation. */
function promotedIn(collections: readonly Collection[]): number {
  const old = ({ heapSpaceStatistics }: Collection['afterGC']): number =>
    heapSpaceStatistics
      .filter(({ spaceName }) => spaceName === 'old_space' || spaceName === 'large_object_space')
      .reduce((sum, { spaceUsedSize }) => sum + spaceUsedSize, 0);
  const sizes = collections.flatMap(({ beforeGC, afterGC }) => [old(beforeGC), old(afterGC)]);
  return sizes.reduce((sum, size, at) => sum + Math.max(0, size - (sizes[at - 1] ?? size)), 0);
}

async function begin(isProfiled: boolean): Promise<() => Promise<Observation>> {
  const session = isProfiled ? new Session() : undefined;
  session?.connect();
  await session?.post('Profiler.enable');
  await session?.post('Profiler.start');
  const delays = monitorEventLoopDelay({ resolution: 1 });
  const collector = new GCProfiler();
  delays.enable();
  collector.start();
  return async () => {
    delays.disable();
    const { statistics } = collector.stop();
    const heap = getHeapStatistics();
    const stopped = await session?.post('Profiler.stop');
    session?.disconnect();
    return {
      longestStopMs: delays.max / 1e6,
      collectionsMs: statistics.map(({ cost }) => cost / 1000),
      promotedBytes: promotedIn(statistics),
      fullCollections: statistics.filter(({ gcType }) => gcType === 'MarkSweepCompact').length,
      heapMib: heap.total_physical_size / 2 ** 20,
      buffersMib: heap.external_memory / 2 ** 20,
      profile: stopped?.profile,
    };
  };
}

if (isMainThread) {
  // Open the file now: a child drops its user id and permissions after loading.
  const answers = openSync(`${new URL(import.meta.url).searchParams.get('directory')}/${process.pid}`, 'a');
  let end: Awaited<ReturnType<typeof begin>> | undefined;
  for (const signal of ['SIGUSR2', 'SIGURG'] as const) {
    process.on(signal, async () => {
      const observation = await end?.();
      end = observation === undefined ? await begin(signal === 'SIGURG') : undefined;
      writeSync(answers, `${JSON.stringify(observation ?? null)}\n`);
    });
  }
}
