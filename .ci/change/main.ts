/** `npm run check:change`: runs the checks and the quick tests of one change, and names the slower tests that cover it. */

import { spawnSync } from 'node:child_process';
import { parseArgs } from 'node:util';
import { listTestFiles } from '../test-files.ts';
import { changeOf, RevisionError } from './changed-files.ts';
import { coveringText } from './covering-text.ts';
import { selectTests } from './selection.ts';
import { coveringSteps, quickStep, type Step, staticSteps } from './steps.ts';
import { readTestSource } from './test-source.ts';

const USAGE = `usage: npm run check:change [-- [REVISION] [--covering] [--list]]
  REVISION    a commit, or a range such as main...HEAD; by default the uncommitted changes, or else the last commit
  --covering  also run the slower tests that cover the change
  --list      name the tests, and run nothing`;
const FLAG = { type: 'boolean' } as const;

/** npm runs scripts in the repository's root. */
const root = process.cwd();

const say = (text: string): void => void process.stdout.write(`${text}\n`);
const secondsSince = (start: number): number => Math.round((performance.now() - start) / 1000);

function refuse(reason: string): never {
  process.stderr.write(`check: ${reason}\n${USAGE}\n`);
  process.exit(2);
}

function readArguments() {
  try {
    return parseArgs({ allowPositionals: true, options: { covering: FLAG, list: FLAG, help: FLAG } });
  } catch (error) {
    return refuse(error instanceof Error ? error.message : String(error));
  }
}

function passes({ name, command: [program, ...args] }: Step): boolean {
  say(`check: ${name}`);
  const start = performance.now();
  const { status, signal, error } = spawnSync(program, args, { stdio: 'inherit' });
  if (signal === 'SIGINT') process.exit(130);
  if (error !== undefined) say(`check: cannot run ${program}: ${error.message}`);
  say(`check: ${name}: ${status === 0 ? 'passed' : 'FAILED'} in ${secondsSince(start)} s`);
  return status === 0;
}

/** Runs the stages in turn, and stops after one that has a failure. Returns the failed steps. */
function runStages(stages: readonly (readonly Step[])[]): Step[] {
  for (const stage of stages) {
    const failed = stage.filter((step) => !passes(step));
    if (failed.length > 0) return failed;
  }
  return [];
}

function main(): void {
  const { values: flags, positionals } = readArguments();
  if (flags.help) {
    say(USAGE);
    return;
  }
  if (positionals.length > 1) refuse('name one commit, or one range');
  const { name, paths } = changeOf(root, positionals[0]);
  const tests = listTestFiles(root).map((file) => readTestSource(root, file));
  const { quick, covering } = selectTests(tests, paths);
  const sayCovering = (): void => {
    if (covering.length === 0) return;
    say(
      `check: these slower tests also cover the change; --covering runs them\n${coveringText(covering, tests)}`,
    );
  };

  say(`check: ${name}: ${paths.length} ${paths.length === 1 ? 'file' : 'files'}`);
  if (flags.list) {
    say(['check: these tests run at once', ...quick.map(({ path }) => `    ${path}`)].join('\n'));
    sayCovering();
    return;
  }
  const failed = runStages([
    staticSteps(paths),
    [quickStep(quick)],
    flags.covering ? coveringSteps(covering) : [],
  ]);
  if (!flags.covering) sayCovering();
  if (failed.length === 0) {
    say(`check: passed in ${secondsSince(0)} s`);
    return;
  }
  say(`check: FAILED: ${failed.map((step) => step.name).join(', ')}`);
  process.exitCode = 1;
}

try {
  main();
} catch (error) {
  if (!(error instanceof RevisionError)) throw error;
  refuse(error.message);
}
