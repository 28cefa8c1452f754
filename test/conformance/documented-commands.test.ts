// @module-tag heavy

import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { POLICY_YAML } from '../../broker/server/dev/instance-files.ts';
import { parse, parseNamed, VERBS } from './lastmile-program.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const DOCUMENTS = globSync('**/*.md', { cwd: ROOT, exclude: ['**/node_modules', 'dist', '.*/**'] }).map(
  (path) => ({ path, text: readFileSync(`${ROOT}${path}`, 'utf8') }),
);

const CODE_BLOCK = /^```\w*\n([\s\S]*?)^```/gm;

/** Returns the `lastmile` command lines in code blocks, with or without a `$` prompt. */
function commandsIn(markdown: string): readonly string[] {
  const blocks = [...markdown.matchAll(CODE_BLOCK)]
    .filter(([block]) => !block.startsWith('```mermaid'))
    .map((match) => match[1] ?? '');
  return blocks
    .flatMap((block) => block.replaceAll('\\\n', ' ').split('\n'))
    .map((line) => line.replace(/^\$ /, ''))
    .filter((line) => line.startsWith('lastmile '));
}

const TOP: ReadonlySet<string> = new Set(VERBS.map(({ path }) => path.split(' ')[0]!));

/** A row of the changelog's table of removed names starts with what is gone. */
const GONE_TABLE = /^ *\| Gone \|.*\n(?: *\|.*\n)+/gm;
const FIRST_CELL = /^ *\|[^|]*/gm;
/** The CLI reference generates these from the commands' definitions, with placeholders for the values. */
const USAGE_LINE = /^Usage: `.*`$/gm;

/** Returns the commands in inline code that start with `lastmile` or contain an option. */
function namedIn(markdown: string): readonly string[] {
  const prose = markdown
    .replace(CODE_BLOCK, '')
    .replace(USAGE_LINE, '')
    .replace(GONE_TABLE, (table) => table.replace(FIRST_CELL, ''));
  return [...prose.matchAll(/`([^`]+)`/g)]
    .map((match) => match[1]!.replaceAll(/\s+/g, ' '))
    .filter((span) => TOP.has(span.replace(/^lastmile /, '').split(' ')[0]!))
    .filter((span) => span.startsWith('lastmile ') || span.includes(' --'))
    .map((span) => (span.startsWith('lastmile ') ? span : `lastmile ${span}`));
}

describe('commands in the documentation', () => {
  const lines = DOCUMENTS.flatMap(({ path, text }) => commandsIn(text).map((line) => [line, path] as const));
  const names = DOCUMENTS.flatMap(({ path, text }) => namedIn(text).map((name) => [name, path] as const));
  const inPolicy = [...POLICY_YAML.matchAll(/^#.* {2,}(lastmile .*)$/gm)].map(
    (match) => [match[1] ?? '', 'policy.yaml'] as const,
  );

  test('finds commands in the tutorials, guides and policy template', () => {
    for (const path of ['docs/tutorials/', 'docs/guides/write-policy.md'])
      expect(lines.filter(([, at]) => at.startsWith(path)).length).toBeGreaterThan(10);
    expect(names.length).toBeGreaterThan(40);
    expect(inPolicy.length).toBe(2);
  });

  test.each([...lines, ...inPolicy])(
    'the CLI accepts the documented command line `%s` (from %s)',
    async (line) => {
      expect(await parse(line)).toBeTypeOf('string');
    },
  );

  test.each(names)(
    'the CLI has the command %s, which the documentation mentions in its text (%s)',
    async (name) => {
      await parseNamed(name);
    },
  );

  test.each([
    'lastmile sgin payments/jwt',
    'lastmile sign payments/jwt --no-such-option',
    'lastmile keys create a/b',
  ])('rejects the invalid command %s', async (line) => {
    await expect(parse(line)).rejects.toThrow();
  });
});
