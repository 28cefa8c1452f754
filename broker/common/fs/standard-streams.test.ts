import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';

const cwd = mkdtempSync(join(tmpdir(), 'standard-streams-'));
afterAll(() => rmSync(cwd, { recursive: true }));

const source = (path: string) => join(import.meta.dirname, '../..', path);
const run = (script: string, ...args: string[]) =>
  spawnSync('sh', ['-c', script, 'sh', process.execPath, ...args], { cwd, encoding: 'utf8' });

it.each([
  ['main.ts', 'ulimit -f 1; "$@" >out', 'EFBIG'],
  // This help is one write, so no later write fails in its place.
  ['client/agent/main.ts', 'ulimit -f 1; "$@" >out', 'EFBIG'],
  ['main.ts', '"$@" >/dev/full', 'ENOSPC'],
  ['client/agent/main.ts', '"$@" 1</dev/null', 'EBADF'],
  ['client/agent/main.ts', '"$@" >/dev/full', 'ENOSPC'],
  ['client/agent/gpg.ts', '"$@" >/dev/full', 'ENOSPC'],
])('%s --help fails with one line under %s', (program, script, code) => {
  const { status, stderr } = run(script, source(program), '--help');
  expect(stderr).toMatch(new RegExp(`^.*cannot write standard output: .*${code}.*stays in effect\n$`));
  expect(status).toBe(1);
});

it('a process outlives an operational log that cannot be written', () => {
  const program = `(await import('${source('common/telemetry/log.ts')}')).createLog()('warn', 'lost'); console.log('alive');`;
  expect(run('"$@" 2>/dev/full', '-e', program)).toMatchObject({ status: 0, stdout: 'alive\n' });
});
