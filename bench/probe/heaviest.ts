/** Which functions a V8 profile has spent its time in. */

import type { Profiler } from 'node:inspector';

export interface FunctionTime {
  /** With its file and line. */
  readonly name: string;
  /** In the function itself, and not in those that it calls. */
  readonly micros: number;
}

/** Heaviest first, over all profiles and all callers; without the time in which nothing ran. */
export function heaviestFunctions(profiles: readonly Profiler.Profile[]): readonly FunctionTime[] {
  const sums = new Map<string, number>();
  for (const { nodes, samples = [], timeDeltas = [] } of profiles) {
    const frames = new Map(nodes.map(({ id, callFrame }) => [id, callFrame]));
    for (const [index, id] of samples.entries()) {
      const { functionName, url, lineNumber } = frames.get(id)!;
      // The first sample has all the time that it took to begin the profile.
      if (functionName === '(idle)' || url === 'node:inspector') continue;
      const place = url === '' ? '' : ` ${url.split('/').slice(-2).join('/')}:${lineNumber + 1}`;
      const name = `${functionName || '(anonymous)'}${place}`;
      sums.set(name, (sums.get(name) ?? 0) + timeDeltas[index]!);
    }
  }
  return [...sums].map(([name, micros]) => ({ name, micros })).sort((a, b) => b.micros - a.micros);
}
