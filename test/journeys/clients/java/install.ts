import { cpSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { built } from '../../../counterparts/support.ts';
import type { DriverCommand } from '../driver.ts';
import { releasedClient } from '../released.ts';
import { copyProject, JVM_OPTIONS, maven, packageWith } from './maven.ts';

const DRIVER = fileURLToPath(new URL('./', import.meta.url));

/** Installs the release's jar, and builds the driver in `directory` as a project of its own. */
export async function install(directory: string): Promise<DriverCommand> {
  const release = await releasedClient('java');
  const cached = await built('java-driver', [release, DRIVER], async (place) => {
    const [jar, pom] = ['.jar', '.pom'].map((ending) =>
      readdirSync(release).find((file) => file.endsWith(ending)),
    );
    await maven(release, 'install:install-file', `-Dfile=${jar}`, `-DpomFile=${pom}`);
    const project = join(directory, 'driver');
    copyProject(DRIVER, project);
    await packageWith(release, project);
    cpSync(join(project, 'target'), place, { recursive: true });
  });
  cpSync(cached, directory, { recursive: true });
  return { command: ['java', ...JVM_OPTIONS, '-jar', 'driver.jar'], cwd: directory };
}
