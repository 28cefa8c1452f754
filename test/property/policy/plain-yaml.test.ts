/** Whatever the reader of plain YAML reads, the `yaml` package reads too: the same values, at the same places. */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { policyOf } from '../../../bench/decisions.ts';
import { readPlainYaml } from '../../../policy/source/plain-yaml.ts';
import {
  type ParsedYaml,
  parseWithPackage,
  parseYamlSource,
  type YamlPath,
} from '../../../policy/source/source.ts';

const RUNS = 4000;

/** Of every part, in their order, and of parts that are missing. */
function pathsIn(value: unknown, path: YamlPath = []): YamlPath[] {
  const parts = typeof value === 'object' && value !== null ? Object.entries(value) : [];
  return [
    path,
    [...path, 'missing'],
    [...path, 1],
    ...parts.flatMap(([name, part]) => pathsIn(part, [...path, Array.isArray(value) ? Number(name) : name])),
  ];
}

/** All that anybody can learn of it. */
function told(parsed: ParsedYaml): unknown {
  if (!parsed.ok) return parsed.issues;
  const { source } = parsed;
  const places = pathsIn(source.value).map((path) => [
    source.issue(path, ''),
    source.issue(path, '', { at: 'key' }),
    source.issueWithin(path, 1, ''),
  ]);
  return { value: source.value, places };
}

/** @returns whether the plain reader read it */
function compare(text: string): boolean {
  if (readPlainYaml(text) === undefined) return false;
  const [plain, ofPackage] = [told(parseYamlSource(text)), told(parseWithPackage(text, undefined))];
  // Node's comparison is the quicker, and looks at prototypes; Vitest's shows the difference.
  const isSame = isDeepStrictEqual(plain, ofPackage);
  if (!isSame) expect(plain, text).toEqual(ofPackage);
  expect(isSame, text).toBe(true);
  return true;
}

const words = (text: string): string[] => text.split(' ');
const MARKS = [
  ...words(': - # , [ ] { } " \' \\ | > ? & * ! % @ ` ~ . + _ / = < 0 1 e x a é 😀 --- ... |- >- |+ |2'),
  ...[' ', ' ', '  ', '\n', '\n', '\n\n', '\n ', '\n  ', ': ', ':\n', '- ', '? ', ' #', '\n#', '\n  # a\n'],
  ...['\t', '\r', '\r\n', '\u00a0', '\u2028', '\u3000', '\n---\n', '\n...\n', "''", '\\"', '\\n', '\\\n'],
];
const TEXTS = [
  ...words('a id sign-jwt team/* spiffe://example.org/** 1d 08:00 2026-12-24 0 7 500 true false null no'),
  ...['a b', 'a  b', 'a == "b"', "it's", '"a"', '""', '"a: #b"', '"a\\"b\\\\"', "'a'", "''", "'a''b\\'"],
];
const ODD_TEXTS = words(
  '007 0x1f 0X1F 0o7 0b1 1e3 1E+3 1. 1.5 1.2.3 1_000 -1 +1 .5 .inf .nan ~ Null NULL True TRUE tRUE False ' +
    '999999999999999 9007199254740993 1e999 a: a:b a#b a,b a[0] << "\\u0041" "\\0" "\\/" __proto__',
);
const mark = fc.constantFrom(...MARKS);
const mostly = <T>(usual: fc.Arbitrary<T>, odd: fc.Arbitrary<T>): fc.Arbitrary<T> =>
  fc.oneof({ weight: 12, arbitrary: usual }, { weight: 1, arbitrary: odd });
const oddText = fc.oneof(fc.constantFrom(...ODD_TEXTS), fc.string({ unit: mark, maxLength: 3 }));
const scalar = mostly(fc.constantFrom(...TEXTS), oddText);
const name = mostly(fc.constantFrom(...words('a b c id not-after a.b/c "d" \'e\' "1" constructor')), oddText);
const lineEnd = fc.constantFrom('\n', '\n', '\n', ' \n', ' # a: b\n', '\n\n', '\n#\n', '\n     # a\n  \n');
const some = <T>(item: fc.Arbitrary<T>) => fc.array(item, { minLength: 1, maxLength: 3 });
const named = <T>(item: fc.Arbitrary<T>) =>
  fc.uniqueArray(fc.tuple(name, item), { minLength: 1, maxLength: 3, selector: ([first]) => first });
const indented = (text: string, by: number): string => text.replace(/\n(?=[^\n])/g, `\n${' '.repeat(by)}`);
const gap = fc.constantFrom('', ' ', ' ', '\n ', '\n   ');

