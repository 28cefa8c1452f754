import { availableParallelism, cpus } from 'node:os';
import { BENCH_ALGORITHMS, type FullPathAlgorithm } from './algorithms.ts';
import { FULL_PATH_KEYS } from './bench-instance.ts';
import type { Sample } from './closed-loop.ts';
import type { ByRole, FullPathSample } from './full-path.ts';
import { keyPrefix, LOADS, loadName, SCENARIOS, type Scenario } from './scenarios.ts';
import { median, rate, ratio, summarise } from './statistics.ts';
import { formatNumber, table } from './table.ts';
import { judge, type Row, TARGETS } from './targets.ts';

/** Samples by scenario name, one per round. */
export type Samples = ReadonlyMap<string, readonly Sample[]>;

/** Derives all measures from the samples. */
export function rowsOf(samples: Samples): readonly Row[] {
  return [
    ...SCENARIOS.flatMap((scenario) => scenarioRows(scenario, samples.get(scenario.name) ?? [])),
    ...ceilingRows(samples),
    ...addedLatencyRows(samples),
    ...tailRows(samples),
    ...ownCostRows(samples),
    ...digestCostRows(samples),
  ];
}

function scenarioRows({ name, part }: Scenario, samples: readonly Sample[]): readonly Row[] {
  if (samples.length === 0) return [];
  const { operationsPerSecond, p50Ms, p99Ms, p999Ms, failures } = summarise(samples);
  return [
    { measure: `${name}_ops_per_s`, value: operationsPerSecond, unit: '1/s' },
    { measure: `${name}_p50_ms`, value: p50Ms, unit: 'ms' },
    { measure: `${name}_p99_ms`, value: p99Ms, unit: 'ms' },
    { measure: `${name}_p999_ms`, value: p999Ms, unit: 'ms' },
    ...(part === 'full'
      ? [
          { measure: `${name}_failures`, value: failures, unit: '1' },
          ...cpuRows(name, samples as readonly FullPathSample[]),
        ]
      : []),
  ];
}

export function cpuRows(name: string, samples: readonly FullPathSample[]): readonly Row[] {
  const rows = (what: string, unit: string, of: (sample: FullPathSample) => ByRole): Row[] =>
    [...new Set(samples.flatMap((sample) => Object.keys(of(sample))))].map((part) => ({
      measure: `${name}_${what}_per_op_${part.replaceAll(/[- ]/g, '_')}`,
      value: median(samples.map((sample) => of(sample)[part] ?? 0)),
      unit,
    }));
  return [
    ...rows('cpu_us', 'us', (sample) => ({
      ...sample.cpuUsPerOperation,
      ...sample.threadUsPerOperation,
      module: sample.moduleUsPerOperation,
    })),
    ...rows('switches', '1', (sample) => sample.switchesPerOperation),
  ];
}

function total(parts: ByRole): number {
  return Object.values(parts).reduce((sum, part) => sum + part, 0);
}

/** Compares the CPU time of the broker and its children for a digest and for a message, round by round. */
function digestCostRows(samples: Samples): readonly Row[] {
  const [digest, message] = ['es256_digest_unary64', 'es256_unary64'].map((name) =>
    samples.get(name)?.map((sample) => total({ ...(sample as FullPathSample).cpuUsPerOperation, load: 0 })),
  );
  if (digest === undefined || message === undefined) return [];
  const value = median(digest.map((micros, round) => micros / message[round]!));
  return [{ measure: 'es256_digest_cpu_vs_message', value, unit: 'ratio' }];
}

/** Reports Lastmile's own overhead in units that do not depend on machine speed. */
function ownCostRows(samples: Samples): readonly Row[] {
  const row = (measure: string, scenario: string, unit: string, of: (sample: FullPathSample) => number) => {
    const taken = samples.get(scenario) as readonly FullPathSample[] | undefined;
    return taken === undefined ? [] : [{ measure, value: median(taken.map(of)), unit }];
  };
  const ownPerVerify = ({ cpuUsPerOperation, moduleUsPerOperation, verifyUs }: FullPathSample) =>
    (total({ ...cpuUsPerOperation, load: 0 }) - moduleUsPerOperation - verifyUs) / verifyUs;
  return [
    ...row('own_per_verify_stream256', 'es256_stream256', 'ratio', ownPerVerify),
    ...row('own_per_verify_unary64', 'es256_unary64', 'ratio', ownPerVerify),
    ...row('switches_per_op_at_1', 'es256_unary1', '1', (sample) => total(sample.switchesPerOperation)),
  ];
}

function tailRows(samples: Samples): readonly Row[] {
  return [1, 16, 64].flatMap((inFlight) => {
    const [full, echo] = ['es256', 'echo'].map((name) => samples.get(`${name}_unary${inFlight}`));
    if (full === undefined || echo === undefined) return [];
    const value = summarise(full).p99Ms / summarise(echo).p99Ms;
    return { measure: `es256_p99_vs_echo_p99_at_${inFlight}`, value, unit: 'ratio' };
  });
}

