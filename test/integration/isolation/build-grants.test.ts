// @module-tag acceptance
// @module-tag from-sources

// Checks which files the children of a built broker may read, and which files its software digest covers.

import { createHash } from 'node:crypto';
import { globSync, readFileSync, realpathSync } from 'node:fs';
import { join, relative } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ROLES } from '../../../hsm-adapters/processes/role-code.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { MAIN, type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

const BUILD = join(MAIN, '../..');
const ADDON = join(BUILD, '../node_modules/pkcs11js/');

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance();
});
afterAll(() => instance?.stop());

test('each child process may read its own JavaScript bundle and data files, but no other code in the build', () => {
  const proc = (pid, file) => readFileSync(`/proc/${pid}/${file}`, 'utf8');
  const children = proc(instance.pid, `task/${instance.pid}/children`).trim().split(' ');
  expect(children.length).toBeGreaterThanOrEqual(4);
  for (const pid of children) {
    const argv = proc(pid, 'cmdline').split('\0');
    const role = ROLES.find(({ program }) => argv.includes(join(BUILD, `${program}.js`)));
    const granted = argv.flatMap((word) => /^--allow-fs-read=(.*)/.exec(word)?.slice(1) ?? []);
    expect(granted.filter((path) => path.startsWith(BUILD)).map((path) => relative(BUILD, path))).toEqual([
      `${role.program}.js`,
      ...(role.data ?? []).map((path) => path.slice(0, -1)),
      'package.json',
    ]);
    const packages = granted
      .filter((path) => path.includes('/node_modules/'))
      .map((path) => `${realpathSync(path)}/`);
    expect([...new Set(packages)]).toEqual(role.program.includes('/worker/') ? [ADDON] : []);
    expect(proc(pid, 'environ')).not.toContain('NODE_COMPILE_CACHE');
  }
});

test('the software digest in the audit log covers every JavaScript bundle of the build', async () => {
  const sha256 = (bytes) => createHash('sha256').update(bytes).digest();
  const files = ['broker', 'policy', 'hsm-adapters'].flatMap((top) =>
    globSync(`${top}/**/*.{js,proto}`, { cwd: BUILD }).sort(),
  );
  expect(files).toEqual(
    expect.arrayContaining(['broker/bundle/main.js', ...ROLES.map(({ program }) => `${program}.js`)]),
  );
  const listing = files.flatMap((file) => [
    Buffer.from(`${file}\0`),
    sha256(readFileSync(join(BUILD, file))),
  ]);
  const { out } = await typeIn(instance.directory, [
    'audit',
    'list',
    '--as',
    'auditor',
    '--json',
    '--instance',
    '.',
  ]);
  expect(out).toContain(sha256(Buffer.concat(listing)).toString('hex'));
  for (const name of ['shim', 'ecdsa']) {
    const digest = sha256(readFileSync(join(BUILD, `native/${name}.node`))).toString('hex');
    expect(out).toContain(`"${name}Addon": "${digest}"`);
  }
});
