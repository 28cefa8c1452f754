// Checks the source layout: no import cycles, one place for each command, and a header sentence in each file.

import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { TOP_LEVEL_COMMANDS } from '../../broker/cli/command-list.ts';
import { type Arrow, arrowsOf, productFiles } from './source-files.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const files = productFiles(root).map((path) => {
  return { path, source: readFileSync(join(root, path), 'utf8') };
});
const folderOf = (path: string) => posix.dirname(path);
const sorted = (names: Iterable<string>) => [...new Set(names)].sort();

/**
 * Returns the file's header comment. A comment directly above an import does not count, because sorting moves it with
 * the import.
 */
function headOf(source: string): string {
  const [comment = ''] =
    /^(?:\/\*\*(?:(?!\*\/)[\s\S])*\*\/\n|(?:\/\/.*\n)+)(?!import |\/\/)/.exec(
      source.replace(/^#!.*\n(?:\/\/.*\n)*/, ''),
    ) ?? [];
  return comment.replaceAll(/^[ /*]+/gm, '').replaceAll(/\s+/g, ' ');
}

/** Returns the nodes that are part of a cycle. */
function inCircles(arrows: Iterable<readonly [from: string, to: string]>): readonly string[] {
  const targets = new Map<string, Set<string>>();
  for (const [from, to] of arrows) {
    if (from !== to) targets.set(from, (targets.get(from) ?? new Set()).add(to));
  }
  const reaches = (start: string) => {
    const reached = new Set<string>();
    const open = [start];
    for (let at = open.pop(); at !== undefined; at = open.pop()) {
      for (const next of targets.get(at) ?? []) {
        if (!reached.has(next)) open.push(next);
        reached.add(next);
      }
    }
    return reached.has(start);
  };
  return sorted([...targets.keys()].filter(reaches));
}

describe('folders', () => {
  test('no folders import each other in a cycle, counting subfolders separately', () => {
    const isOurs = ({ to }: Arrow) => /^(broker|policy|hsm-adapters)\/.*\.ts$/.test(to);
    const arrows = files.flatMap(({ path, source }) => arrowsOf(path, source)).filter(isOurs);
    expect(inCircles(arrows.map(({ from, to }) => [folderOf(from), folderOf(to)]))).toEqual([]);
  });
});

describe('broker/cli/commands/', () => {
  const folder = 'broker/cli/commands/';
  const names = TOP_LEVEL_COMMANDS.map(({ name }) => name);

  test('has one file or folder for each top-level command, and no other source', () => {
    const inside = files.filter(({ path }) => path.startsWith(folder));
    const entries = sorted(inside.map(({ path }) => path.slice(folder.length).replace(/\/.*/, '')));
    expect(entries.map((entry) => posix.basename(entry, '.ts')).sort()).toEqual(sorted(names));
  });

  test('each command is loaded on demand from NAME.ts or NAME/NAME.ts', () => {
    const list = readFileSync(join(root, 'broker/cli/command-list.ts'), 'utf8');
    const loaded = list.matchAll(/import\('\.\/commands\/([\w-]+)(?:\/\1)?\.ts'\)/g);
    expect([...loaded].map(([, name]) => name)).toEqual(names);
  });
});

describe('files', () => {
  test('every product file starts with a header sentence', () => {
    const untitled = files.filter(({ source }) => !/\w+ .*\S[.:;]( |$)/.test(headOf(source)));
    expect(
      untitled.map(({ path }) => path),
      'a sentence above the imports, and an empty line below it',
    ).toEqual([]);
  });
});
