import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { afterAll, expect, it } from 'vitest';
import { stalledPipe } from '../../../test/fakes/system/stalled-pipe.ts';

const folder = mkdtempSync(join(tmpdir(), 'background-output-'));
afterAll(() => rmSync(folder, { recursive: true }));

/** Four times what the queue holds. */
const BURST = 4000;
const lineOf = (i: number) => `${i} ${'é'.repeat(1000)}`;
const PRELUDE = `
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { droppedLogLines, printInBackground, writeLogInBackground } from '${import.meta.dirname}/background-output.ts';
writeLogInBackground('dropped %n\\n');
const log = (line) => new Promise((done) => process.stderr.write(line + '\\n', done));
const writer = process[Symbol.for('lastmile.log')];
const burst = (write = log) => { for (let i = 0; i < ${BURST}; i++) write((${lineOf})(i)); };
// A busy machine must not make a healthy reader look stalled.
const stopClock = () => { performance.now = () => 0; };
const settle = async () => { while (writer.counters[0] > 0) await readFile('/dev/null'); };
const stopRequest = () => once(process.stdin.resume(), 'end');
// A child that inherits the descriptor clears O_NONBLOCK for everyone.
const makeBlocking = () => execFileSync('true', { stdio: ['ignore', 'ignore', 2] });
`;

function run(script: string, stderr: 'pipe' | number, wrapper: readonly string[] = []) {
  const [program, ...args] = [...wrapper, process.execPath, '--input-type=module', '-e', PRELUDE + script];
  const child = spawn(program!, args, {
    stdio: ['pipe', 'pipe', stderr],
    env: { ...process.env, UV_THREADPOOL_SIZE: '1' },
    timeout: 100_000,
    killSignal: 'SIGKILL',
  });
  const lines = createInterface({ input: child.stdout! })[Symbol.asyncIterator]();
  return { child, exited: once(child, 'exit'), printed: async () => (await lines.next()).value };
}

it.concurrent('a healthy reader gets all of a burst, and the fatal error after it', async () => {
  // With a stopped clock, `log` would wait for each line, and the queue would never fill.
  const script = `stopClock(); burst((line) => writer.queue(line + '\\n')); throw new Error('fatal');`;
  const { child, exited } = run(script, 'pipe');
  const lines = (await text(child.stderr!)).split('\n');
  expect(lines.slice(0, BURST)).toEqual(Array.from({ length: BURST }, (_, i) => lineOf(i)));
  expect(lines[BURST]).toBe('Error: fatal');
  expect(await exited).toEqual([1, null]);
});

it.concurrent('a line just before a SIGKILL arrives', async () => {
  const script = `stopClock(); log('last'); process.kill(process.pid, 'SIGKILL');`;
  expect(await text(run(script, 'pipe').child.stderr!)).toBe('last\n');
});

it.concurrent.each([
  ['pipe', ''],
  ['pipe', 'makeBlocking();'],
  ['socket', 'makeBlocking();'],
])('a stalled %s loses whole lines, says how many, and holds no pool thread %s', async (kind, setUp) => {
  using pipe = stalledPipe();
  const script = `${setUp} burst(); await readFile('/dev/null'); console.log(droppedLogLines()); await stopRequest();`;
  const { child, exited, printed } = run(script, kind === 'pipe' ? pipe.fd : 'pipe');
  const dropped = Number(await printed());
  expect(dropped).toBeGreaterThan(BURST / 2);
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stderr ?? pipe.resume() })) {
    if (line !== '') lines.push(line);
    if (line.startsWith('dropped')) break;
  }
  const kept = Array.from({ length: BURST - dropped }, (_, i) => lineOf(i));
  expect(lines).toEqual([...kept, `dropped ${dropped}`]);
  child.stdin!.end();
  expect(await exited).toEqual([0, null]);
});

it.concurrent.each([
  [`log('a'); process.exitCode = 6;`, 6],
  [`throw new Error('fatal');`, 1],
])('a stalled reader leaves the clean-up and the exit code intact after %s', async (script, code) => {
  using pipe = stalledPipe();
  const cleanUp = `process.on('exit', () => console.log('cleaned up'));`;
  const { exited, printed } = run(`makeBlocking(); ${cleanUp} ${script}`, pipe.fd);
  expect([await printed(), await printed(), await exited]).toEqual(['cleaned up', undefined, [code, null]]);
});

it.concurrent('counts the lines for a reader that has gone', async () => {
  const script = `await stopRequest(); log('a'); log('b'); await settle(); console.log(droppedLogLines());`;
  const { child, exited, printed } = run(script, 'pipe');
  await once(child.stderr!.destroy(), 'close');
  child.stdin!.end();
  expect([await printed(), await exited]).toEqual(['2', [0, null]]);
});

it.concurrent('completes the line that a full disk cut, once there is room', async () => {
  const file = join(folder, 'log');
  const fd = openSync(file, 'a');
  const script = `log('a long line'); log('lost'); await settle(); console.log('full'); await stopRequest(); log('next');`;
  const { child, exited, printed } = run(script, fd, ['prlimit', '--fsize=4:unlimited']);
  closeSync(fd);
  await printed();
  execFileSync('prlimit', [`--pid=${child.pid}`, '--fsize=unlimited']);
  child.stdin!.end();
  await exited;
  expect(readFileSync(file, 'utf8')).toBe('a long line\nnext\ndropped 1\n');
});

it.concurrent('reports a banner that cannot be written', async () => {
  const script = `printInBackground('a').catch((error) => log(error.code)); await stopRequest();`;
  const { child } = run(script, 'pipe', ['sh', '-c', 'exec "$@" >/dev/full', 'sh']);
  expect(String(await once(child.stderr!, 'data'))).toBe('ENOSPC\n');
  child.stdin!.end();
});
