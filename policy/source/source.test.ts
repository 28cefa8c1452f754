import { describe, expect, it } from 'vitest';
import { parseYamlSource, type YamlSource } from './source.ts';
import { formatSourceIssue, nearestName, quoteSource } from './source-issue.ts';

function accepted(text: string): YamlSource {
  const parsed = parseYamlSource(text, { file: 'f.yaml' });
  if (!parsed.ok) throw new Error(parsed.issues.map(formatSourceIssue).join('\n'));
  return parsed.source;
}

function refusal(input: string | Uint8Array): string {
  const parsed = parseYamlSource(input, { file: 'f.yaml' });
  if (parsed.ok) throw new Error('was accepted');
  return formatSourceIssue(parsed.issues[0]!);
}

describe('the limits on items', () => {
  const problemOf = (text: string) =>
    parseYamlSource(text, { maxItems: { inFile: 12, inCollection: 4 } }).issues?.[0].message;

  it.each([
    ['a: [1, 2, 3, 4]\nb:\n  - 1\n  - 2\n', undefined],
    ['a: [1, 2, 3, 4, 5]', 'a list or mapping has more than 4 items'],
    ['- 1\n'.repeat(6), 'a list or mapping has more than 4 items'],
    ['a: [1, 2, 3]\n'.repeat(4), 'the file has more than 12 items'],
    [`a: 1${'\n'.repeat(13)}`, 'the file has more than 12 lines'],
  ])('judge %j', (text, problem) => {
    expect(problemOf(text)).toBe(problem);
  });
});

describe('parsed YAML values', () => {
  it('parses scalars as YAML 1.2, not 1.1', () => {
    expect(
      accepted('a: no\nb: 0x10\nc: 012\nd: [1, x, null, true]\ne: "\\u0041"\nf: 2024-01-01\ng: |\n  *x\n')
        .value,
    ).toEqual({
      a: 'no',
      b: 16,
      c: 12,
      d: [1, 'x', null, true],
      e: 'A',
      f: '2024-01-01',
      g: '*x\n',
    });
  });

  it('returns null-prototype objects, which prevents prototype pollution', () => {
    const value = accepted('__proto__: {polluted: true}\nconstructor: 1').value;
    expect(Object.getPrototypeOf(value)).toBeNull();
    expect(Object.hasOwn(value as object, '__proto__')).toBe(true);
    expect(({} as { polluted?: boolean }).polluted).toBeUndefined();
  });

  it('accepts a byte order mark and CRLF, and still counts lines', () => {
    const parsed = parseYamlSource(new TextEncoder().encode('\ufeffa: 1\r\nb: 2\r\n'));
    if (!parsed.ok) throw new Error('refused');
    expect(parsed.source.issue(['b'], 'x', { at: 'key' })).toMatchObject({ line: 2, column: 1 });
  });
});

describe('source positions in YAML errors', () => {
  const source = accepted('a:\n  - b: 1\n    c: {d: 2}\n');
  it.each([
    [['a', 0, 'c', 'd'], 'value', 3, 12, 'a[0].c.d'],
    [['a', 0, 'c', 'd'], 'key', 3, 9, 'a[0].c.d'],
    [['a', 0, 'b'], 'value', 2, 8, 'a[0].b'],
    [['a', 0, 'missing'], 'value', 2, 5, 'a[0].missing'],
    [['a', 7], 'value', 1, 1, 'a[7]'],
    [['zzz'], 'value', 1, 1, 'zzz'],
    [[], 'value', 1, 1, ''],
  ] as const)(
    'locates an error about the YAML field %j (its %s) on line %i, column %i',
    (path, at, line, column, text) => {
      expect(source.issue(path, 'm', { at })).toMatchObject({ line, column, path: text });
    },
  );
});

