/** Which commands of a build use its code cache. */

import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { MAIN, startInstance } from '../../fakes/instance/instance.ts';

// Beside the run's build, so that the copy finds pkcs11js.
const build = mkdtempSync(join(MAIN, '../../../copy-'));
const program = join(build, 'broker/main.js');
const cache = join(build, 'code-cache');
cpSync(join(MAIN, '../..'), build, {
  recursive: true,
  filter: (path) => !path.endsWith('/code-cache') || path.includes('/broker/'),
});
afterAll(() => rmSync(build, { recursive: true }));

it('is not used by a broker, its children, or a command that runs one', async () => {
  const instance = await startInstance({ program });
  await instance.stop();
  for (const verb of ['serve', 'demo', 'init', 'doctor', 'restore']) {
    expect((await runCommand([verb, '--help'], { program })).code).toBe(0);
  }
  expect(existsSync(cache)).toBe(false);
});

it("gets only a command's own code on first use, and all code from the packages' program", async () => {
  const filesAfter = async (...args) => {
    rmSync(cache, { recursive: true, force: true });
    const first = await runCommand([...args, '--help'], { program });
    expect(await runCommand([...args, '--help'], { program })).toEqual({ ...first, code: 0 });
    return readdirSync(cache).length;
  };
  expect(await filesAfter('audit', 'query')).toBeLessThan(await filesAfter('audit'));
  execFileSync(process.execPath, [join(build, 'broker/cli/code-cache/fill-cache.js')]);
  const filled = readdirSync(cache);
  await runCommand(['completion', 'bash'], { program });
  expect(readdirSync(cache)).toEqual(filled);
});
