import { execFileSync } from 'node:child_process';
import { globSync, readFileSync, rmSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { makeDirectory, makeToken, TestWorker } from '../../integration/pkcs11/soft-token.ts';
import { descendants } from '../broker/harness.ts';

it('the SoftHSM2 token file stays intact if a worker cannot finish rewriting it during login', async () => {
  const token = makeToken(makeDirectory(), 'one');
  onTestFinished(() => rmSync(token.directory, { recursive: true }));
  const [file] = globSync(`${token.directory}/tokens/*/token.object`);
  const before = readFileSync(file);
  const worker = new TestWorker(token);
  await worker.heardJson(WorkerFrame.Found);
  // This limit allows the truncation and stops the write, as a kill between them would.
  execFileSync('prlimit', [`--pid=${worker.pid}`, '--fsize=0']);
  worker.send(WorkerFrame.Login, 0);
  await worker.heard();
  worker.kill();
  await worker.exited;
  expect(readFileSync(file)).toEqual(before);
});

it('the test library that makes SoftHSM2 safe to kill is loaded into both token workers and no other child process', async () => {
  const instance = await startInstance();
  onTestFinished(() => instance.stop());
  const commands = descendants(instance.pid)
    .filter((pid) => readFileSync(`/proc/${pid}/maps`, 'utf8').includes('kill-safe-softhsm.so'))
    .map((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8'));
  expect(commands).toEqual(Array(2).fill(expect.stringContaining('token-worker')));
});
