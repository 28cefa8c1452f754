/** Sums the self time of each function in V8 CPU profiles. */

import type { Profiler } from 'node:inspector';

export interface FunctionTime {
  /** The function's name, file and line. */
  readonly name: string;
  /** Self time, excluding callees. */
  readonly micros: number;
}

/** Returns the functions by descending self time, across all profiles and callers. Excludes idle time. */
export function heaviestFunctions(profiles: readonly Profiler.Profile[]): readonly FunctionTime[] {
  const sums = new Map<string, number>();
  for (const { nodes, samples = [], timeDeltas = [] } of profiles) {
    const frames = new Map(nodes.map(({ id, callFrame }) => [id, callFrame]));
    for (const [index, id] of samples.entries()) {
      const { functionName, url, lineNumber } = frames.get(id)!;
      // Also skip the inspector: the first sample includes the time to start the profiler.
      if (functionName === '(idle)' || url === 'node:inspector') continue;
      const place = url === '' ? '' : ` ${url.split('/').slice(-2).join('/')}:${lineNumber + 1}`;
      const name = `${functionName || '(anonymous)'}${place}`;
      sums.set(name, (sums.get(name) ?? 0) + timeDeltas[index]!);
    }
  }
  return [...sums].map(([name, micros]) => ({ name, micros })).sort((a, b) => b.micros - a.micros);
}
