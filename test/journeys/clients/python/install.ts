import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { built, must, ROOT } from '../../../counterparts/support.ts';
import { Guide } from '../../../fakes/commands/guide.ts';
import type { DriverCommand } from '../driver.ts';
import { releasedClient } from '../released.ts';

export const LIBRARY = 'deploy/clients/python';
export const PAGE = 'docs/integrations/python-library.md';
const CONSTRAINTS = join(import.meta.dirname, 'constraints.txt');

/**
 * Runs the manual's `pip install` on the release's wheel, and adds `packages`. Returns a directory for
 * PYTHONPATH, because the cache moves its entries, which would break a virtual environment.
 * @param cacheName differs for each test file, because two builds under one name delete each other
 */
export async function installLibrary(cacheName: string, packages: string): Promise<string> {
  const release = await releasedClient('python');
  const sources = [release, join(ROOT, PAGE), CONSTRAINTS];
  return await built(cacheName, sources, async (place) => {
    const cwd = mkdtempSync(join(tmpdir(), 'lastmile-python-'));
    try {
      cpSync(release, cwd, { recursive: true });
      const command = new Guide(PAGE, { cwd }).take('Install');
      const script = [
        'python3 -m venv venv',
        `venv/bin/${command} ${packages} --constraint '${CONSTRAINTS}' --no-compile --target '${place}'`,
      ];
      await must('bash', ['-ec', script.join('\n')], { cwd });
    } finally {
      rmSync(cwd, { recursive: true });
    }
  });
}

/** Puts the driver in `directory`, beside a copy of the installed packages. */
export async function install(directory: string): Promise<DriverCommand> {
  const packages = join(directory, 'packages');
  cpSync(await installLibrary('python-driver', 'pyjwt'), packages, { recursive: true });
  cpSync(new URL('driver.py', import.meta.url), join(directory, 'driver.py'));
  // -S hides the machine's packages. Python warns of every fork in a process with threads.
  const command = ['python3', '-S', '-W', 'ignore:This process:DeprecationWarning', 'driver.py'];
  return { command, cwd: directory, env: { PYTHONPATH: packages } };
}
