import { writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { setup as buildInCache } from '../test/fakes/runner/run-cache.ts';
import { agentRows } from './agent.ts';
import { anomalyRows } from './anomaly/detection.ts';
import { detectionRows } from './anomaly/signing-cost.ts';
import { approvalRows } from './approvals.ts';
import { AUDIT_PARTS } from './audit/parts.ts';
import { LARGEST, type Sized, sizedTo } from './audit/size.ts';
import { baselineRows } from './baseline.ts';
import {
  FORBIDDEN_KEY,
  FULL_PATH_KEYS,
  OTHER_RULES,
  UNKNOWN_KEY,
  UNKNOWN_KEY_WITHIN_RULES,
} from './bench-instance.ts';
import { type BenchToken, createBenchTokens, removeBenchTokens } from './bench-tokens.ts';
import type { Sample } from './closed-loop.ts';
import { clusterRows } from './cluster/cluster.ts';
import { policyHistoryRows } from './cluster/policy-history.ts';
import { configReloadRows } from './config-reload.ts';
import { containerRows } from './container.ts';
import { decisionRows } from './decisions.ts';
import { estateRows } from './estate/rows.ts';
import { failoverRows } from './failover.ts';
import { fairnessRows } from './fairness.ts';
import { FEATURE_NAMES, featureRows } from './features/run.ts';
import { floodRows } from './flood.ts';
import { type ByRole, FullPath } from './full-path.ts';
import { goLibraryRows } from './go-library.ts';
import { GrpcEcho } from './grpc-echo.ts';
import { exchangeRows } from './identity/exchange.ts';
import { handshakeRows } from './identity/handshake.ts';
import { hardwareRows } from './identity/hardware.ts';
import { identitiesRows } from './identity/identities.ts';
import { keyReviewRows } from './key-review.ts';
import { moduleSwapRows } from './module-swap.ts';
import { networkHsmRows } from './network-hsm.ts';
import { overloadRows } from './overload.ts';
import { policyDiffRows } from './policy-diff.ts';
import { policyReloadRows } from './policy-reload.ts';
import { PROFILED_ROLES, profiles } from './probe/profile.ts';
import { slowestSteps } from './probe/slowest.ts';
import { proofRows } from './proof.ts';
import { publishedKeysRows } from './published-keys.ts';
import { RawPkcs11 } from './raw-pkcs11.ts';
import { fsyncMs, realFileSystem } from './real-file-system.ts';
import { reconnectRows } from './reconnect.ts';
import { machineLine, otherTable, rowsOf, scenarioTable, targetTable, threadTable } from './report.ts';
import { rotationRows } from './rotation.ts';
import { HEADLINE_SCENARIOS, SCENARIOS, type Scenario } from './scenarios.ts';
import { sdkRows } from './sdk.ts';
import { simulationRows } from './simulate.ts';
import { slowTokenRows } from './slow-token.ts';
import type { Row } from './targets.ts';
import { traceRows } from './traces.ts';
import { twoTokensRows } from './two-tokens.ts';
import { upgradeRows } from './upgrade.ts';
import { BUSY_LOADS, warmCompilers } from './warm-up.ts';
import { WorkerPath } from './worker-path.ts';

/** `npm run bench`: docs/contributing/measurements.md describes the measures and the method. */
const USAGE = `usage: npm run bench -- [--all] [--json FILE] [--only NAME]... [--seconds N] [--rounds N] [--long] [--entries N] [--program FILE] [--baseline FILE] [--profile ROLE] [--slowest]

Builds the source tree and measures the headline rows in under 5 minutes: a network HSM, the overhead on SoftHSM2, and memory.

  --all         run every benchmark, in about half an hour; --long and --entries imply it unless there is --only
  --json FILE   save the numbers as an array of {measure, value, unit}
  --only NAME   only scenarios whose name contains NAME, and the parts \`refusals\`, \`memory\`, \`decisions\`, \`simulate\`, \`failover\`, \`module-swap\`, \`fairness\`, \`overload\`, \`network-hsm\`, \`agent\`, \`sdk\`, \`estate\`, \`slow-token\`, \`two-tokens\`, \`approvals\`, \`proof\`, \`upgrade\`, \`traces\`, \`detection-cost\`, \`handshake\`, \`exchange\`, \`identities\`, \`hardware\`, \`anomaly\`, \`published-keys\`, \`config-reload\`, \`key-review\`, \`policy-diff\`, \`policy-history\`, \`policy-reload\`, \`rotation\` and ${Object.keys(AUDIT_PARTS).join(', ')}; may be repeated
                \`cluster\` and \`container\` (as root) run only when they are named, after \`bash deploy/bootstrap.sh --all\`; so do \`reconnect\` and \`go-library\`, which need Go
                \`features\` times each feature through each interface, and needs Go, Java and Python; \`--only features_files\` selects by the start of a measure's name
  --seconds N   duration of each sample, default 1; twice as long in \`network-hsm\`, \`agent\`, \`sdk\`, \`go-library\` and \`estate\`
  --rounds N    samples per scenario, default 3
  --long        run a million operations before measuring memory, and use full-size audit logs
  --entries N   size of the largest audit log: 100,000 by default, 10 million with --long
  --program FILE  the program to measure, such as dist/broker/main.js; default with --all or --only: this source tree, built for --only estate
  --baseline FILE  instead of measures, compare the CPU time per signature and the throughput with those of another build's program
  --profile ROLE  instead of measures, show the 20 most expensive functions of ${PROFILED_ROLES.join(', ')} in each scenario of the full path
  --slowest     instead of measures, show the time per step in the slowest 1% of requests of each full-path scenario
`;

const MILLION = 1_000_000;
/** By this point heaps and caches have reached their steady size. */
const SETTLED_OPERATIONS = 200_000;
const REFUSED_CALLS = 10_000;
/** Lines of the broker's log to print if requests failed. */
const FAILURE_LOG_LINES = 5;
const WARM_UP_SECONDS = 0.4;
/** Bounds the results that are held in memory until they are checked. */
const SLICE_SECONDS = 3;

const { values: flags } = parseArgs({
  options: {
    all: { type: 'boolean', default: false },
    json: { type: 'string' },
    only: { type: 'string', multiple: true },
    seconds: { type: 'string', default: '1' },
    rounds: { type: 'string', default: '3' },
    long: { type: 'boolean', default: false },
    entries: { type: 'string' },
    program: { type: 'string' },
    baseline: { type: 'string' },
    profile: { type: 'string' },
    slowest: { type: 'boolean', default: false },
    help: { type: 'boolean', short: 'h', default: false },
  },
});

const isDiagnostic = flags.profile !== undefined || flags.slowest || flags.baseline !== undefined;
const isHeadline = !(flags.all || flags.only || flags.long || flags.entries || isDiagnostic);
const HEADLINE = [...HEADLINE_SCENARIOS, 'memory', 'network-hsm'];
/** Measures that the scenario table does not show. */
const DERIVED = /^worker_path.*vs_raw$|_vs_echo_p(50|99)_|^own_per_verify_|^switches_per_op_/;

let program = flags.program && resolve(flags.program);
const interrupted = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => interrupted.abort(new Error(`ended by ${signal}`)));
}

