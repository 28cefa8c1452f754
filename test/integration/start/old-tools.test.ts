/** Each way into Lastmile refuses an old Node, and each that compiles refuses an old compiler. `test:fresh` uses real ones. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MAIN } from '../../fakes/instance/instance.ts';

const ROOT = join(import.meta.dirname, '../../..');
const OLD_GCC = `#!/bin/sh
case "$*" in
  --version) echo 'g++ (Debian 12.2.0-14) 12.2.0' ;;
  *-std=gnu23*) echo 'unrecognized command-line option' >&2; exit 1 ;;
esac`;

const clone = mkdtempSync(join(tmpdir(), 'lastmile-old-tools-'));

beforeAll(() => {
  const copied = [
    'package.json',
    'package-lock.json',
    'deploy/bootstrap.sh',
    'deploy/launcher',
    'deploy/bin',
  ];
  for (const path of copied) cpSync(join(ROOT, path), join(clone, path), { recursive: true });
  mkdirSync(join(clone, 'node_modules/pkcs11js'), { recursive: true });
  writeFileSync(join(clone, 'node_modules/pkcs11js/package.json'), '{}');
  writeFileSync(join(clone, 'old-g++'), OLD_GCC, { mode: 0o755 });
});
afterAll(() => rmSync(clone, { recursive: true }));

function run(line: string, variables: Record<string, string>) {
  const env = { PATH: process.env['PATH'], HOME: clone, MAIN, npm_config_offline: 'true', ...variables };
  return spawnSync('sh', ['-c', line], { cwd: clone, env, encoding: 'utf8' });
}

function asNode(version: string) {
  const file = join(clone, `node-${version}.cjs`);
  writeFileSync(
    file,
    `Object.defineProperty(process, 'version', { value: 'v${version}' });
    Object.defineProperty(process.versions, 'node', { value: '${version}' });`,
  );
  return { NODE_OPTIONS: `--require=${file}` };
}

const NPM = ['npm run preinstall', 'npm start', 'npm test'];

test.each([...NPM, 'deploy/bin/lastmile version', 'node deploy/launcher/addon.cjs', 'node "$MAIN" version'])(
  '`%s` refuses Node 24',
  (line) => {
    expect(run(line, asNode('24.9.0'))).toMatchObject({
      status: 1,
      stderr: expect.stringMatching(
        /^lastmile: Node 26\.4 or later is required, but \S+ is v24\.9\.0\. Install/m,
      ),
    });
  },
);

test.each([
  ['26.3.9', 1],
  ['26.4.0', 0],
  ['26.10.0', 0],
  ['27.0.0', 0],
])('the check of Node %s exits %i', (version, status) => {
  expect(run('node deploy/launcher/node.cjs', asNode(version)).status).toBe(status);
});

test.each([...NPM, 'deploy/bin/lastmile demo'])('`%s` refuses a compiler without C23', (line) => {
  expect(run(line, { CXX: join(clone, 'old-g++') })).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(
      /^lastmile: .*compiler for C23, but .* 12\.2\.0"\. Install GCC 14 or later/m,
    ),
  });
});
