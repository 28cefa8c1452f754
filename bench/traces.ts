/** Measures the cost of tracing as the CPU time per signature across all of Lastmile's processes. */

import * as openTelemetry from '@opentelemetry/api';
import { NodeSDK } from '@opentelemetry/sdk-node';
import type { LastmileClient } from '../broker/client/client.ts';
import { startInstance } from '../test/fakes/instance/instance.ts';
import { operator, workload } from '../test/fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../test/fakes/instance-config.ts';
import { brokerProcesses, cpuMs } from './linux-processes.ts';
import { KeptSpans } from './probe/kept-spans.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

/** `none` has no collector and so no egress process, `off` exports only metrics, and `on` traces every request. */
const STATES = ['none', 'off', 'on'] as const;
type State = (typeof STATES)[number];

const ROUNDS = Number(process.env['TRACE_ROUNDS'] ?? 12);
const CALLS = 4000;
/** Warm-up after a reload, for new processes and for code that the JIT optimised for the previous state. */
const WARM_UP_CALLS = 1500;
const IN_FLIGHT = 64;
const REQUEST = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') };

export async function sign(signer: Pick<LastmileClient, 'sign'>, calls: number): Promise<void> {
  let left = calls;
  const lane = async (): Promise<void> => {
    while (left-- > 0) await signer.sign(REQUEST, { deadlineMs: 30_000 });
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, lane));
}

/** The caller requests tracing for every call in every state. Its own CPU time is not counted. */
function startApplicationSdk(): NodeSDK {
  const nothing = async (): Promise<void> => undefined;
  const sdk = new NodeSDK({
    spanProcessors: [
      { onStart: () => undefined, onEnd: () => undefined, forceFlush: nothing, shutdown: nothing },
    ],
    metricReaders: [],
    logRecordProcessors: [],
    autoDetectResources: false,
  });
  sdk.start();
  return sdk;
}

export async function traceRows(
  signal: AbortSignal,
  _sized: unknown,
  program?: string,
): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const kept = stack.use(new KeptSpans());
  const otlp = await kept.listen();
  const telemetry = { none: {}, off: { otlp }, on: { otlp, traces: { ratio: 1 } } };
  const instance = await startInstance({ program });
  stack.defer(async () => void (await instance.stop()));
  stack.adopt(startApplicationSdk(), (sdk) => sdk.shutdown());
  stack.defer(() => openTelemetry.trace.disable());
  const admin = stack.use(await operator(instance));
  const client = stack.use(await workload(instance, 'payments', { openTelemetry }));

  const usOfOne = async (state: State): Promise<number> => {
    signal.throwIfAborted();
    await editYaml(instance, (yaml) => yaml.set('telemetry', telemetry[state]));
    await reload(admin);
    await sign(client, WARM_UP_CALLS);
    await kept.take();
    const processes = brokerProcesses(instance.pid);
    const used = (): number => processes.reduce((sum, { pid }) => sum + 1000 * cpuMs(pid), 0);
    const before = used();
    await sign(client, CALLS);
    // Include the cost of exporting the last spans.
    const spans = await kept.take();
    const us = (used() - before) / CALLS;
    const traced = spans().filter(({ name }) => name === 'C_Sign');
    if (traced.length !== (state === 'on' ? CALLS : 0))
      throw new Error(`${traced.length} of ${CALLS} signatures were traced with tracing ${state}`);
    return us;
  };

  await usOfOne('on');
  const rounds: Record<State, number>[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const us = { none: 0, off: 0, on: 0 };
    // Alternate the order, so that drift affects each state equally.
    for (const state of round % 2 === 0 ? STATES : STATES.toReversed()) us[state] = await usOfOne(state);
    rounds.push(us);
  }
  const ratioRows = (measure: string, state: State): Row[] =>
    medianRatioRows(
      measure,
      rounds.map((us) => us[state] / us.none),
    );
  return [
    { measure: 'trace_none_us', value: median(rounds.map(({ none }) => none)), unit: 'µs' },
    ...ratioRows('trace_cost', 'on'),
    ...ratioRows('trace_cost_off', 'off'),
  ];
}

export function medianRatioRows(measure: string, ratios: readonly number[]): Row[] {
  const value = median(ratios);
  // The standard error of a median, from the median absolute deviation: 1.4826 × 1.2533 × MAD ÷ √n.
  const error = (1.858 * median(ratios.map((ratio) => Math.abs(ratio - value)))) / Math.sqrt(ratios.length);
  return [
    { measure, value, unit: 'ratio' },
    { measure: `${measure}_standard_error`, value: error, unit: 'ratio' },
  ];
}