// The reader may close the pipe early (`| head`). Child processes must still be stopped.
process.stdout.on('error', (error) => interrupted.abort(error));

/** Benchmarks that start their own fixtures. */
const STANDALONE_PARTS: Readonly<
  Record<string, (signal: AbortSignal, sized: Sized, program: string | undefined) => Promise<readonly Row[]>>
> = {
  failover: failoverRows,
  'module-swap': moduleSwapRows,
  fairness: fairnessRows,
  flood: floodRows,
  overload: overloadRows,
  'slow-token': slowTokenRows,
  'two-tokens': twoTokensRows,
  approvals: approvalRows,
  proof: proofRows,
  'published-keys': publishedKeysRows,
  'config-reload': configReloadRows,
  'key-review': keyReviewRows,
  'policy-diff': policyDiffRows,
  'policy-history': policyHistoryRows,
  'policy-reload': policyReloadRows,
  rotation: rotationRows,
  upgrade: upgradeRows,
  container: containerRows,
  cluster: clusterRows,
  traces: traceRows,
  handshake: handshakeRows,
  reconnect: reconnectRows,
  exchange: exchangeRows,
  identities: identitiesRows,
  hardware: hardwareRows,
  anomaly: anomalyRows,
  'detection-cost': detectionRows,
  ...AUDIT_PARTS,
};

