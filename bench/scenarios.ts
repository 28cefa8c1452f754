import type { BenchAlgorithm } from './algorithms.ts';
import { FULL_PATH_KEYS } from './bench-instance.ts';

/** One measurement in each round. Scenarios that are compared run next to each other. */
export type Scenario = { readonly name: string } & (
  | {
      readonly part: 'raw';
      readonly algorithm: BenchAlgorithm;
      readonly how: 'one-process' | 'two-processes' | 'alone';
    }
  | { readonly part: 'worker-path'; readonly algorithm: 'ES256' | 'RS256' }
  | { readonly part: 'echo'; readonly load: Load }
  | { readonly part: 'full'; readonly keyIndex: number; readonly load: Load; readonly content: Content }
);

export type FullScenario = Extract<Scenario, { readonly part: 'full' }>;

/** The kind of input in a sign request. */
export type Content = 'message' | 'digest';

export interface Load {
  readonly mode: 'unary' | 'stream';
  readonly inFlight: number;
}

export const LOADS: readonly Load[] = [
  { mode: 'unary', inFlight: 1 },
  { mode: 'unary', inFlight: 16 },
  { mode: 'unary', inFlight: 64 },
  { mode: 'stream', inFlight: 64 },
  { mode: 'stream', inFlight: 256 },
];

/** The load under which digest signing is compared with message signing. */
const DIGEST_LOAD: Load = LOADS[2]!;

/** Returns the load's part of a measure name, such as `unary64`. */
export function loadName({ mode, inFlight }: Load): string {
  return `${mode}${inFlight}`;
}

/** Returns a prefix such as `es256`, or `es256_verify_never` for the key with `verify: never`. */
export function keyPrefix(keyIndex: number): string {
  const { algorithm, verify } = FULL_PATH_KEYS[keyIndex]!;
  return `${algorithm.toLowerCase()}${verify === 'never' ? '_verify_never' : ''}`;
}

export const SCENARIOS: readonly Scenario[] = [
  ...rawScenarios('ES256'),
  { name: 'raw_es256_alone', part: 'raw', algorithm: 'ES256', how: 'alone' },
  { name: 'worker_path_es256', part: 'worker-path', algorithm: 'ES256' },
  ...LOADS.flatMap((load): Scenario[] => [
    { name: `echo_${loadName(load)}`, part: 'echo', load },
    fullScenario(0, load),
    ...(load === DIGEST_LOAD ? [fullScenario(0, load, 'digest')] : []),
    fullScenario(1, load),
  ]),
  ...rawScenarios('Ed25519'),
  ...LOADS.map((load) => fullScenario(2, load)),
  ...rawScenarios('RS256'),
  { name: 'worker_path_rs256', part: 'worker-path', algorithm: 'RS256' },
  ...LOADS.map((load) => fullScenario(3, load)),
  ...rawScenarios('A256GCM'),
  // Only signatures are streamed.
  ...LOADS.filter(({ mode }) => mode === 'unary').map((load) => fullScenario(4, load)),
  fullScenario(5, DIGEST_LOAD),
  fullScenario(5, DIGEST_LOAD, 'digest'),
];

/** The scenarios of a default run. */
export const HEADLINE_SCENARIOS: readonly string[] = [
  ...[...rawScenarios('ES256'), ...rawScenarios('RS256')].map(({ name }) => name),
  'raw_es256_alone',
  'echo_unary1',
  'echo_unary64',
  'es256_unary1',
  'es256_unary64',
  'es256_digest_unary64',
  'es256_stream256',
  'rs256_unary64',
  'rs256_stream64',
];

function rawScenarios(algorithm: BenchAlgorithm): Scenario[] {
  const prefix = `raw_${algorithm.toLowerCase()}`;
  return [
    { name: `${prefix}_one_process`, part: 'raw', algorithm, how: 'one-process' },
    { name: `${prefix}_two_processes`, part: 'raw', algorithm, how: 'two-processes' },
  ];
}

function fullScenario(keyIndex: number, load: Load, content: Content = 'message'): Scenario {
  const prefix = `${keyPrefix(keyIndex)}${content === 'digest' ? '_digest' : ''}`;
  return { name: `${prefix}_${loadName(load)}`, part: 'full', keyIndex, load, content };
}
