/** Runs deploy/bin/lastmile in a clone whose program and launcher only print how they were started. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';

const ROOT = join(import.meta.dirname, '../../..');
const LAUNCHER = 'deploy/launcher/lastmile.cjs';
const NEED_ADDON = /NEED_ADDON = \[(.*?)\]/s
  .exec(readFileSync(join(ROOT, LAUNCHER), 'utf8'))[1]
  .match(/\w+/g);

let parent: string;
const at = (path: string) => join(parent, 'my clone', path);

function bash(line: string, env = {}) {
  const PATH = `${at('deploy/bin')}:${dirname(process.execPath)}:/usr/bin:/bin`;
  return spawnSync('bash', ['-c', line], { cwd: parent, env: { PATH, ...env }, encoding: 'utf8' });
}
const started = (line: string, env = {}) => JSON.parse(bash(line, env).stdout);

beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), 'lastmile-clone-'));
  cpSync(join(ROOT, 'deploy/bin'), at('deploy/bin'), { recursive: true });
  for (const folder of ['node_modules/.bin', 'broker', 'deploy/launcher'])
    mkdirSync(at(folder), { recursive: true });
  symlinkSync(process.execPath, at('node_modules/.bin/node'));
  for (const file of ['broker/main.ts', LAUNCHER]) {
    const facts = `{ file: '${file}', flags: process.execArgv, args: process.argv.slice(2), cache: process.env.NODE_COMPILE_CACHE }`;
    writeFileSync(at(file), `console.log(JSON.stringify(${facts})); process.exitCode = 4;`);
  }
});
afterEach(() => rmSync(parent, { recursive: true }));

test('starts the program directly, without the inspector or a compile cache, and returns its exit code', () => {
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

test.each(NEED_ADDON)('leaves `%s` to the launcher, which builds the add-ons', (command) => {
  expect(started(`lastmile ${command} --json`)).toEqual({
    file: LAUNCHER,
    flags: ['--disable-sigusr1'],
    args: [command, '--json'],
  });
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

test("uses the launcher and the Node on PATH if the clone's Node is missing", () => {
  rmSync(at('node_modules/.bin/node'));
  expect(started('lastmile status')).toMatchObject({ file: LAUNCHER, args: ['status'] });
});

test('says what to run if the packages are not installed', () => {
  rmSync(at('node_modules'), { recursive: true });
  expect(bash('lastmile status')).toMatchObject({ status: 1, stderr: expect.stringContaining('npm start') });
});
