// @module-tag from-sources

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { afterEach, describe, expect, test } from 'vitest';
import { isAlive, whenGone } from './processes.ts';

let parent: ChildProcess | undefined;
let children: readonly number[] = [];

afterEach(() => {
  parent?.kill('SIGKILL');
  for (const pid of children) if (isAlive(pid)) process.kill(pid, 'SIGKILL');
});

/** Starts a fake broker with two children. One is blocked, so it cannot see its pipe close. */
async function startFamily(): Promise<ChildProcess> {
  const started = spawn(process.execPath, [fileURLToPath(new URL('programs/parent.ts', import.meta.url))], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  parent = started;
  const [line] = (await once(started.stdout, 'data')) as [Buffer];
  children = JSON.parse(line.toString()) as number[];
  expect(children.map(isAlive)).toEqual([true, true]);
  return started;
}

describe('orphaned child processes', () => {
  test('children exit when the broker gets SIGKILL', async () => {
    const broker = await startFamily();
    broker.kill('SIGKILL');
    await whenGone(children);
  });

  test('children exit when the broker crashes', async () => {
    const broker = await startFamily();
    broker.stdin?.write('abort\n');
    await whenGone(children);
  });

  test('child processes that were paused by SIGSTOP when the broker was killed exit once they are resumed', async () => {
    const broker = await startFamily();
    for (const pid of children) process.kill(pid, 'SIGSTOP');
    broker.kill('SIGKILL');
    await once(broker, 'exit');
    for (const pid of children) process.kill(pid, 'SIGCONT');
    await whenGone(children);
  });
});
