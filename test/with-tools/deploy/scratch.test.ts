/** Checks that an interrupted `npm run package` does not block the next one. */

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { createScratch, removeAbandonedScratch } from '../../../deploy/release/scratch.ts';

const MODULE = new URL('../../../deploy/release/scratch.ts', import.meta.url);

let clone: string;
beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'lastmile-scratch-'));
});
afterEach(() => rmSync(clone, { recursive: true }));

test('a scratch directory does not make the clone differ from its commit', () => {
  execFileSync('git', ['init', '--quiet'], { cwd: clone, stdio: 'ignore' });
  writeFileSync(join(createScratch(clone), 'file'), '');
  expect(execFileSync('git', ['status', '--porcelain'], { cwd: clone, encoding: 'utf8' })).toBe('');
});

test('removes the scratch directory of a killed build, and nothing else', () => {
  const killed = `(await import('${MODULE}')).createScratch('.'); process.kill(process.pid, 'SIGKILL')`;
  spawnSync(process.execPath, ['--input-type=module', '-e', killed], { cwd: clone });
  const running = basename(createScratch(clone));
  mkdirSync(join(clone, 'release.backup'));
  expect(readdirSync(clone)).toHaveLength(3);

  removeAbandonedScratch(clone);
  expect(readdirSync(clone).sort()).toEqual([running, 'release.backup']);
});
