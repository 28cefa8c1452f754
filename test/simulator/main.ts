/** Runs the simulator. See docs/contributing/fault-tests.md. */

import { randomInt } from 'node:crypto';
import { enableCompileCache } from 'node:module';
import { Command, InvalidArgumentError, Option } from 'commander';
import { parsePoliciesInline } from './deployment/inline-policy.ts';
import { installVirtualTime } from './deployment/virtual-time.ts';
import { seedList } from './seed-list.ts';

const USAGE_ERROR = 2;
const INTERRUPTED = 130;

enableCompileCache();
installVirtualTime();
parsePoliciesInline();
const { DENSE, STANDARD } = await import('./mixes.ts');
const { formatFailure, Report } = await import('./report.ts');
const { run, shrink, signatureOf } = await import('./run.ts');
const { parseScenario, replayOf } = await import('./scenario.ts');
const { scriptOf } = await import('./seeds.ts');

function minutes(text: string): number {
  if (Number(text) > 0) return Number(text);
  throw new InvalidArgumentError('Give a number above 0.');
}

function scenarioList(text: string, earlier = []) {
  try {
    return [...earlier, parseScenario(text)];
  } catch (error) {
    throw new InvalidArgumentError(error.message);
  }
}

const program = new Command('npm run simulate --')
  .description('Drive real brokers with random actions, and compare them with a model.')
  .addOption(new Option('--minutes <number>', 'run new seeds for this long').argParser(minutes).default(1))
  .addOption(
    new Option('--seeds <list>', 'run these seeds, such as 7,20-29').argParser(seedList).conflicts('minutes'),
  )
  .addOption(
    new Option('--replay <scenario>', 'run a printed scenario; repeatable')
      .argParser(scenarioList)
      .conflicts(['minutes', 'seeds']),
  )
  .addOption(
    new Option('--dense', 'draw longer runs with more accidents and fewer queries').conflicts('replay'),
  )
  .option('--bail', 'stop after the first violation')
  .option('--shrink', 'shrink the failure of a replay too')
  .option('--no-shrink', 'print failures at their full length')
  .option('--trace', "print every request, command and line of the brokers' operational logs")
  .option('--json', 'print the report as JSON, and the rest on standard error')
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : USAGE_ERROR));
const options = program.parse().opts();
if (process.getuid() !== 0) program.error('the production profile needs root: run the command with sudo');

const print = (line: string) => void (options.json ? process.stderr : process.stdout).write(`${line}\n`);

function* work() {
  const mix = options.dense ? DENSE : STANDARD;
  if (options.replay !== undefined)
    yield* options.replay.map((scenario, i) => [`replay ${i + 1}`, replayOf(scenario)]);
  else for (const seed of options.seeds ?? newSeeds()) yield [`seed ${seed}`, scriptOf(seed, mix)];
}

function* newSeeds() {
  let seed = randomInt(1e9);
  do yield seed++;
  while (process.uptime() < options.minutes * 60);
}

const report = new Report();
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, () => {
    print(report.format(process.uptime()));
    process.exit(INTERRUPTED);
  });
}
const shrunk = new Set<string>();
for (const [name, script] of work()) {
  const result = await run(script, options.trace ? print : undefined);
  report.add(result);
  if (result.failures.length === 0) print(`${name} passes`);
  for (const [signature, [failure]] of Map.groupBy(result.failures, signatureOf)) {
    const shrinks = (options.shrink ?? options.replay === undefined) && !shrunk.has(signature);
    shrunk.add(signature);
    if (shrinks) print(`${name} fails at step ${failure.scenario.steps.length}: shrinking`);
    report.failures.push(formatFailure(name, shrinks ? await shrink(failure) : failure));
    print(report.failures.at(-1));
  }
  if (options.bail && report.failures.length > 0) break;
}
print(report.format(process.uptime()));
if (options.json) process.stdout.write(`${JSON.stringify(report)}\n`);
process.exitCode = report.failures.length === 0 ? 0 : 1;
