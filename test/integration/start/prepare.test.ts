/** Checks which npm commands build a clone. A foreign dist/ makes each build fail at once. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';

const ROOT = join(import.meta.dirname, '../../..');
const parent = mkdtempSync(join(tmpdir(), 'lastmile-prepare-'));
const clone = join(parent, 'clone');

beforeAll(() => {
  cpSync(join(ROOT, 'deploy/build/main.ts'), join(clone, 'deploy/build/main.ts'));
  symlinkSync(join(ROOT, 'broker'), join(clone, 'broker'));
  mkdirSync(join(clone, 'dist'));
  writeFileSync(join(clone, 'command.sh'), '#!/bin/sh\necho ran\n', { mode: 0o755 });
  const scripts = { prepare: `'${process.execPath}' deploy/build/main.ts` };
  const manifest = { name: 'lastmile', version: '1.0.0', type: 'module', bin: 'command.sh', scripts };
  writeFileSync(join(clone, 'package.json'), JSON.stringify(manifest));
});
afterAll(() => rmSync(parent, { recursive: true }));

function npm(...args: string[]) {
  const env = { PATH: process.env['PATH'], HOME: parent };
  const options = ['--offline', '--no-audit', '--no-update-notifier'];
  return spawnSync('npm', [...options, ...args], { cwd: clone, env, encoding: 'utf8' });
}

test('the first `npx lastmile` in a clone runs without a build', () => {
  expect(npm('exec', 'lastmile')).toMatchObject({ status: 0, stdout: 'ran\n' });
});

test.each(['install', 'pack'])('`npm %s` builds', (command) => {
  expect(npm(command)).toMatchObject({ status: 1, stderr: expect.stringContaining('build: dist/ exists') });
});
