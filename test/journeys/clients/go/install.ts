import { cp, mkdir, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../../counterparts/support.ts';
import type { DriverCommand } from '../driver.ts';
import { releasedClient } from '../released.ts';

/** Builds the driver in `directory`, with the library installed as docs/integrations/go-library.md says. */
export async function install(directory: string): Promise<DriverCommand> {
  for (const file of ['main.go', 'go.mod', 'go.sum']) {
    await cp(new URL(file, import.meta.url), join(directory, file));
  }
  const release = await releasedClient('go');
  const archive = (await readdir(release)).find((name) => name.endsWith('.tgz'));
  await mkdir(join(directory, 'third_party'));
  await must('tar', ['-xzf', join(release, archive), '-C', 'third_party'], { cwd: directory });
  const go = (...args: string[]) => must('go', args, { cwd: directory });
  await go('mod', 'edit', '-replace', 'lastmile.example/lastmile=./third_party/lastmile-go');
  await go('mod', 'tidy');
  await go('build', '-trimpath', '-buildvcs=false', '.');
  return { command: [join(directory, 'driver')], cwd: directory };
}
