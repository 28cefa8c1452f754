import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { UpgradeControl } from './control.ts';
import { nodeMismatch } from './node-support.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-node-support-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

function put(name: string, text: string): string {
  const path = join(directory, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode: 0o755 });
  return path;
}

function build(version: string): string {
  put('package.json', JSON.stringify({ version }));
  return put('broker/main.js', '');
}

const node = (version: string): string => put('node', `#!/bin/sh\necho ${version}\n`);

const controlFor = (installed: string) =>
  new UpgradeControl({
    installed,
    program: 'own',
    isProduction: false,
    stop: () => undefined,
    log: () => undefined,
  });

it.each([
  ['0.5.0', 'v26.10.0'],
  ['0.4.0', 'v26.4.0'],
  ['0.6.0', 'v26.15.1'],
  ['0.10.0', 'v26.15.1'],
])('lets release %s take over on Node %s, whichever Node is running', async (release, version) => {
  expect(await nodeMismatch(build(release), node(version))).toBeUndefined();
});

it.each(['v26.11.0', 'v27.0.0'])('asks for an older Node than %s if 0.5.0 bundles none', async (version) => {
  expect(await nodeMismatch(build('0.5.0'), node(version))).toContain('run that release on Node 26.10');
});

it('leaves the decision to the handover if a version cannot be read', async () => {
  expect(await nodeMismatch(put('broker/main.js', ''), node('v26.15.1'))).toBeUndefined();
  expect(await nodeMismatch(build('0.5.0'), join(directory, 'absent'))).toBeUndefined();
});

it('refuses a live rollback to 0.5.0 on this Node before it starts, and names the restart', async () => {
  put('runtime/bin/node', '');
  const control = controlFor(build('0.5.0'));
  await expect(control.replace('installed')).rejects.toMatchObject({
    reason: 'CONFLICT',
    message: expect.stringContaining('systemctl restart lastmile'),
  });
  await expect(control.replace('previous')).rejects.toThrow('restart the service instead');
  expect((await control.describe()).state).toBeUndefined();
});
