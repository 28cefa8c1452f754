/**
 * Measures the longest gap between successes while the only serving token's module is swapped. Any failed request
 * aborts the run.
 */

import { installNextVersion, ownModule, runTokens } from '../test/fakes/instance/changing-tokens.ts';
import { startInstance } from '../test/fakes/instance/instance.ts';
import { workload } from '../test/fakes/instance/instance-clients.ts';
import type { Row } from './targets.ts';

const LANES = 24;
const WARM_UP_REQUESTS = 100;

export async function moduleSwapRows(signal: AbortSignal): Promise<readonly Row[]> {
  using module = ownModule();
  const instance = await startInstance({ prepare: async (directory) => module.configure(directory) });
  try {
    // Disable SDK retries, which would hide the broker's failures.
    await using client = await workload(instance, 'payments', { maxAttempts: 1 });
    await runTokens(instance.directory, 'drain b --wait');
    let [last, longest, isOver] = [0, 0, false];
    const load = (goesOn: (done: number) => boolean) =>
      Promise.all(
        Array.from({ length: LANES }, async () => {
          for (let done = 0; goesOn(done); done++) {
            signal.throwIfAborted();
            await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from(`${done}`) });
            longest = Math.max(longest, performance.now() - last);
            last = performance.now();
          }
        }),
      );
    await load((done) => done < WARM_UP_REQUESTS);
    installNextVersion(module.file);
    const swapped = runTokens(instance.directory, 'swap-module a --trial 1s').finally(() => {
      isOver = true;
    });
    [last, longest] = [performance.now(), 0];
    await Promise.all([swapped, load(() => !isOver)]);
    return [{ measure: 'module_swap_gap_ms', value: longest, unit: 'ms' }];
  } finally {
    await instance.stop();
  }
}
