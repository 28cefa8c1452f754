/**
 * Runs inside a process under measurement, and does nothing until it is signalled: SIGUSR2 begins to watch the event loop and
 * the collector, SIGURG begins a profile as well, and the next of either ends it. Each is answered by a line in the file that
 * has the process id as its name.
 */

import { openSync, writeSync } from 'node:fs';
import { type Profiler, Session } from 'node:inspector/promises';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { GCProfiler, type GCProfilerResult, getHeapStatistics } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

export interface Observation {
  /** The longest time in which the event loop did not turn, by the wall clock. */
  readonly longestStopMs: number;
  /** How long the main thread stood still for each collection. */
  readonly collectionsMs: readonly number[];
  /** By how much the old generation has grown, beside what full collections took out of it. */
  readonly promotedBytes: number;
  readonly fullCollections: number;
  /** What V8 has taken for objects, and what buffers hold outside of that. */
  readonly heapMib: number;
  readonly buffersMib: number;
  readonly profile: Profiler.Profile | undefined;
}

type Collection = GCProfilerResult['statistics'][number];

/** Also between collections: V8 makes some objects in the old generation right away. */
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
  // Now: a child gives up its user id and its grants once it has loaded.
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
