/** Installs a library of the previous release, with that release's own driver and installer. */

import { mkdtempDisposableSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CACHE, must, ROOT } from '../../counterparts/support.ts';
import type { DriverCommand } from './driver.ts';

const RELEASE_0_9_0 = '09644279e';

/** Puts the driver in `directory`. It needs the git history. */
export async function installPrevious(language: string, directory: string): Promise<DriverCommand> {
  // Node runs no TypeScript below node_modules, where the cache is by default.
  using source = mkdtempDisposableSync(join(tmpdir(), 'lastmile-previous-'));
  await must('git', ['clone', '--quiet', '--shared', '--no-checkout', ROOT, source.path]);
  await must('git', ['checkout', '--quiet', RELEASE_0_9_0], { cwd: source.path });
  symlinkSync(join(ROOT, 'node_modules'), join(source.path, 'node_modules'));
  const script = `const { install } = await import('./test/journeys/clients/${language}/install.ts');
    console.log(JSON.stringify(await install(${JSON.stringify(directory)})));`;
  // In one cache, the builds of the two releases would delete each other.
  const cache = join(CACHE, `clients-${RELEASE_0_9_0}`);
  const env = { LASTMILE_CACHE: cache, LASTMILE_JOURNEY_PREFIX: join(cache, 'installed') };
  return JSON.parse(
    await must(process.execPath, ['--input-type=module', '-e', script], { cwd: source.path, env }),
  );
}
