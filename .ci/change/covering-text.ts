/** Formats the list of slower tests that cover a change. */

import { posix } from 'node:path';
import type { TestFile } from '../test-files.ts';

/** Returns the files' paths, with a folder in place of its files if the suite has no other file in it. */
function shortNames(files: readonly TestFile[], wholeSuite: readonly TestFile[]): string[] {
  const folders = Map.groupBy(files, ({ path }) => `${posix.dirname(path)}/`);
  return [...folders].flatMap(([folder, chosen]) => {
    const all = wholeSuite.filter(({ path }) => path.startsWith(folder));
    if (chosen.length > 1 && chosen.length === all.length) return `${folder} (${all.length} files)`;
    return chosen.map(({ path }) => path);
  });
}

export function coveringText(covering: readonly TestFile[], tests: readonly TestFile[]): string {
  const lines: string[] = [];
  for (const [suite, files] of Map.groupBy(covering, (file) => file.suite)) {
    const wholeSuite = tests.filter((file) => file.suite === suite);
    lines.push(`  ${suite}`, ...shortNames(files, wholeSuite).map((name) => `    ${name}`));
  }
  return lines.join('\n');
}
