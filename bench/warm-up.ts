/** Warms up the echo and full paths, so that the results reflect steady state instead of V8's compilers. */

import { FULL_PATH_KEYS } from './bench-instance.ts';
import type { Sample } from './closed-loop.ts';
import type { FullPath } from './full-path.ts';
import type { GrpcEcho } from './grpc-echo.ts';
import type { Load } from './scenarios.ts';

export const BUSY_LOADS: readonly Load[] = [
  { mode: 'stream', inFlight: 256 },
  { mode: 'unary', inFlight: 64 },
];
/** Operations per load. */
const OPERATIONS = 10_000;

/** @throws Error if no request succeeds */
export async function warmCompilers(
  echo: GrpcEcho | undefined,
  full: FullPath | undefined,
  signal: AbortSignal,
): Promise<void> {
  const warm = async (forASecond: () => Promise<Sample>): Promise<void> => {
    for (let done = 0; done < OPERATIONS;) {
      signal.throwIfAborted();
      const { operations, failures } = await forASecond();
      if (operations === 0) throw new Error(`no request succeeds: ${JSON.stringify(failures)}`);
      done += operations;
    }
  };
  for (const load of BUSY_LOADS) {
    if (echo !== undefined) await warm(() => echo.run(load.mode, load.inFlight, 1));
    if (full !== undefined) await warm(() => full.run(FULL_PATH_KEYS[0], load, 1));
  }
}
