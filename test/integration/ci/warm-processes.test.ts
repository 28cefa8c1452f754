/** Checks which brokers get a warm process, and that nothing of one broker reaches the next. */

import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { HEAP_FLAGS } from '../../../broker/server/process/heap-flags.ts';
import { warmProcess } from '../../fakes/instance/broker-process.ts';
import { MAIN, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { lastmileJson } from '../../fakes/instance/instance-people.ts';
import { startWarmPool } from '../../fakes/instance/warm-pool.ts';

/** In place of a broker: evaluates its argument, prints the value, and runs until SIGTERM. */
const PROGRAM = `
import childProcess from 'node:child_process';
import fs from 'node:fs';
import { Worker } from 'node:worker_threads';
const value = await eval(process.argv[2]);
const alive = setInterval(() => {}, 1000);
process.on('SIGTERM', () => clearInterval(alive));
process.exitCode ??= 0;
console.log(JSON.stringify({ pid: process.pid, value }));
`;

async function ownPool(program?: string): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-pool-'));
  mkdirSync(join(directory, 'bundle'));
  writeFileSync(join(directory, 'package.json'), '{ "type": "module" }');
  for (const file of ['main.js', 'bundle/main.js']) writeFileSync(join(directory, file), PROGRAM);
  const stop = await startWarmPool(directory, program ?? join(directory, 'main.js'));
  onTestFinished(() => stop().then(() => rmSync(directory, { recursive: true })));
  return directory;
}

async function run(pool: string, script: string, meanwhile = (_broker) => undefined) {
  const broker = await warmProcess(pool, { args: [script], avoid: [] });
  await expect.poll(broker.output).toContain('\n');
  meanwhile(broker);
  broker.kill('SIGTERM');
  return { code: await broker.ended, ...JSON.parse(broker.output()) };
}

const commandLineOf = ({ pid }) => readFileSync(`/proc/${pid}/cmdline`, 'utf8');

describe.runIf(existsSync(`/proc/self/task/${process.pid}/children`))('a warm process', () => {
  test('is reused without the timers, listeners, umask and output of its last run', async () => {
    const pool = await ownPool();
    const first = await run(pool, 'setInterval(() => globalThis.ticks++, 1).unref(); process.umask(0o777)');
    const report = `[ticks, process.listenerCount('SIGTERM'), process.umask()]`;
    const script = `globalThis.ticks = 0; new Promise((resolve) => setTimeout(() => resolve(${report}), 20))`;
    expect(await run(pool, script)).toEqual({ code: 0, pid: first.pid, value: [0, 0, first.value] });
  });

  test.each([
    ['a failure', 'process.exitCode = 6', 6],
    ['an open file', 'fs.openSync(process.execPath)', 0],
    ['a file watcher', 'void fs.watch(process.execPath).unref()', 0],
    [
      'a thread',
      `const thread = new Worker('setInterval(() => {}, 1000)', { eval: true }); new Promise((resolve) => thread.on('online', () => resolve(thread.unref())))`,
      0,
    ],
    [
      'a child',
      `childProcess.spawn('tail', ['-f', '--pid', process.pid, '/dev/null'], { stdio: 'ignore' }).unref()`,
      0,
    ],
  ])('exits if its run ends with %s', async (_, script, expected) => {
    const { code, pid } = await run(await ownPool(), script);
    expect([code, existsSync(`/proc/${pid}`)]).toEqual([expected, false]);
  });

  test.each([
    ['asked for its id', (broker) => broker.pid(), 0],
    ['killed it', (broker) => broker.kill('SIGKILL'), null],
  ])('is replaced if the test %s', async (_, meanwhile, expected) => {
    const pool = await ownPool();
    const { code, pid } = await run(pool, '', meanwhile);
    expect([code, existsSync(`/proc/${pid}`)]).toEqual([expected, false]);
    expect(await run(pool, '7')).toMatchObject({ code: 0, value: 7 });
  });

  test('outlives a real broker, which therefore leaves nothing open', async () => {
    const instance = await startInstance();
    onTestFinished(instance.stop);
    await instance.end();
    const broker = await warmProcess(await ownPool(MAIN), {
      args: ['serve', '--instance', instance.directory],
      avoid: [],
    });
    await expect.poll(broker.output, { timeout: 120_000 }).toContain('{"serving":');
    broker.kill('SIGTERM');
    expect(await broker.ended).toBe(0);
    expect(commandLineOf({ pid: broker.hostId })).toContain('warm-host');
  });

  test('serves an instance only once, even after a move, and never after a crash', async () => {
    let instance = await startInstance();
    onTestFinished(() => instance.stop());
    // `instance.pid` would itself prevent reuse.
    const reportedPid = async () => {
      const { processes } = await lastmileJson(instance, ['status', '--timeout', '60']);
      const broker = processes.find(({ role }) => role === 'broker');
      expect(commandLineOf(broker)).toContain('warm-host');
      return broker.pid;
    };
    const pids = new Set([await reportedPid()]);
    await instance.end();
    instance = await instance.serveAgain();
    pids.add(await reportedPid());
    await instance.end();
    const directory = `${instance.directory}-moved`;
    renameSync(instance.directory, directory);
    instance = await serveInstance({ parent: dirname(directory), directory });
    pids.add(await reportedPid());
    expect(pids.size).toBe(3);

    await instance.end('SIGKILL');
    instance = await instance.serveAgain();
    expect(commandLineOf(instance)).not.toContain('warm-host');
  });

  test("is not used with `cold`, which gives the broker production's flags", async () => {
    const instance = await startInstance({ cold: true });
    onTestFinished(instance.stop);
    expect(commandLineOf(instance)).toContain([...HEAP_FLAGS, MAIN].join('\0'));
  });

  test('is not used once the test has changed its environment', async () => {
    vi.stubEnv('CHANGED', 'yes');
    onTestFinished(() => void vi.unstubAllEnvs());
    const instance = await startInstance();
    onTestFinished(instance.stop);
    expect(readFileSync(`/proc/${instance.pid}/environ`, 'utf8')).toContain('CHANGED=yes');
  });
});
