/** Lists the test files with the suites that vitest.config.ts gives them. */

import { execFileSync } from 'node:child_process';
import { relative } from 'node:path';

export interface TestFile {
  /** From the root of the repository. */
  readonly path: string;
  readonly suite: string;
}

export function listTestFiles(root: string): TestFile[] {
  const json = execFileSync('vitest', ['list', '--filesOnly', '--json'], { cwd: root, encoding: 'utf8' });
  const listed: { file: string; projectName: string }[] = JSON.parse(json);
  return listed
    .map(({ file, projectName }) => ({ path: relative(root, file), suite: projectName.replace(/:.*/, '') }))
    .sort((a, b) => (a.path < b.path ? -1 : 1));
}
