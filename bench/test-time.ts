/**
 * Processor time of the same random integration test files here and in another checkout. Needs Linux and Python.
 *
 * Usage: node bench/test-time.ts BASELINE [FILES] [SEED]
 *   BASELINE  a clone after `npm ci`, with the same `../shared`
 *   FILES     the size of the sample; default 30
 *   SEED      default 1
 */

import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, globSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';

const ROOT = join(import.meta.dirname, '..');
const FIRST_PORT_BLOCK = Number(process.env['LASTMILE_TEST_PORT_BLOCK'] ?? 0);

/** Prints the user and system seconds of a command's descendants. Unlike `time`, it adopts and counts orphans. */
const TIME_WITH_ORPHANS = `
import contextlib, ctypes, os, subprocess, sys
PR_SET_CHILD_SUBREAPER = 36
assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
command = subprocess.Popen(sys.argv[1:], stdout=sys.stderr)
with contextlib.suppress(ChildProcessError):
    while True:
        pid, status = os.wait()
        if pid == command.pid:
            failed = status != 0
print(os.times().children_user + os.times().children_system)
sys.exit(failed)
`;

async function cpuSeconds(cwd: string, files: string[], portBlock: number): Promise<number> {
  const PATH = `${join(cwd, 'node_modules/.bin')}:${process.env['PATH']}`;
  const child = spawn('python3', ['-c', TIME_WITH_ORPHANS, 'vitest', 'run', '--maxWorkers=2', ...files], {
    cwd,
    env: { ...process.env, PATH, LASTMILE_TEST_PORT_BLOCK: String(portBlock) },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const [seconds, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
  if (code !== 0) {
    process.stderr.write(`tests failed in ${cwd}, so the times are not comparable\n`);
    process.exitCode = 1;
  }
  return Number(seconds);
}

const [baseline, count = '30', seed = '1'] = process.argv.slice(2);
if (baseline === undefined || !/^[1-9]\d*$/.test(count)) {
  throw new Error('usage: node bench/test-time.ts BASELINE [FILES] [SEED]');
}

const rank = (file: string): string => hash('sha256', `${seed} ${file}`);
const sample = globSync('test/integration/**/*.test.ts', { cwd: baseline })
  .filter((file) => existsSync(join(ROOT, file)))
  .sort((a, b) => rank(a).localeCompare(rank(b)))
  .slice(0, Number(count));
if (sample.length === 0) throw new Error(`${baseline} shares no integration test with this checkout`);
process.stdout.write(`${sample.join('\n')}\n`);

// Both run at once, so that they meet the same load.
const [ours, theirs] = await Promise.all([
  cpuSeconds(ROOT, sample, FIRST_PORT_BLOCK),
  cpuSeconds(resolve(baseline), sample, FIRST_PORT_BLOCK + 2),
]);
process.stdout.write(`${ours.toFixed(0)} s / ${theirs.toFixed(0)} s = ${(ours / theirs).toFixed(2)}\n`);
