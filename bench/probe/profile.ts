/** Implements `--profile ROLE`, which shows where that role's main thread spends its time. */

import { FULL_PATH_KEYS } from '../bench-instance.ts';
import { FullPath } from '../full-path.ts';
import type { FullScenario } from '../scenarios.ts';
import { formatNumber, table } from '../table.ts';
import { heaviestFunctions } from './heaviest.ts';
import { Probe } from './probe.ts';

export const PROFILED_ROLES: readonly string[] = ['broker', 'gateway', 'token-worker'];
const SHOWN = 20;
const WARM_UP_SECONDS = 3;

/** Yields one table per scenario. Times are wall-clock, so a busy machine inflates them. */
export async function* profiles(
  role: string,
  scenarios: readonly FullScenario[],
  seconds: number,
  program: string | undefined,
): AsyncIterable<string> {
  using probe = new Probe(program);
  await using stack = new AsyncDisposableStack();
  const full = stack.adopt(await FullPath.open(probe.program), (open) => open.close());
  const pids = full.processes.filter((one) => one.role === role).map(({ pid }) => pid);
  for (const { name, keyIndex, load, content } of scenarios) {
    const run = (length: number) => full.run(FULL_PATH_KEYS[keyIndex]!, load, length, content);
    await run(WARM_UP_SECONDS);
    const before = full.checkedResults;
    const seen = await probe.during(pids, () => run(seconds), { isProfiled: true });
    const operations = full.checkedResults - before;
    const functions = heaviestFunctions(seen.flatMap(({ profile }) => profile ?? []));
    const total = functions.reduce((sum, { micros }) => sum + micros, 0);
    const pauses = seen.flatMap(({ collectionsMs }) => collectionsMs);
    const sum = (values: readonly number[]) => values.reduce((all, value) => all + value, 0);
    const lines = functions
      .slice(0, SHOWN)
      .map(({ name, micros }) => [
        name,
        formatNumber(micros / operations),
        formatNumber((100 * micros) / total),
      ]);
    yield `${role}, ${name}: ${operations} operations, ${formatNumber(total / operations)} µs each on the main thread
collector: ${pauses.length} pauses, ${formatNumber((1000 * sum(pauses)) / operations)} µs an operation, the longest ${formatNumber(Math.max(0, ...pauses))} ms
old generation: ${formatNumber(sum(seen.map(({ promotedBytes }) => promotedBytes)) / operations)} bytes more for each operation, ${sum(seen.map(({ fullCollections }) => fullCollections))} full collections
heap ${formatNumber(sum(seen.map(({ heapMib }) => heapMib)))} MiB, buffers ${formatNumber(sum(seen.map(({ buffersMib }) => buffersMib)))} MiB

${table(['', 'µs/op', '%'], lines)}\n`;
  }
}
