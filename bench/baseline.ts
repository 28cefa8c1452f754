/** Compares the CPU time per ES256 signature with another build's, across all of Lastmile's processes. */

import { FULL_PATH_KEYS } from './bench-instance.ts';
import { FullPath } from './full-path.ts';
import { type Load, loadName } from './scenarios.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';
import { medianRatioRows } from './traces.ts';

const [KEY] = FULL_PATH_KEYS;
const LOADS: readonly Load[] = [
  { mode: 'unary', inFlight: 64 },
  { mode: 'stream', inFlight: 64 },
];
/** Enough for the JIT, and to fill the response cache. */
const WARM_UP_OPERATIONS = 20_000;

interface BaselineOptions {
  readonly signal: AbortSignal;
  readonly program: string | undefined;
  readonly baseline: string;
  readonly seconds: number;
  readonly rounds: number;
}

export async function baselineRows(options: BaselineOptions): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const open = async (program: string | undefined): Promise<FullPath> =>
    stack.adopt(await FullPath.open(program, undefined, [KEY]), (path) => path.close());
  const own = await open(options.program);
  const other = await open(options.baseline);
  const rows: Row[] = [];
  for (const load of LOADS) rows.push(...(await compare(own, other, load, options)));
  return rows;
}

async function compare(own: FullPath, other: FullPath, load: Load, options: BaselineOptions): Promise<Row[]> {
  const { signal, seconds, rounds } = options;
  const microsOf = async (path: FullPath): Promise<number> => {
    signal.throwIfAborted();
    const { cpuUsPerOperation, failures } = await path.run(KEY, load, seconds);
    if (Object.keys(failures).length > 0) throw new Error(`requests failed: ${JSON.stringify(failures)}`);
    const { load: _generator, ...roles } = cpuUsPerOperation;
    return Object.values(roles).reduce((sum, micros) => sum + micros, 0);
  };
  // They warm up in turns too. V8 may shrink an idle process's heap, which makes its next rounds cost more.
  const warmAt = new Map([own, other].map((path) => [path, path.checkedResults + WARM_UP_OPERATIONS]));
  while ([...warmAt].some(([path, operations]) => path.checkedResults < operations)) {
    await microsOf(own);
    await microsOf(other);
  }
  const micros: number[] = [];
  const ratios: number[] = [];
  for (let round = 0; round < rounds; round++) {
    // Each round runs own, other, other, own, so that drift affects both equally.
    const first = await microsOf(own);
    const baseline = (await microsOf(other)) + (await microsOf(other));
    const measured = first + (await microsOf(own));
    micros.push(measured / 2);
    ratios.push(measured / baseline);
  }
  const name = `es256_${loadName(load)}_cpu`;
  return [
    { measure: `${name}_us`, value: median(micros), unit: 'µs' },
    ...medianRatioRows(`${name}_vs_baseline`, ratios),
  ];
}
