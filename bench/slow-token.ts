import { callFor } from '../test/fakes/key-use/key-use-fixture.ts';
import { FaultyTokens } from '../test/fault/tokens/harness.ts';
import type { Row } from './targets.ts';

/**
 * Measures how fully the broker uses a simulated network HSM (2 ms per operation, 16 at once, no local CPU) under
 * overload, by the module's own clock. It covers the pool, supervisor, pipe and worker, and uses MACs so that CPU is
 * not the bottleneck. The session count follows docs/guides/connect-an-hsm.md, except that `slow_token_session_use` has no
 * spare sessions.
 */

const CAPACITY = 16;
const SESSIONS = Math.ceil(CAPACITY / 0.7);
const SERVICE_MS = 2;
const IN_FLIGHT = 64;
const WARM_UP_SECONDS = 1;
const SECONDS = 3;

export async function slowTokenRows(signal: AbortSignal): Promise<readonly Row[]> {
  const { used, perSecond } = await measured(SESSIONS, signal);
  const { used: withoutSpare } = await measured(CAPACITY, signal);
  return [
    { measure: 'slow_token_use', value: used, unit: 'ratio' },
    { measure: 'slow_token_ops_per_s', value: perSecond, unit: '1/s' },
    { measure: 'slow_token_session_use', value: withoutSpare, unit: 'ratio' },
  ];
}

async function measured(
  sessions: number,
  signal: AbortSignal,
): Promise<{ readonly used: number; readonly perSecond: number }> {
  const all = await FaultyTokens.start({ tokens: ['one'], sessions });
  try {
    const [{ module }] = all.tokens as [(typeof all.tokens)[number]];
    module.delay('C_Sign', SERVICE_MS);
    module.capacity = CAPACITY;
    await keepBusy(all, WARM_UP_SECONDS, signal);
    const [busy, calls, began] = [module.busyMicros('C_Sign'), module.calls('C_Sign'), performance.now()];
    let used = 0;
    let perSecond = 0;
    await keepBusy(all, SECONDS, signal, () => {
      const micros = (performance.now() - began) * 1000;
      used = ((module.busyMicros('C_Sign') - busy) >>> 0) / micros / CAPACITY;
      perSecond = ((module.calls('C_Sign') - calls) * 1e6) / micros;
    });
    return { used, perSecond };
  } finally {
    await all.close();
  }
}

/** Calls `look` at the end of the period, while the load is still running. */
async function keepBusy(
  all: FaultyTokens,
  seconds: number,
  signal: AbortSignal,
  look: () => void = () => undefined,
): Promise<void> {
  const version = all.version('app/mac');
  const data = Buffer.alloc(64, 'lastmile');
  const end = performance.now() + seconds * 1000;
  let isOver = false;
  const lanes = Array.from({ length: IN_FLIGHT }, async () => {
    while (!isOver) {
      signal.throwIfAborted();
      const call = callFor();
      const binding = await all.pool.choose('bench', version, call);
      await binding.token.sign({ object: binding.object, algorithm: 'HS256', data }, call);
      all.pool.release(binding);
      if (!isOver && performance.now() >= end) {
        look();
        isOver = true;
      }
    }
  });
  await Promise.all(lanes);
}
