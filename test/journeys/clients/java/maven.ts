/** Installs the Java library from a copy of its sources, and builds Maven projects that depend on it. */

import { cpSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { must, ROOT } from '../../../counterparts/support.ts';

const LIBRARY = 'deploy/clients/java';
const SOURCES = [
  `${LIBRARY}/pom.xml`,
  `${LIBRARY}/src`,
  'broker/proto/lastmile',
  'deploy/clients/secret-paths.json',
];

export const LIBRARY_SOURCES: readonly string[] = SOURCES.map((path) => join(ROOT, path));

/** These make a short-lived JVM cheaper. */
export const JVM_OPTIONS: readonly string[] = ['-XX:TieredStopAtLevel=1', '-Xshare:auto', '-XX:+UseSerialGC'];
export const MAVEN_ENV: Readonly<Record<string, string>> = { MAVEN_OPTS: JVM_OPTIONS.join(' ') };

export function maven(project: string, ...args: readonly string[]): Promise<string> {
  return must('mvn', ['--quiet', '--batch-mode', '--strict-checksums', ...args], {
    cwd: project,
    env: MAVEN_ENV,
  });
}

/** Copies the part of a clone that the library's build reads, and returns the library's directory. */
export function cloneTo(clone: string): string {
  for (const path of SOURCES) cpSync(join(ROOT, path), join(clone, path), { recursive: true });
  return join(clone, LIBRARY);
}

export function copyProject(source: string, project: string): void {
  cpSync(source, project, { recursive: true, filter: (path) => basename(path) !== 'target' });
}

/**
 * Builds `project`, with its dependencies in `target/lib`.
 * @throws Error unless Maven's local repository, which other builds share, supplied the jar that was built in `library`
 */
export async function packageWith(library: string, project: string): Promise<void> {
  await maven(project, 'package');
  const jarIn = (directory: string): Buffer => {
    const [name] = readdirSync(directory).filter((file) => /^lastmile-client-.*\.jar$/.test(file));
    return readFileSync(join(directory, name));
  };
  if (!jarIn(join(library, 'target')).equals(jarIn(join(project, 'target/lib')))) {
    throw new Error(`${project} got another build of the library than the one in ${library}`);
  }
}