/** Shared fixtures, started only if a selected scenario needs them. */
interface Parts {
  readonly raw: RawPkcs11 | undefined;
  readonly workerPath: WorkerPath | undefined;
  readonly echo: GrpcEcho | undefined;
  readonly full: FullPath | undefined;
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

function progress(text: string): void {
  process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${text}` : '');
}

function isWanted(name: string): boolean {
  if (isHeadline) return HEADLINE.includes(name);
  // `cluster` needs PostgreSQL. `container` needs root and a container engine, and builds for minutes. The others need toolchains.
  if (flags.only === undefined) {
    return !['cluster', 'container', 'reconnect', 'go-library', 'features'].includes(name);
  }
  if (name === 'features') return FEATURE_NAMES.some(isWantedFeature);
  return flags.only.some((wanted) => name.includes(wanted));
}

function isWantedFeature(name: string): boolean {
  return flags.only?.some((wanted) => name.startsWith(wanted)) ?? false;
}

/** `features` runs the agent of the build, also with `--program`. */
function needsBuild(): boolean {
  if (isWanted('features')) return true;
  return program === undefined && (isHeadline || flags.only?.includes('estate') === true);
}

function positive(text: string, flag: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new Error(`--${flag} must be a number above 0, not ${text}`);
  return value;
}

async function main(): Promise<void> {
  const seconds = positive(flags.seconds, 'seconds');
  const rounds = Math.ceil(positive(flags.rounds, 'rounds'));
  const sized = sizedTo(positive(flags.entries ?? String(flags.long ? LARGEST : LARGEST / 100), 'entries'));
  const scenarios = SCENARIOS.filter(({ name }) => isWanted(name));
  const others = [
    'refusals',
    'memory',
    'decisions',
    'simulate',
    'network-hsm',
    'agent',
    'sdk',
    'go-library',
    'estate',
    'features',
    ...Object.keys(STANDALONE_PARTS),
  ].filter(isWanted);
  if (scenarios.length + others.length === 0)
    throw new Error(`no benchmark matches ${flags.only?.join(' or ')}`);
  // The tokens, the instance and the audit log all go under TMPDIR.
  const place = realFileSystem();
  process.env.TMPDIR = place;
  const fsync = fsyncMs(place);
  say(`${machineLine()}; fsync ${fsync.toFixed(2)} ms`);

  if (isDiagnostic) return await runDiagnostics(scenarios, seconds, rounds);

  await using resources = new AsyncDisposableStack();
  if (needsBuild()) {
    // The memory and start targets apply to a build. From source, each process also loads and runs the type stripper.
    progress('building');
    resources.defer(await buildInCache());
    program ??= join(String(process.env['RUN_CACHE']), 'build/broker/main.js');
  }
  const parts = await openParts(scenarios, others, resources);
  const samples = await takeRounds(parts, scenarios, seconds, rounds);
  const rows: Row[] = [...rowsOf(samples)];
  const more: Row[] = [{ measure: 'fsync_p50_ms', value: fsync, unit: 'ms' }];
  if (parts.full !== undefined) {
    if (others.includes('refusals')) more.push(...(await refusalRows(parts.full)));
    if (others.includes('memory')) more.push(...(await memoryRows(parts.full)));
    more.push({ measure: 'results_checked', value: parts.full.checkedResults, unit: '1' });
  }
  if (others.includes('decisions')) {
    progress('decisions');
    more.push(...decisionRows());
  }
  const broken: string[] = [];
  const standalone: typeof STANDALONE_PARTS = {
    ...STANDALONE_PARTS,
    simulate: () => simulationRows(),
    // An encryption takes 40 ms, so longer samples reduce the error from operations that finish late.
    'network-hsm': (signal) => networkHsmRows({ signal, program, seconds: 2 * seconds, rounds }),
    estate: (signal) => estateRows({ signal, program, seconds: 2 * seconds, rounds }),
    features: (signal) =>
      featureRows({ signal, program: String(program), rounds, isWanted: isWantedFeature }),
    sdk: (signal) => sdkRows({ signal, program, seconds: 2 * seconds, rounds }),
    'go-library': (signal) => goLibraryRows({ signal, program, seconds: 2 * seconds, rounds }),
    agent: (signal) => agentRows({ signal, program, seconds: 2 * seconds, rounds }),
  };
  for (const [name, measure] of Object.entries(standalone)) {
    if (!others.includes(name)) continue;
    progress(name);
    try {
      more.push(...(await measure(interrupted.signal, sized, program)));
    } catch (error) {
      // One failed benchmark must not discard the results of the others.
      if (interrupted.signal.aborted) throw error;
      broken.push(`${name} could not be measured: ${error instanceof Error ? error.stack : error}`);
    }
  }
  rows.push(...more);
  progress('');
  say(`\n${rounds} rounds of ${seconds} s each`);
  if (parts.full !== undefined) {
    say(
      `full path: ${OTHER_RULES} other rules in the policy; all ${parts.full.checkedResults} results were verified`,
    );
  }
  say('');
  if (scenarios.length > 0) say(`${scenarioTable(samples, rows)}\n`);
  if (parts.full !== undefined) say(`${threadTable(rows)}\n`);
  // The network scenarios' CPU time by thread goes only to --json.
  const shown = more.filter(({ measure }) => !/^network_.*_per_op_/.test(measure));
  say(`${otherTable([...shown, ...rows.filter(({ measure }) => DERIVED.test(measure))])}\n`);
  say(targetTable(rows, flags.only === undefined && !isHeadline));
  if (flags.json !== undefined) await writeFile(flags.json, `${JSON.stringify(rows, null, 2)}\n`);
  if (broken.length > 0) {
    say(`\n${broken.join('\n')}`);
    process.exitCode = 1;
  }
  const failures = failuresOf(samples);
  if (failures !== '') {
    say(
      `\nrequests failed:\n${failures}\nthe broker's last log lines:\n${parts.full?.lastWords(FAILURE_LOG_LINES) ?? ''}`,
    );
    process.exitCode = 1;
  }
}

