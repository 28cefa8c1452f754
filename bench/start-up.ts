/**
 * Processor time of start-up, as ratios within one run. Linux only.
 *
 * Usage: node bench/start-up.ts INSTALLED BASELINE [NODE]
 *   INSTALLED  the `lastmile` command of an npm install
 *   BASELINE   a bootstrapped clone of the commit to compare with; its sources run on this Node
 *   NODE       the machine's own Node, which starts the launcher; default /usr/bin/node
 */

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { median } from './statistics.ts';

type Command = readonly string[];

const ROUNDS = 9;
const [installedPath, baselinePath, node = '/usr/bin/node'] = process.argv.slice(2);
if (installedPath === undefined || baselinePath === undefined)
  throw new Error('usage: node bench/start-up.ts INSTALLED BASELINE [NODE]');
const clone = [node, join(import.meta.dirname, '../deploy/launcher/lastmile.cjs')];
const installed = [node, installedPath];
const baseline = [process.execPath, join(baselinePath, 'broker/main.ts')];

/** Returns user and system CPU seconds, including child processes. */
function cpuSeconds(command: Command): number {
  const script = 'TIMEFORMAT="%3U %3S"; time "$@" >/dev/null';
  const { status, stderr } = spawnSync('bash', ['-c', script, 'bash', ...command], { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${command.join(' ')} failed:\n${stderr}`);
  const [user, system] = stderr.trim().split(/\s/).slice(-2).map(Number);
  return user! + system!;
}

/** Returns the CPU seconds of a running process and all its descendants, including those that have exited. */
function treeSeconds(pid: string): number {
  const ticks = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ').slice(11, 15);
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [];
  return [...ticks.map((n) => Number(n) / 100), ...children.map(treeSeconds)].reduce((a, b) => a + b);
}

async function whileServing<T>(
  program: Command,
  instance: string,
  use: (pid: string) => T | Promise<T>,
): Promise<T> {
  const broker = spawn(program[0]!, [...program.slice(1), 'serve', '--instance', instance], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const closed = once(broker, 'close');
  try {
    for await (const line of createInterface({ input: broker.stdout }))
      if (line.startsWith('{"serving":')) return await use(String(broker.pid));
    throw new Error('the broker exited before it started serving');
  } finally {
    broker.kill();
    await closed;
  }
}

async function compare(
  name: string,
  target: number,
  ...sides: (() => number | Promise<number>)[]
): Promise<void> {
  const rounds: number[][] = [];
  while (rounds.length < ROUNDS) rounds.push([await sides[0]!(), await sides[1]!()]);
  const [ours, theirs] = [0, 1].map((side) => median(rounds.map((round) => round[side]!)).toFixed(3));
  const ratio = median(rounds.map(([a, b]) => a! / b!)).toFixed(2);
  process.stdout.write(`${name}: ${ours} s / ${theirs} s = ${ratio} (target: at most ${target})\n`);
}

const timed =
  (...command: string[]) =>
  (): number =>
    cpuSeconds(command);

for (const [name, program] of Object.entries({ baseline, clone, installed }))
  for (const option of ['--help', '--version'])
    await compare(`${name} ${option} / node -e 0`, 6, timed(...program, option), timed(node, '-e', '0'));

const parent = mkdtempSync(join(tmpdir(), 'lastmile-start-up-'));
try {
  // One instance for each side, because a newer version may migrate the state.
  const [ours, theirs] = [installed, baseline].map((program, index) => {
    const instance = join(parent, String(index));
    cpuSeconds([...program, 'init', '--directory', instance, '--workloads-port', '0', '--control-port', '0']);
    return instance;
  }) as [string, string];
  await compare(
    'installed serve / baseline',
    0.7,
    () => whileServing(installed, ours, treeSeconds),
    () => whileServing(baseline, theirs, treeSeconds),
  );
  const sign = ['sign', 'payments/jwt', import.meta.filename, '--as', 'payments', '--instance', ours];
  await whileServing(installed, ours, () =>
    compare('installed sign / baseline', 0.5, timed(...installed, ...sign), timed(...baseline, ...sign)),
  );
} finally {
  rmSync(parent, { recursive: true });
}
