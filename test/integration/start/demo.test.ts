// @module-tag slow

/** Runs `lastmile demo` on an instance from `lastmile init`, and types the commands that it prints. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { MAIN, runLastmile } from '../../fakes/instance/instance.ts';
import { freePort } from '../../fakes/network/free-port.ts';

const ROOT = join(import.meta.dirname, '../../..');

let parent: string;
let directory: string;
let temporary: string;
let running: { readonly child: ChildProcess; readonly closed: Promise<unknown> } | undefined;

beforeAll(async () => {
  parent = mkdtempSync(join(tmpdir(), 'lastmile-demo-'));
  directory = join(parent, 'my instance');
  temporary = join(parent, 'my tmp');
  mkdirSync(temporary);
  const ports = ['--workloads-port', `${await freePort()}`, '--control-port', `${await freePort()}`];
  await runLastmile(['init', '--directory', directory, ...ports]);
});
afterEach(async () => {
  running?.child.kill();
  await running?.closed;
});
afterAll(() => rmSync(parent, { recursive: true, force: true }));

function startDemo(...flags: string[]) {
  const child = spawn(process.execPath, [MAIN, 'demo', '--instance', directory, ...flags], {
    cwd: ROOT,
    env: { ...process.env, TMPDIR: temporary },
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const printed = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const) {
    child[name].setEncoding('utf8').on('data', (text: string) => {
      printed[name] += text;
    });
  }
  const closed = once(child, 'close').then(([code]) => ({ code, ...printed }));
  running = { child, closed };
  const prints = (pattern: RegExp) =>
    new Promise<string>((resolve, reject) => {
      child.stdout.on('data', () => pattern.test(printed.stdout) && resolve(printed.stdout));
      void closed.then((ended) => reject(new Error(`ended without ${pattern}: ${JSON.stringify(ended)}`)));
    });
  return { closed, prints, pressCtrlC: () => process.kill(-child.pid!, 'SIGINT') };
}

const policy = () => readFileSync(join(directory, 'policy.yaml'), 'utf8');

test('shows each promise, prints commands that approve a request, and leaves the instance as it was', async () => {
  const before = policy();
  const demo = startDemo();
  const output = await demo.prints(/\nCaveats: .*software token.*\n$/);
  const guide = new Guide('docs/tutorials/quickstart.md', { cwd: ROOT });
  guide.take('1.');
  guide.shows('1.', output);

  // In braces, Guide starts a process, whose two output streams keep their order.
  const typed = (line: string) => guide.run(`{ ${line.replaceAll(' --as ', ' --timeout 60 --as ')}; }`);
  const commands = output
    .match(/(?<=^ {2})(TOUR=|ID=|echo |lastmile ).*/gm)
    .filter((line) => !/ console\b/.test(line));
  const results = [];
  for (const command of commands) results.push(await typed(command));
  expect(results).toMatchObject([
    { code: 0 },
    { code: 1, printed: expect.stringContaining('APPROVAL_REQUIRED') },
    { code: 0 },
    { code: 0, printed: expect.stringMatching(/my release.*approved: 1 of 2/s) },
    { code: 0, printed: expect.stringContaining('approved: 2 of 2') },
    { code: 0, printed: expect.stringMatching(/^[\w+/]{86}==$/m) },
    { code: 0, printed: expect.stringMatching(/^[\w+/]{86}==$/m) },
    { code: 0, printed: expect.stringContaining('payments-signs') },
  ]);

  const log = await guide.run(`lastmile audit query --all --instance '${directory}' --as auditor`);
  expect(log.printed).toContain('payments-signs');
  expect(log.printed).not.toMatch(/RotateKey|DrainToken|release\//);
  demo.pressCtrlC();
  expect(await demo.closed).toMatchObject({ code: 0, stderr: '' });
  expect(readdirSync(temporary)).toEqual([]);
  expect(policy()).toBe(before);
});

test('deletes the temporary instance after Ctrl-C during a step, and fails with --once', async () => {
  const demo = startDemo('--once');
  await demo.prints(/ok +identity/);
  demo.pressCtrlC();
  const { code, stdout, stderr } = await demo.closed;
  expect(stdout).toContain('Stopped by SIGINT');
  // On a busy machine, the steps can finish before this process reads their output.
  if (code !== 0)
    expect([code, stderr]).toEqual([1, expect.stringContaining('the demonstration was interrupted')]);
  expect(readdirSync(temporary)).toEqual([]);
});

test('passes again, and prints only its result on standard output with --json', async () => {
  const { code, stdout, stderr } = await startDemo('--once', '--json').closed;
  expect(stderr).toMatch(/All steps passed\.\n\nCaveats: .*\n$/);
  expect(code).toBe(0);
  expect(JSON.parse(stdout)).toEqual({
    directory,
    serving: expect.objectContaining({ workloads: expect.any(String), control: expect.any(String) }),
    passed: true,
  });
  expect(readdirSync(temporary)).toEqual([]);
});