async function runDiagnostics(
  scenarios: readonly Scenario[],
  seconds: number,
  rounds: number,
): Promise<void> {
  if (flags.baseline === undefined) return await runProbes(scenarios, seconds * rounds);
  const baseline = resolve(flags.baseline);
  say(otherTable(await baselineRows({ signal: interrupted.signal, program, baseline, seconds, rounds })));
}

/** Runs `--profile` and `--slowest`. Both slow down the broker, so no measures are reported. */
async function runProbes(scenarios: readonly Scenario[], seconds: number): Promise<void> {
  const { profile, slowest } = flags;
  if (profile !== undefined && !PROFILED_ROLES.includes(profile))
    throw new Error(`--profile must be one of ${PROFILED_ROLES.join(', ')}`);
  const whole = scenarios.filter((scenario) => scenario.part === 'full');
  if (whole.length === 0) throw new Error('--only names no scenario of the full path, such as es256_unary64');
  for (const tables of [
    profile === undefined ? [] : profiles(profile, whole, seconds, program),
    slowest ? slowestSteps(whole, seconds, program) : [],
  ]) {
    for await (const text of tables) {
      interrupted.signal.throwIfAborted();
      say(text);
    }
  }
}

function failuresOf(samples: ReadonlyMap<string, readonly Sample[]>): string {
  const lines: string[] = [];
  for (const [name, taken] of samples) {
    const reasons: Record<string, number> = {};
    for (const { failures } of taken) {
      for (const [reason, count] of Object.entries(failures))
        reasons[reason] = (reasons[reason] ?? 0) + count;
    }
    const parts = Object.entries(reasons).map(([reason, count]) => `${count} ${reason}`);
    if (parts.length > 0) lines.push(`  ${name}: ${parts.join(', ')}`);
  }
  return lines.join('\n');
}

async function openParts(
  scenarios: readonly Scenario[],
  others: readonly string[],
  resources: AsyncDisposableStack,
): Promise<Parts> {
  const needs = (part: Scenario['part']) => scenarios.some((scenario) => scenario.part === part);
  const closing = <T extends { close(): Promise<void> }>(part: T): T =>
    resources.adopt(part, (it) => it.close());
  let tokens: readonly BenchToken[] = [];
  if (needs('raw') || needs('worker-path'))
    tokens = resources.adopt(await createBenchTokens(), removeBenchTokens);
  return {
    raw: needs('raw') ? closing(await RawPkcs11.open(tokens)) : undefined,
    workerPath: needs('worker-path') ? closing(await WorkerPath.open(tokens)) : undefined,
    echo: needs('echo') ? closing(await GrpcEcho.open()) : undefined,
    full:
      needs('full') || others.includes('refusals') || others.includes('memory')
        ? closing(await FullPath.open(program))
        : undefined,
  };
}

