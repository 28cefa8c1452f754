import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const RELEASES = [
  { version: 'v27.1.0', security: true },
  { version: 'v26.15.1', security: false },
  { version: 'v26.15.0', security: true },
  { version: 'v26.9.0', security: true },
];

test.each([
  ['26.15.0', 0, 'has every security fix'],
  ['26.9.0', 1, 'lacks the security fixes of v26.15.0:'],
  ['26.16.0', 1, "is not in Node's list"],
])("the check of Node's advisories for a bundled %s exits %i", (version, status, text) => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-advisories-'));
  mkdirSync(join(directory.path, 'deploy/release'), { recursive: true });
  writeFileSync(join(directory.path, 'deploy/release/node.json'), JSON.stringify({ version }));
  const program = join(import.meta.dirname, '../../../.ci/node-advisories.mjs');
  const input = JSON.stringify(RELEASES);
  const ended = spawnSync(process.execPath, [program], { cwd: directory.path, input, encoding: 'utf8' });
  expect(ended).toMatchObject({ status, stdout: expect.stringContaining(text) });
});
