/** Runs deploy/bin/lastmile in a clone whose program only prints how it was started. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';

const ROOT = join(import.meta.dirname, '../../..');

let parent: string;
const at = (path: string) => join(parent, 'my clone', path);

function bash(line: string, env = {}) {
  const PATH = `${at('deploy/bin')}:${dirname(process.execPath)}:/usr/bin:/bin`;
  return spawnSync('bash', ['-c', line], { cwd: parent, env: { PATH, ...env }, encoding: 'utf8' });
}
const started = (line: string, env = {}) => JSON.parse(bash(line, env).stdout);

beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), 'lastmile-clone-'));
  for (const path of ['deploy/bin', 'deploy/launcher', 'package.json'])
    cpSync(join(ROOT, path), at(path), { recursive: true });
  for (const folder of ['node_modules', 'broker']) mkdirSync(at(folder));
  const facts = `{ file: 'broker/main.ts', flags: process.execArgv, args: process.argv.slice(2), cache: process.env.NODE_COMPILE_CACHE }`;
  writeFileSync(at('broker/main.ts'), `console.log(JSON.stringify(${facts})); process.exitCode = 4;`);
});
afterEach(() => rmSync(parent, { recursive: true }));

test('starts the program without the inspector or a compile cache, and returns its exit code', () => {
  const { status, stdout } = bash(`lastmile sign 'a b' '' '$HOME'`, { NODE_COMPILE_CACHE: at('cache') });
  expect(JSON.parse(stdout)).toEqual({
    file: 'broker/main.ts',
    flags: ['--disable-sigusr1'],
    args: ['sign', 'a b', '', '$HOME'],
  });
  expect(status).toBe(4);
});

test('keeps a file name from being an option of Node', () => {
  const args = ['verify', '--env-file=absent'];
  expect(started(`lastmile ${args.join(' ')}`)).toMatchObject({ args });
});

test.each([
  ['without arguments', 'lastmile'],
  ['by a relative path', 'cd my*/deploy/bin && CDPATH=/ ./lastmile'],
  ['through a symbolic link', 'ln -s my*/deploy/bin/lastmile lm && ./lm'],
])('finds its clone %s', (_, line) => {
  expect(started(line)).toMatchObject({ file: 'broker/main.ts', args: [] });
});

test("passes on standard input and the shell's `<(…)`", () => {
  const source = 'for (const file of [0, process.argv[2]]) console.log(fs.readFileSync(file, "utf8"))';
  writeFileSync(at('broker/main.ts'), `const fs = process.getBuiltinModule('fs'); ${source}`);
  expect(bash('printf one | lastmile <(printf two)').stdout).toBe('one\ntwo\n');
});

test('says what to run if the packages are not installed', () => {
  rmSync(at('node_modules'), { recursive: true });
  expect(bash('lastmile status')).toMatchObject({ status: 1, stderr: expect.stringContaining('npm start') });
});