async function takeRounds(
  parts: Parts,
  scenarios: readonly Scenario[],
  seconds: number,
  rounds: number,
): Promise<ReadonlyMap<string, readonly Sample[]>> {
  const samples = new Map<string, Sample[]>();
  progress('warming up');
  await warmCompilers(parts.echo, parts.full, interrupted.signal);
  // Round 0 warms up each scenario and is discarded.
  for (let round = 0; round <= rounds; round += 1) {
    for (const scenario of scenarios) {
      interrupted.signal.throwIfAborted();
      progress(`${round === 0 ? 'warming up' : `round ${round} of ${rounds}`}: ${scenario.name}`);
      const sample = await take(parts, scenario, round === 0 ? WARM_UP_SECONDS : seconds);
      if (round === 0) continue;
      const taken = samples.get(scenario.name);
      if (taken === undefined) samples.set(scenario.name, [sample]);
      else taken.push(sample);
    }
  }
  return samples;
}

function take(parts: Parts, scenario: Scenario, seconds: number): Promise<Sample> {
  switch (scenario.part) {
    case 'raw': {
      const raw = parts.raw!;
      if (scenario.how === 'alone') return raw.alone(scenario.algorithm, seconds);
      return scenario.how === 'one-process'
        ? raw.oneProcess(scenario.algorithm, seconds)
        : raw.processForEachToken(scenario.algorithm, seconds);
    }
    case 'worker-path':
      return parts.workerPath!.run(scenario.algorithm, seconds);
    case 'echo':
      return parts.echo!.run(scenario.load.mode, scenario.load.inFlight, seconds);
    case 'full': {
      return parts.full!.run(FULL_PATH_KEYS[scenario.keyIndex]!, scenario.load, seconds, scenario.content);
    }
    default:
      return scenario satisfies never;
  }
}

/** The latency of a denial must not reveal whether the key exists. */
async function refusalRows(full: FullPath): Promise<readonly Row[]> {
  progress('refusals');
  const pair = await full.refusals([FORBIDDEN_KEY, UNKNOWN_KEY], REFUSED_CALLS);
  const within = await full.refusals([FORBIDDEN_KEY, UNKNOWN_KEY_WITHIN_RULES], REFUSED_CALLS / 4);
  const apart = (medians: readonly number[]) => Math.max(...medians) / Math.min(...medians);
  return [
    { measure: 'refusal_forbidden_key_median_ms', value: pair[0]!, unit: 'ms' },
    { measure: 'refusal_unknown_key_median_ms', value: pair[1]!, unit: 'ms' },
    { measure: 'refusal_median_ratio', value: apart(pair), unit: 'ratio' },
    { measure: 'refusal_unknown_within_rules_ratio', value: apart(within), unit: 'ratio' },
  ];
}

async function memoryRows(full: FullPath): Promise<readonly Row[]> {
  const total = (memory: ByRole) => Object.values(memory).reduce((sum, mib) => sum + mib, 0);
  let slice = 0;
  const goOnTo = async (goal: number) => {
    while (full.checkedResults < goal) {
      interrupted.signal.throwIfAborted();
      progress(`memory: ${full.checkedResults} operations of ${goal}`);
      await full.run(FULL_PATH_KEYS[0], BUSY_LOADS[slice++ % BUSY_LOADS.length]!, SLICE_SECONDS);
    }
    return { operations: full.checkedResults, memory: full.memory() };
  };
  // Take two samples with work between them, to measure growth.
  const first = await goOnTo(flags.long || flags.only === undefined ? SETTLED_OPERATIONS : 0);
  const { operations, memory } = await goOnTo(Math.max(flags.long ? MILLION : 0, first.operations + 1));
  const mib = total(memory);
  const growth = ((mib - total(first.memory)) * 100_000) / (operations - first.operations);
  return [
    ...Object.entries(memory).map(([role, value]) => ({
      measure: `pss_mib_${role.replaceAll('-', '_')}`,
      value,
      unit: 'MiB',
    })),
    { measure: 'pss_total_mib', value: mib, unit: 'MiB' },
    { measure: 'pss_total_mib_operations', value: operations, unit: '1' },
    ...(operations >= SETTLED_OPERATIONS
      ? [{ measure: 'pss_total_mib_settled', value: mib, unit: 'MiB' }]
      : []),
    ...(operations >= MILLION
      ? [
          { measure: 'pss_total_mib_after_1m_ops', value: mib, unit: 'MiB' },
          { measure: 'pss_growth_mib_per_100k_ops', value: growth, unit: 'MiB' },
        ]
      : []),
  ];
}

if (flags.help) {
  process.stdout.write(USAGE);
} else {
  try {
    await main();
  } catch (error) {
    progress('');
    process.stderr.write(
      `bench: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}\n`,
    );
    process.exitCode = 1;
  }
}
