import { callerOf } from '../test/fakes/key-use/key-use-fixture.ts';
import { FaultyTokens } from '../test/fault/tokens/harness.ts';
import { percentile } from './statistics.ts';
import type { Row } from './targets.ts';

/**
 * Measures fair queueing on a token that does 800 operations a second (four sessions, 5 ms each). Workload A sends
 * 2,000 requests a second and B sends 20. Reports B's success ratio and its p99 relative to running alone. Covers key
 * use, the pool, the worker and a delayed SoftHSM2, without the network.
 */

const A = 'spiffe://example.org/ns/loud/sa/a';
const B = 'spiffe://example.org/ns/quiet/sa/b';
const POLICY = `
version: 1
rules:
  - id: both
    workloads: ["${A}", "${B}"]
    keys: ["app/**"]
    operations: [sign]
`;
const SERVICE_MS = 5;
const SECONDS = 5;
const B_PER_SECOND = 20;
const A_PER_B = 100;
const TICK_MS = 10;

export async function fairnessRows(signal: AbortSignal): Promise<readonly Row[]> {
  const all = await FaultyTokens.start({ tokens: ['one'], policy: POLICY });
  try {
    all.tokens[0]!.module.delay('C_Sign', SERVICE_MS);
    const alone = await run(all, 0, signal);
    const beside = await run(all, A_PER_B, signal);
    return [
      { measure: 'fair_share_b', value: beside.got / beside.requests, unit: 'ratio' },
      { measure: 'fair_p99_b_vs_alone', value: beside.p99Ms / alone.p99Ms, unit: 'ratio' },
      { measure: 'fair_p99_b_alone_ms', value: alone.p99Ms, unit: 'ms' },
    ];
  } finally {
    await all.close();
  }
}

interface Share {
  readonly requests: number;
  readonly got: number;
  readonly p99Ms: number;
}

async function run(all: FaultyTokens, aPerB: number, signal: AbortSignal): Promise<Share> {
  const running: Promise<unknown>[] = [];
  const waits: number[] = [];
  let requests = 0;
  let askedByA = 0;
  const started = performance.now();
  for (;;) {
    signal.throwIfAborted();
    const seconds = (performance.now() - started) / 1000;
    if (seconds >= SECONDS) break;
    for (; requests < seconds * B_PER_SECOND; requests++) {
      const began = performance.now();
      running.push(
        all.sign(10_000, callerOf(B)).then(({ signature }) => {
          if (signature !== undefined) waits.push(performance.now() - began);
        }),
      );
    }
    for (; askedByA < seconds * B_PER_SECOND * aPerB; askedByA++) running.push(all.sign(10_000, callerOf(A)));
    await new Promise((resolve) => setTimeout(resolve, TICK_MS));
  }
  await Promise.all(running);
  return { requests, got: waits.length, p99Ms: percentile(Float64Array.from(waits).sort(), 0.99) };
}
