/** Implements `--slowest`, which uses the broker's traces to show where the slowest 1% of requests spend their time. */

import { editYaml } from '../../test/fakes/instance-config.ts';
import type { Span } from '../../test/integration/traces/collector.ts';
import { FULL_PATH_KEYS } from '../bench-instance.ts';
import { FullPath } from '../full-path.ts';
import type { FullScenario } from '../scenarios.ts';
import { formatNumber, table } from '../table.ts';
import { KeptSpans } from './kept-spans.ts';

const WARM_UP_SECONDS = 3;

type Timed = Pick<Span, 'traceId' | 'spanId' | 'parentSpanId' | 'name' | 'start' | 'end'>;

interface StepTimes {
  readonly step: string;
  /** Mean self time in microseconds, excluding nested steps. */
  readonly ofAll: number;
  readonly ofSlowest: number;
}

/** Sorts the steps by how much they add to the slowest requests. A request's steps sum to its total time. */
export function stepTimes(spans: readonly Timed[]): readonly StepTimes[] {
  const micros = ({ start, end }: Timed) => Number(end - start) / 1000;
  const sum = (values: readonly number[]) => values.reduce((all, value) => all + value, 0);
  const requests = [...Map.groupBy(spans, ({ traceId }) => traceId).values()]
    .map((trace) =>
      trace.map((span) => ({
        step: span.name,
        own: micros(span) - sum(trace.filter((inner) => inner.parentSpanId === span.spanId).map(micros)),
      })),
    )
    .map((steps) => ({ steps, whole: sum(steps.map(({ own }) => own)) }))
    .sort((a, b) => b.whole - a.whole);
  const slowest = requests.slice(0, Math.ceil(requests.length / 100));
  const mean = (of: typeof requests, name: string) =>
    sum(of.flatMap(({ steps }) => steps.filter(({ step }) => step === name).map(({ own }) => own))) /
    of.length;
  return [...new Set(spans.map(({ name }) => name))]
    .map((step) => ({ step, ofAll: mean(requests, step), ofSlowest: mean(slowest, step) }))
    .sort((a, b) => b.ofSlowest - b.ofAll - (a.ofSlowest - a.ofAll));
}

/** Yields one table per scenario. */
export async function* slowestSteps(
  scenarios: readonly FullScenario[],
  seconds: number,
  program: string | undefined,
): AsyncIterable<string> {
  await using stack = new AsyncDisposableStack();
  const kept = stack.use(new KeptSpans());
  const telemetry = { otlp: { ...(await kept.listen()), metrics: false }, traces: { ratio: 1 } };
  const traced = (directory: string) => editYaml({ directory }, (yaml) => yaml.set('telemetry', telemetry));
  const full = stack.adopt(await FullPath.open(program, traced), (open) => open.close());
  for (const { name, keyIndex, load, content } of scenarios) {
    const run = (length: number) => full.run(FULL_PATH_KEYS[keyIndex]!, load, length, content);
    await run(WARM_UP_SECONDS);
    await kept.take();
    const { operations } = await run(seconds);
    const lines = stepTimes((await kept.take())()).map(({ step, ofAll, ofSlowest }) => [
      step,
      formatNumber(ofAll),
      formatNumber(ofSlowest),
    ]);
    yield `${name}: ${operations} operations\n\n${table(['µs, without inner steps', 'all', 'slowest 1 %'], lines)}\n`;
  }
}