describe('invalid YAML', () => {
  it.each([
    ['a duplicate key', 'a: 1\nb: 2\na: 3', 'f.yaml:3:1: `a` is given twice'],
    ['a nested duplicate key', 'a: {b: 1, "b": 2}', 'f.yaml:1:11: `b` is given twice'],
    ['an anchor', 'a: &x 1', 'f.yaml:1:4: anchors'],
    ['an alias', 'a: *x', 'f.yaml:1:4: anchors'],
    ['a tag', 'a: !!binary aGk=', 'f.yaml:1:4: tags'],
    ['a directive', '%YAML 1.1\n---\na: 1', 'f.yaml:1:1: directives'],
    ['two documents', 'a: 1\n---\nb: 1', 'f.yaml:2:1: only one document'],
    ['an empty file', '', 'f.yaml:1:1: the file is empty'],
    ['a file with only comments', '# hello\n', 'f.yaml:1:1: the file is empty'],
    ['NUL', 'a: 1\nb: x\u0000', 'f.yaml:1:1: the file contains NUL characters'],
    ['escaped NUL', 'a: "x\\0"', 'f.yaml:1:4: the text has an invisible character'],
    ['a bidirectional override', 'a: "\u202eb"', 'f.yaml:1:5: the invisible character U+202E'],
    ['an integer that loses digits', 'a: 9007199254740993', 'f.yaml:1:4: the number is out of range'],
    ['a serial read as a float', 'serial: 84e71234', 'f.yaml:1:9: the number is out of range; if it is text'],
    ['NaN', 'a: .nan', 'f.yaml:1:4: the number is out of range'],
    ['a numeric key', '1: a', 'f.yaml:1:1: a name must be text'],
    ['a list as a key', '? [a]\n: 1', 'f.yaml:1:1: a name must be text'],
    ['tabs for indentation', 'a:\n\tb: 1', 'f.yaml:2:1: not YAML: the line is indented with a tab'],
    [
      'a tab before an item',
      'a:\n\t- b: 1\n\t  c: 2',
      'f.yaml:2:1: not YAML: the line is indented with a tab',
    ],
    [
      'a tab before a later field',
      'a:\n  - b: x\n\tc: [y]\n    d: 1',
      'f.yaml:3:1: not YAML: the line is indented with a tab',
    ],
    [
      'a tab after spaces',
      'a:\n  - b: x\n    \tc: y',
      'f.yaml:3:5: not YAML: the line is indented with a tab',
    ],
    ['an unclosed quote', 'a: "x', 'f.yaml:1:6: not YAML'],
    ['deeply nested flow lists', '['.repeat(400_000), 'nested deeper than 32'],
    ['deeply nested block lists', '- '.repeat(400_000), 'nested deeper than 32'],
    ['deeply nested mappings', '? '.repeat(400_000), 'nested deeper than 32'],
  ])('rejects %s', (_, text, expected) => {
    expect(refusal(text)).toContain(expected);
  });

  it('rejects invalid UTF-8, and UTF-16 without a BOM', () => {
    expect(refusal(new Uint8Array([0x61, 0x3a, 0x20, 0xff]))).toContain('not valid UTF-8');
    expect(refusal(new Uint8Array(Buffer.from('a: 1', 'utf16le')))).toContain(
      'UTF-16 without a byte-order mark',
    );
  });

  it('rejects a file over 1 MiB', () => {
    expect(refusal(new Uint8Array(1024 * 1024 + 1))).toContain('larger than 1048576 bytes');
  });
});

describe('hints in YAML error messages', () => {
  it.each([
    ['workload', 'workloads'],
    ['roels', 'roles'],
    ['trust-domain', 'trust_domain'],
    ['Operations', 'operations'],
    ['banana', undefined],
    ['x'.repeat(100_000), undefined],
  ])('suggests a known name only if one is close to %s', (written, expected) => {
    expect(nearestName(written, ['workloads', 'roles', 'operations', 'trust_domain'])).toBe(expected);
  });

  it('replaces control characters in quoted source, and truncates it', () => {
    expect(quoteSource('a\u001b[2J`\u202e')).toBe('`a?[2J??`');
    expect(quoteSource('x'.repeat(1000)).length).toBeLessThan(80);
  });
});
