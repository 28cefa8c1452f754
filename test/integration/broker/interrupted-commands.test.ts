/** A signal ends a `lastmile` process without leaving its temporary or partial files. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import { MAIN, type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';

const EVENTUALLY = { timeout: 60_000 };
let instance: RunningInstance;
let work: string;
let envelope: Buffer;
let child: ChildProcess;

beforeAll(async () => {
  instance = await startInstance();
  const plain = join(dirname(instance.directory), 'plain');
  writeFileSync(plain, 'a card number\n'.repeat(30_000));
  const as = ['--as', 'payments', '--instance', instance.directory];
  await runLastmile(['encrypt', 'payments/data', plain, '--out', `${plain}.lm`, ...as]);
  envelope = readFileSync(`${plain}.lm`);
});
afterAll(() => instance?.stop());
beforeEach(() => {
  work = mkdtempSync(join(dirname(instance.directory), 'work-'));
});
afterEach(() => void child.kill('SIGKILL'));

/** Starts `lastmile LINE` in `work`, without core dumps. Resolves to the signal that ends it. */
async function start(line: string): Promise<NodeJS.Signals | null> {
  child = spawn('sh', ['-c', 'ulimit -c 0; exec "$@"', 'sh', process.execPath, MAIN, ...line.split(' ')], {
    cwd: work,
    env: { ...process.env, LASTMILE_INSTANCE: instance.directory },
    stdio: ['pipe', 'ignore', 'inherit'],
  });
  const [, signal] = await once(child, 'exit');
  return signal;
}

/** Returns the start of each file in `work` that the command has open, including a file without a name. */
function openContents(): string[] {
  const descriptors = `/proc/${child.pid}/fd`;
  return readdirSync(descriptors)
    .map((fd) => join(descriptors, fd))
    .filter((link) => readlinkSync(link).startsWith(work))
    .map((link) => readFileSync(link, 'utf8').slice(0, 13));
}

it.each(['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGKILL'] as const)(
  '`decrypt --out` leaves no plaintext on %s, and keeps the old file',
  async (signal) => {
    writeFileSync(join(work, 'cards'), 'old');
    const ended = start('decrypt payments/data - --out cards --as payments --timeout 60');
    await new Promise((resolve) => child.stdin.write(envelope.subarray(0, 300_000), resolve));
    const contents = () =>
      readdirSync(work).map((name) => readFileSync(join(work, name), 'utf8').slice(0, 13));
    await expect.poll(openContents, EVENTUALLY).toContain('a card number');
    child.kill(signal);
    expect(await ended).toBe(signal);
    expect(contents()).toEqual(['old']);
  },
);

it('`backup create` removes its directory', async () => {
  // The command then waits for the broker's snapshot.
  process.kill(instance.pid, 'SIGSTOP');
  try {
    const ended = start('backup create backup --as operator --timeout 60');
    await expect.poll(() => readdirSync(work), EVENTUALLY).toEqual(['backup']);
    child.kill('SIGTERM');
    expect(await ended).toBe('SIGTERM');
    expect(readdirSync(work)).toEqual([]);
  } finally {
    process.kill(instance.pid, 'SIGCONT');
  }
});

it('`init` removes the instance that it has not finished', async () => {
  const ended = start('init --directory new');
  await expect
    .poll(() => existsSync(join(work, 'new.unfinished/pki')), { ...EVENTUALLY, interval: 5 })
    .toBe(true);
  child.kill('SIGINT');
  expect(await ended).toBe('SIGINT');
  expect(readdirSync(work)).toEqual([]);
});
