/** Builds Maven projects that depend on the Java library's release files. */

import { cpSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { must } from '../../../counterparts/support.ts';

/** These make a short-lived JVM cheaper. */
export const JVM_OPTIONS: readonly string[] = ['-XX:TieredStopAtLevel=1', '-Xshare:auto', '-XX:+UseSerialGC'];
export const MAVEN_ENV: Readonly<Record<string, string>> = { MAVEN_OPTS: JVM_OPTIONS.join(' ') };

export function maven(project: string, ...args: readonly string[]): Promise<string> {
  return must('mvn', ['--quiet', '--batch-mode', '--strict-checksums', ...args], {
    cwd: project,
    env: MAVEN_ENV,
  });
}

export function copyProject(source: string, project: string): void {
  cpSync(source, project, { recursive: true, filter: (path) => basename(path) !== 'target' });
}

/**
 * Builds `project`, with its dependencies in `target/lib`.
 * @throws Error unless Maven's local repository, which other builds share, supplied the jar in `release`
 */
export async function packageWith(release: string, project: string): Promise<void> {
  await maven(project, 'package');
  const jarIn = (directory: string): Buffer => {
    const [name = ''] = readdirSync(directory).filter((file) => /^lastmile-client-.*\.jar$/.test(file));
    return readFileSync(join(directory, name));
  };
  if (!jarIn(release).equals(jarIn(join(project, 'target/lib')))) {
    throw new Error(`${project} got another build of the library than the one in ${release}`);
  }
}