// Each is written as if it began in the first column.
const { map: document } = fc.letrec<Record<'inline' | 'line' | 'map' | 'list' | 'member', string>>((tie) => ({
  inline: fc.oneof(
    { maxDepth: 2 },
    { weight: 3, arbitrary: scalar },
    fc
      .tuple(fc.array(tie('inline'), { maxLength: 3 }), gap, fc.constantFrom('', '', ','))
      .map(([items, space, last]) => `[${space}${items.join(`,${space}`)}${last}${space}]`),
    fc
      .tuple(named(tie('inline')), gap)
      .map(([pairs, space]) => `{${pairs.map((pair) => pair.join(': ')).join(`,${space}`)}${space}}`),
  ),
  line: fc.oneof(
    { weight: 4, arbitrary: fc.tuple(tie('inline'), lineEnd).map((parts) => parts.join('')) },
    fc
      .tuple(fc.constantFrom('|', '|-', '>', '>-'), some(scalar), lineEnd)
      .map(([header, lines, end]) => `${[header, ...lines].join('\n  ')}${end}`),
  ),
  member: fc.oneof(
    { maxDepth: 2 },
    tie('line').map((line) => ` ${line}`),
    fc
      .tuple(lineEnd, fc.oneof(tie('map'), tie('list')), fc.constantFrom(0, 1, 2, 2, 4))
      .map(([end, block, by]) => indented(end + block, by)),
  ),
  map: named(tie('member')).map((pairs) => pairs.map((pair) => pair.join(':')).join('')),
  list: some(
    fc.oneof(
      tie('line').map((line) => `- ${line}`),
      fc
        .tuple(tie('map'), fc.constantFrom(2, 2, 4))
        .map(([map, by]) => `${'-'.padEnd(by)}${indented(map, by)}`),
    ),
  ).map((items) => items.join('')),
}));

const changed = (original: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  fc
    .tuple(original, some(fc.tuple(fc.noBias(fc.nat()), fc.nat(2), fc.oneof(mark, fc.constant('')))))
    .map(([text, edits]) =>
      edits.reduce((result, [where, cut, put]) => {
        const at = where % (result.length + 1);
        return result.slice(0, at) + put + result.slice(at + cut);
      }, text),
    );

const root = fileURLToPath(new URL('../../../', import.meta.url));
const read = (pattern: string): string[] =>
  globSync(pattern, { cwd: root }).map((path) => readFileSync(join(root, path), 'utf8'));
const examples = read('{policy/README.md,deploy/*.md}').flatMap((page) =>
  [...page.matchAll(/^```yaml\n(.*?)^```/gms)].map(([, text]) => text ?? ''),
);
const ofBench = new TextDecoder().decode(policyOf(2, 'full'));
const written = [...read('deploy/**/*.yaml'), ...examples, ofBench];

test.each([
  ['made up', document, RUNS],
  ['made up and then changed', changed(document), RUNS],
  [
    'of this repository, changed',
    changed(fc.constantFrom(...written.filter(({ length }) => length < 1500))),
    RUNS / 4,
  ],
])('documents that are %s', (_, texts, numRuns) => {
  let plain = 0;
  fc.assert(
    fc.property(texts, (text) => {
      if (compare(text)) plain++;
    }),
    { numRuns },
  );
  // A reader that always gives up would agree as well.
  expect(plain).toBeGreaterThan(numRuns / 25);
});

test('every odd text and every pair of marks, wherever a text can stand', () => {
  const pairs = MARKS.flatMap((first) => MARKS.map((second) => first + second));
  const places = ['a: X\nb: 1', 'a: bX', 'X: 1', 'a: [X, b]', 'a: {bX: c}', 'a:\n- bX\n- c', 'a: >\n b\nX'];
  const texts = [...ODD_TEXTS, ...MARKS, ...pairs].flatMap((text) =>
    places.map((place) => place.replace('X', () => text)),
  );
  expect(texts.filter(compare).length).toBeGreaterThan(1000);
});

test('the files of this repository, of which the policies are plain', () => {
  const plain = written.filter(compare);
  expect(plain).toEqual(expect.arrayContaining([ofBench, ...read('deploy/**/policy.yaml')]));
});

test.each([
  ['brackets', (n: number) => `a: ${'['.repeat(n)}${']'.repeat(n)}`],
  ['names', (n: number) => `${Array.from({ length: n }, (_, i) => `${' '.repeat(i)}a:`).join('\n')} 1`],
  [
    'dashes',
    (n: number) => `a:\n${Array.from({ length: n }, (_, i) => `${'  '.repeat(i)}- a:`).join('\n')} 1`,
  ],
  ['the letters of a name', (n: number) => `${'a'.repeat(n * 16)}: 1`],
])('what is too many of %s is for the package to say', (_, textOf) => {
  const isPlain = Array.from({ length: 80 }, (_, n) => compare(textOf(n + 1)));
  expect([isPlain[0], isPlain.at(-1)]).toEqual([true, false]);
});

test('a line of millions of escapes does not exhaust the matcher', () => {
  for (const text of [`"${'\\"'.repeat(4_000_000)}"`, `'${"''".repeat(4_000_000)}'`])
    expect(readPlainYaml(`a: ${text}`)).toBeUndefined();
});
