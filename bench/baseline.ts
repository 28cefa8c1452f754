/** Compares the CPU time of all of Lastmile's processes, and the throughput, with another build's. */

import { VendorModule } from '../test/fakes/vendor-module.ts';
import { MODULE } from '../test/integration/pkcs11/soft-token.ts';
import { FULL_PATH_KEYS, type FullPathKey } from './bench-instance.ts';
import { FullPath, type FullPathSample } from './full-path.ts';
import { FAR, keyOn, openBroker } from './network-hsm.ts';
import { type Load, loadName } from './scenarios.ts';
import { median, rate } from './statistics.ts';
import type { Row } from './targets.ts';
import { medianRatioRows } from './traces.ts';

const [ES256, , , , A256GCM] = FULL_PATH_KEYS;
const UNARY: Load = { mode: 'unary', inFlight: 64 };
const STREAM: Load = { mode: 'stream', inFlight: 64 };
/** Enough for the JIT, and to fill the response cache. */
const WARM_UP_OPERATIONS = 20_000;

interface BaselineOptions {
  readonly signal: AbortSignal;
  readonly program: string | undefined;
  readonly baseline: string;
  readonly seconds: number;
  readonly rounds: number;
}

interface Comparison extends BaselineOptions {
  readonly own: FullPath;
  readonly other: FullPath;
}

/** One scenario's result with one pair of brokers. */
interface Round {
  readonly name: string;
  readonly cpuMicros: number;
  readonly cpuRatio: number;
  readonly rateRatio: number;
}

/** Each round starts new brokers, because two starts of one build can differ by 5% for as long as they run. */
export async function baselineRows(options: BaselineOptions): Promise<readonly Row[]> {
  const rounds: Round[] = [];
  for (let round = 0; round < options.rounds; round++) {
    rounds.push(...(await localRound(options)), await networkRound(options));
  }
  return [...Map.groupBy(rounds, ({ name }) => name)].flatMap(([name, all]) => [
    { measure: `${name}_cpu_us`, value: median(all.map((one) => one.cpuMicros)), unit: 'µs' },
    ...medianRatioRows(
      `${name}_cpu_vs_baseline`,
      all.map((one) => one.cpuRatio),
    ),
    ...medianRatioRows(
      `${name}_rate_vs_baseline`,
      all.map((one) => one.rateRatio),
    ),
  ]);
}

async function localRound(options: BaselineOptions): Promise<Round[]> {
  await using stack = new AsyncDisposableStack();
  const open = async (program: string | undefined): Promise<FullPath> =>
    stack.adopt(await FullPath.open(program, undefined, [ES256, A256GCM]), (path) => path.close());
  const comparison = { ...options, own: await open(options.program), other: await open(options.baseline) };
  const rounds: Round[] = [];
  for (const [key, load] of [
    [ES256, UNARY],
    [ES256, STREAM],
    [A256GCM, UNARY],
  ] as const) {
    await warmUp(comparison, key, load);
    rounds.push(await compare(comparison, `${key.algorithm.toLowerCase()}_${loadName(load)}`, key, load));
  }
  return rounds;
}

/** Encrypts on two distant tokens, whose sessions are the limit. */
async function networkRound(options: BaselineOptions): Promise<Round> {
  await using stack = new AsyncDisposableStack();
  const key = keyOn('A256GCM', 'a', 'b');
  const open = (program: string | undefined): Promise<FullPath> => {
    const device = stack.adopt(new VendorModule(MODULE, { aesKwpMechanism: 0x210b }), (one) => one.remove());
    return openBroker(device, FAR, [key], { program }, stack);
  };
  const comparison = { ...options, own: await open(options.program), other: await open(options.baseline) };
  return await compare(comparison, 'network_a256gcm', key, UNARY);
}

/** They warm up together too. V8 may shrink an idle process's heap, which makes its next rounds cost more. */
async function warmUp(comparison: Comparison, key: FullPathKey, load: Load): Promise<void> {
  const { own, other } = comparison;
  const warmAt = new Map([own, other].map((path) => [path, path.checkedResults + WARM_UP_OPERATIONS]));
  while ([...warmAt].some(([path, operations]) => path.checkedResults < operations)) {
    await sampleBoth(comparison, key, load);
  }
}

async function compare(comparison: Comparison, name: string, key: FullPathKey, load: Load): Promise<Round> {
  const pairs = [await sampleBoth(comparison, key, load), await sampleBoth(comparison, key, load)];
  const measured = pairs.map(([own]) => own);
  const baseline = pairs.map(([, other]) => other);
  return {
    name,
    cpuMicros: sum(measured, cpuMicros) / 2,
    cpuRatio: sum(measured, cpuMicros) / sum(baseline, cpuMicros),
    rateRatio: sum(measured, rate) / sum(baseline, rate),
  };
}

/** Both run at once, because a shared host's speed changes by a fifth from one second to the next. */
function sampleBoth(
  comparison: Comparison,
  key: FullPathKey,
  load: Load,
): Promise<[FullPathSample, FullPathSample]> {
  return Promise.all([
    sample(comparison, comparison.own, key, load),
    sample(comparison, comparison.other, key, load),
  ]);
}

/** @throws Error if a request fails */
async function sample(
  { signal, seconds }: BaselineOptions,
  path: FullPath,
  key: FullPathKey,
  load: Load,
): Promise<FullPathSample> {
  signal.throwIfAborted();
  const taken = await path.run(key, load, seconds);
  if (Object.keys(taken.failures).length > 0) {
    throw new Error(`requests failed: ${JSON.stringify(taken.failures)}`);
  }
  return taken;
}

function cpuMicros({ cpuUsPerOperation: { load: _generator, ...roles } }: FullPathSample): number {
  return Object.values(roles).reduce((total, micros) => total + micros, 0);
}

function sum(samples: readonly FullPathSample[], of: (sample: FullPathSample) => number): number {
  return samples.reduce((total, one) => total + of(one), 0);
}
