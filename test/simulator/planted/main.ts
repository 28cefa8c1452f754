/** Prints the share of the planted bugs that random seeds catch. See docs/contributing/simulator.md. */

import { availableParallelism } from 'node:os';
import { Argument, Command, InvalidArgumentError } from 'commander';
import { CATALOGUE } from './catalogue.ts';
import { huntEach, TARGET_SHARE } from './hunt.ts';

const USAGE_ERROR = 2;

function positive(text: string): number {
  if (Number(text) > 0) return Number(text);
  throw new InvalidArgumentError('Give a number above 0.');
}

const program = new Command('npm run simulate:planted --')
  .description('Plant each bug in turn, and run new seeds until the first violation.')
  .addArgument(new Argument('[bugs...]', 'only these bugs').choices(Object.keys(CATALOGUE)))
  .option('--minutes <number>', 'the time for each bug', positive, 3)
  .option(
    '--jobs <number>',
    'the bugs to try at once, each in its own process',
    positive,
    availableParallelism(),
  )
  .option('--verbose', 'print each violation with its steps')
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : USAGE_ERROR));
const { minutes, jobs, verbose } = program.parse().opts();
if (process.getuid() !== 0) program.error('the production profile needs root: run the command with sudo');

const print = (line: string) => process.stdout.write(`${line}\n`);
const bugs = program.args.length > 0 ? program.args : Object.keys(CATALOGUE);
const missed: string[] = [];
const budget = ({ seconds }) =>
  seconds < minutes * 60 ? ['--minutes', String(minutes - seconds / 60)] : undefined;
await huntEach(bugs, budget, Math.ceil(jobs), ({ bug, runs, seconds, failure, unplanted }) => {
  // The last seed can end after the time is up.
  const isCaught = failure !== undefined && seconds <= minutes * 60;
  if (!isCaught) missed.push(bug);
  print(
    `${isCaught ? 'caught' : 'MISSED'}  check ${CATALOGUE[bug].check}  ${bug}: ${runs} seeds, ${Math.round(seconds)} s`,
  );
  if (verbose && failure !== undefined) print(`  ${failure}`);
  for (const other of unplanted) print(`  this fails without the bug too: ${other}`);
});
const caught = bugs.length - missed.length;
print(
  `caught ${caught} of ${bugs.length} (${Math.floor((100 * caught) / bugs.length)}%); missed: ${missed.join(', ') || 'none'}`,
);
process.exitCode = caught / bugs.length >= TARGET_SHARE ? 0 : 1;
