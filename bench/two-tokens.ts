import { callFor } from '../test/fakes/key-use/key-use-fixture.ts';
import { FaultyTokens } from '../test/fault/tokens/harness.ts';
import type { Row } from './targets.ts';

/**
 * Compares the throughput of two tokens with one under the same load. Each simulates a network HSM (2 ms per operation,
 * four at once, no local CPU). It covers the pool, supervisors, pipes and workers, and uses MACs so that CPU is not the
 * bottleneck.
 */

const SERVICE_MS = 2;
/** Enough to saturate two tokens. */
const IN_FLIGHT = 64;
const WARM_UP_SECONDS = 0.5;
const SECONDS = 2;

export async function twoTokensRows(signal: AbortSignal): Promise<readonly Row[]> {
  const one = await perSecond(['one'], signal);
  const two = await perSecond(['one', 'two'], signal);
  return [
    { measure: 'two_tokens_vs_one', value: two / one, unit: 'ratio' },
    { measure: 'two_tokens_ops_per_s', value: two, unit: '1/s' },
  ];
}

async function perSecond(tokens: readonly string[], signal: AbortSignal): Promise<number> {
  const all = await FaultyTokens.start({ tokens });
  try {
    for (const { module } of all.tokens) module.delay('C_Sign', SERVICE_MS);
    await operations(all, WARM_UP_SECONDS, signal);
    return (await operations(all, SECONDS, signal)) / SECONDS;
  } finally {
    await all.close();
  }
}

/** Counts the operations that finish in time. Late ones are awaited but not counted. */
async function operations(all: FaultyTokens, seconds: number, signal: AbortSignal): Promise<number> {
  const version = all.version('app/mac');
  const data = Buffer.alloc(64, 'lastmile');
  const end = performance.now() + seconds * 1000;
  let done = 0;
  const lanes = Array.from({ length: IN_FLIGHT }, async () => {
    while (performance.now() < end) {
      signal.throwIfAborted();
      const call = callFor();
      const binding = await all.pool.choose('bench', version, call);
      await binding.token.sign({ object: binding.object, algorithm: 'HS256', data }, call);
      all.pool.release(binding);
      if (performance.now() < end) done++;
    }
  });
  await Promise.all(lanes);
  return done;
}
