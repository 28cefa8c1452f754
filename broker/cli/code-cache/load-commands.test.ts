import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';

let root: string;
const cache = () => join(root, 'node_modules/.lastmile-code-cache');

/** Loads the commands of a clone in a new process, and returns true if that enabled Node's cache. */
function usesCache(): boolean {
  const script = `await (await import('./broker/cli/code-cache/load-commands.ts')).loadCommands(['status']);
    console.log((await import('node:module')).getCompileCacheDir() !== undefined);`;
  return JSON.parse(execFileSync(process.execPath, ['-e', script], { cwd: root, env: {}, encoding: 'utf8' }));
}

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), 'load-commands-'));
  fs.cpSync(import.meta.dirname, join(root, 'broker/cli/code-cache'), { recursive: true });
  fs.writeFileSync(join(root, 'broker/cli/command-process.ts'), 'export const runAsProcess = () => 0;');
  fs.mkdirSync(cache(), { recursive: true, mode: 0o755 });
});
afterEach(() => fs.rmSync(root, { recursive: true }));

it("a clone uses its owner's cache, unless others can write it", () => {
  expect(usesCache()).toBe(true);
  fs.chmodSync(cache(), 0o775);
  expect(usesCache()).toBe(false);
});

it.runIf(process.geteuid?.() === 0).each([
  ['the clone', () => [root]],
  ['the cache', () => [cache()]],
  ['both', () => [root, cache()]],
])('a clone uses no cache if another user owns %s', (_name, paths) => {
  for (const path of paths()) fs.chownSync(path, 64_123, 0);
  expect(usesCache()).toBe(false);
});
