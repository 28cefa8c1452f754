/** Interrupts deploy/bootstrap.sh during installation, using a fake npm that hangs. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, expect, test } from 'vitest';

let clone: string;
beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'lastmile-bootstrap-'));
  const from = fileURLToPath(new URL('../../../', import.meta.url));
  mkdirSync(join(clone, 'bin'));
  for (const path of ['deploy/bootstrap.sh', 'deploy/launcher', 'package.json', 'package-lock.json'])
    cpSync(join(from, path), join(clone, path), { recursive: true });
  writeFileSync(join(clone, 'bin/npm'), '#!/bin/sh\necho "npm is $$" >&2\nexec sleep 600\n', { mode: 0o755 });
});
afterEach(() => rmSync(clone, { recursive: true }));

test.each([
  ['SIGTERM', 143],
  ['SIGINT', 130],
] as const)('stops npm before exiting on %s during an installation', async (signal, expected) => {
  const script = spawn('bash', ['deploy/bootstrap.sh', '--', 'echo', 'this must not be run'], {
    cwd: clone,
    env: { PATH: `${join(clone, 'bin')}:${process.env['PATH'] ?? ''}`, CXX: process.env['CXX'] },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const ended = once(script, 'close');
  const said: string[] = [];
  let npm = 0;
  // The loop finishes once every process that holds this pipe, including npm, has exited.
  for await (const line of createInterface({ input: script.stderr })) {
    said.push(line);
    const [, pid] = /^npm is (\d+)$/.exec(line) ?? [];
    if (pid === undefined) continue;
    npm = Number(pid);
    script.kill(signal);
  }
  expect(await ended).toEqual([expected, null]);
  expect(() => process.kill(npm, 0)).toThrow(expect.objectContaining({ code: 'ESRCH' }));
  expect(said.at(-1)).toBe(
    'bootstrap: interrupted before the installation finished; run the same command again to resume',
  );
});