function ceilingRows(samples: Samples): readonly Row[] {
  const rows: Row[] = [];
  const add = (
    measure: string,
    path: readonly Sample[] | undefined,
    ceiling: readonly Sample[] | undefined,
  ) => {
    if (path !== undefined && ceiling !== undefined)
      rows.push({ measure, value: ratio(path, ceiling), unit: 'ratio' });
  };
  for (const algorithm of BENCH_ALGORITHMS) {
    const name = algorithm.toLowerCase();
    add(`worker_path_${name}_vs_raw`, samples.get(`worker_path_${name}`), rawCeiling(samples, algorithm));
  }
  for (const [keyIndex, { algorithm }] of FULL_PATH_KEYS.entries()) {
    for (const load of LOADS) {
      const name = `${keyPrefix(keyIndex)}_${loadName(load)}`;
      add(`${name}_vs_raw`, samples.get(name), rawCeiling(samples, algorithm));
      add(`${name}_vs_echo`, samples.get(name), samples.get(`echo_${loadName(load)}`));
    }
  }
  for (const name of ['es256', 'es384'])
    add(`${name}_digest_vs_message`, samples.get(`${name}_digest_unary64`), samples.get(`${name}_unary64`));
  return rows;
}

/** Returns the faster baseline: one process, or one process per token. */
export function rawCeiling(samples: Samples, algorithm: FullPathAlgorithm): readonly Sample[] | undefined {
  const prefix = `raw_${algorithm.toLowerCase()}`;
  const [one, two] = [samples.get(`${prefix}_one_process`), samples.get(`${prefix}_two_processes`)];
  if (one === undefined || two === undefined) return one ?? two;
  return median(one.map(rate)) > median(two.map(rate)) ? one : two;
}

/** Reports the latency that Lastmile adds to a single request, excluding the network and the token. */
function addedLatencyRows(samples: Samples): readonly Row[] {
  const [full, echo, raw] = ['es256_unary1', 'echo_unary1', 'raw_es256_alone'].map((name) =>
    samples.get(name),
  );
  if (full === undefined || echo === undefined || raw === undefined) return [];
  const value = summarise(full).p50Ms - summarise(echo).p50Ms - summarise(raw).p50Ms;
  return [
    { measure: 'es256_added_p50_ms_at_1', value, unit: 'ms' },
    { measure: 'es256_added_vs_echo_p50_at_1', value: value / summarise(echo).p50Ms, unit: 'ratio' },
  ];
}

/** Shows the median and the range across rounds. A wide range indicates other load on the machine. */
export function scenarioTable(samples: Samples, rows: readonly Row[]): string {
  const value = (measure: string) => formatNumber(rows.find((row) => row.measure === measure)?.value);
  const lines = SCENARIOS.flatMap(({ name }) => {
    const taken = samples.get(name);
    if (taken === undefined) return [];
    const rates = taken.map(rate);
    return [
      [
        name,
        value(`${name}_ops_per_s`),
        `${formatNumber(Math.min(...rates))}..${formatNumber(Math.max(...rates))}`,
        value(`${name}_p50_ms`),
        value(`${name}_p99_ms`),
        value(`${name}_p999_ms`),
        value(`${name}_vs_raw`),
        value(`${name}_vs_echo`),
        ...CPU_ROLES.map((role) => value(`${name}_cpu_us_per_op_${role}`)),
      ],
    ];
  });
  const header = ['', 'ops/s', 'rounds', 'p50 ms', 'p99 ms', 'p99.9 ms', 'vs raw', 'vs echo'];
  return table([...header, ...CPU_ROLES.map((role) => `${role.replace('token_', '')} µs/op`)], lines);
}

const CPU_ROLES = ['broker', 'gateway', 'token_worker', 'load'];

/** Maps thread names in measures to column headings. */
const THREADS = {
  broker_main: 'broker',
  broker_verification: 'verifying',
  broker_files: 'files',
  broker_helpers: 'collector',
  gateway_main: 'gateway',
  gateway_helpers: 'collector',
  token_worker_main: 'worker',
  token_worker_files: 'its pool',
  module: 'in C_Sign',
};

/** Shows CPU microseconds per full-path operation, with voluntary context switches in parentheses. */
export function threadTable(rows: readonly Row[]): string {
  const values = new Map(rows.map(({ measure, value }) => [measure, value]));
  const lines = SCENARIOS.filter(({ name }) => values.has(`${name}_cpu_us_per_op_module`)).map(({ name }) => [
    name,
    ...Object.keys(THREADS).map((thread) => {
      const switches = values.get(`${name}_switches_per_op_${thread}`);
      const micros = values.get(`${name}_cpu_us_per_op_${thread}`)?.toFixed(0) ?? '-';
      return switches === undefined ? micros : `${micros} (${switches.toFixed(1)})`;
    }),
  ]);
  return table(['µs/op (switches)', ...Object.values(THREADS)], lines);
}

/** Omits the targets that the run did not measure, unless `isComplete`. */
export function targetTable(rows: readonly Row[], isComplete: boolean): string {
  return table(
    ['', 'measured', 'target', ''],
    TARGETS.flatMap((target) => {
      const { verdict, value } = judge(target, rows);
      if (verdict === 'not measured' && !isComplete) return [];
      return [[target.measure, formatNumber(value), `${target.relation} ${target.bound}`, verdict]];
    }),
  );
}

export function otherTable(rows: readonly Row[]): string {
  return table(
    ['', 'value', 'unit'],
    rows.map(({ measure, value, unit }) => [measure, formatNumber(value), unit]),
  );
}

export function machineLine(): string {
  return `${availableParallelism()} processors (${cpus()[0]?.model ?? 'unknown'}), Node ${process.versions.node}, ${process.platform} ${process.arch}`;
}
