/** Lists the repository's non-generated source files and their imports. */

import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';

/** One import statement, as written. */
export interface Arrow {
  /** Path in the repository. */
  readonly from: string;
  /** Path in the repository, or the bare specifier of a package or built-in module. */
  readonly to: string;
}

// The formatter starts every import and export statement on its own line, so text in comments and strings does not
// match. `import('x').T` in a type position also counts as an import.
const STATEMENT = /^(?:import|export)\b(?:[^;'"`]*?\bfrom)?\s*['"]([^'"\n]+)['"]/gm;
const CALL = /(?<![.\w$])(?:import|require)\s*\(\s*(['"])([^'"\n]+)\1\s*\)/g;
const COMPUTED = /(?<![.\w$])(?:import|require)\s*\((?!\s*['"])/;

/** The only computed import: the entry point loads a copy of itself that has add-ons (broker/server/process/addons.ts). */
const OWN_COPY = { from: 'broker/main.ts', call: 'import(copy.href)' };

/** Returns a file's imports. @throws Error for a computed import target, which no rule could check */
export function arrowsOf(from: string, source: string): readonly Arrow[] {
  const code = withoutComments(source);
  const checked = from === OWN_COPY.from ? code.replace(OWN_COPY.call, '') : code;
  if (COMPUTED.test(checked)) {
    throw new Error(`${from} imports something computed: name it in a string literal`);
  }
  return targetsOf(from, code).map((to) => ({ from, to }));
}

export function targetsOf(from: string, code: string): readonly string[] {
  return [...code.matchAll(STATEMENT), ...code.matchAll(CALL)]
    .map((match) => match.at(-1) ?? '')
    .map((specifier) => (specifier.startsWith('.') ? posix.join(posix.dirname(from), specifier) : specifier));
}

/** Strips the comment forms found in formatted files. Other comments cannot look like an import. */
export function withoutComments(source: string): string {
  return source
    .replace(/^\s*\/\*[\s\S]*?\*\//gm, '')
    .replace(/^\s*\/\/.*$/gm, '')
    .replace(/\s\/\/ .*$/gm, '');
}

/** All product source below the repository: no tests, no generated message types. */
export function productFiles(root: string): readonly string[] {
  return sourceFiles(root, ['broker', 'policy', 'hsm-adapters']).filter((path) => !path.endsWith('.test.ts'));
}

/** Returns the non-generated source files under `folders`, including unit tests. */
export function sourceFiles(root: string, folders: readonly string[]): readonly string[] {
  return folders.flatMap((top) =>
    readdirSync(join(root, top), { recursive: true, encoding: 'utf8' })
      .map((path) => posix.join(top, path.replaceAll('\\', '/')))
      .filter((path) => path.endsWith('.ts') && !path.startsWith('broker/proto/gen/')),
  );
}

export function readArrows(root: string): readonly Arrow[] {
  return productFiles(root).flatMap((path) => arrowsOf(path, readFileSync(join(root, path), 'utf8')));
}
