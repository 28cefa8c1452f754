// @module-tag isolated

import { describe, expect, it, vi } from 'vitest';
import { Lexer } from 'yaml';
import { randomFrom } from '../../test/fakes/runner/seed.ts';
import { removeYamlItem, setYamlValue } from './edit.ts';
import { parseYamlSource, type YamlPath } from './source.ts';

/** Only a large text uses the known items. */
const PADDING = `# ${'x'.repeat(5000)}\n`;
/** With limits on its items, a text is always parsed whole. */
const WHOLE = { maxItems: { inFile: Infinity, inCollection: Infinity } };

const rule = (id: string): string => `  - id: ${id}\n    keys: [a, "b"] # why\n`;
const rules = (prefix: string, count: number): string =>
  Array.from({ length: count }, (_, i) => rule(prefix + i)).join('');

function* pathsIn(value: unknown, path: YamlPath = []): Generator<YamlPath> {
  yield path;
  if (typeof value !== 'object' || value === null) return;
  for (const [name, field] of Object.entries(value)) {
    yield* pathsIn(field, [...path, Array.isArray(value) ? Number(name) : name]);
  }
}

/** Returns the issues, or the value with every position. */
function outcome(text: string, options = {}) {
  const parsed = parseYamlSource(text, options);
  if (!parsed.ok) return parsed.issues;
  const { source } = parsed;
  const places = pathsIn(source.value).flatMap((path) => [
    source.issue(path, ''),
    source.issue(path, '', { at: 'key' }),
  ]);
  return { value: source.value, places: places.toArray() };
}

function countLexemes(work: () => void): number {
  const { lex } = Lexer.prototype;
  let count = 0;
  using _ = vi.spyOn(Lexer.prototype, 'lex').mockImplementation(function* (this: Lexer, ...given) {
    for (const lexeme of lex.apply(this, given)) {
      count++;
      yield lexeme;
    }
  });
  work();
  return count;
}

describe('a text whose list items were parsed before', () => {
  const known = rules('r', 4);

  it.each([
    ['a new first item', `rules:\n${rule('new')}${known}`],
    ['a repeated item', `rules:\n${known}${known}`],
    ['a duplicate key', `rules:\n${known}  - { a: 1, a: 2 }\n`],
    ['a duplicate list', `rules:\n${known}rules:\n${known}`],
    ['an alias', `rules:\n${known}  - *a\n`],
    ['a second document', `rules:\n${known}---\nrules:\n${known}`],
    ['the items in a block of text', `note: |\n${known}`],
    ['the items in quotes', `note: '\n${known}  '\n`],
    ['the items in a flow list', `rules: [\n${known}  ]\n`],
    ['the items in a nested list', `rules:\n-\n${known}`],
    ['the items in a nested mapping', `a:\n rules:\n${known}`],
    ['the items at the root', known],
    ['an item that goes on', `rules:\n${rule('r0')}    more: 1\n${rule('r1')}`],
  ])('is read like any other with %s', (_, text) => {
    outcome(`${PADDING}rules:\n${known}`);
    expect(outcome(PADDING + text)).toEqual(outcome(PADDING + text, WHOLE));
  });

  it('has the same values, positions and issues after random edits', () => {
    const random = randomFrom(137);
    const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)] as T;
    const lines = [
      ...[
        'rules:',
        'keys:',
        'a: |+',
        "a: '",
        'a: [',
        '---',
        '',
        '# c',
        '  # c',
        '  -',
        '  - ',
        '  - x',
        '- a: 1',
      ],
      ...[
        '  - id: x',
        '  -   id: y',
        '  - [1]',
        '  - - a: 1',
        '  - { a: 1 }',
        '  - |',
        '  - "',
        "  - '",
        ' b:',
      ],
      ...[
        '    n:',
        '    t: |+',
        '    t: >',
        '      u',
        '    - v: 1',
        '    __proto__: 1',
        '    ]',
        '    "',
        '\t',
      ],
    ];
    let text = `rules:\n${known}`.split('\n');
    let valid = 0;
    for (let round = 0; round < 1500; round++) {
      const edited = text.toSpliced(Math.floor(random() * text.length), pick([0, 1]), pick(lines));
      const written = PADDING + edited.join(round % 500 < 400 ? '\n' : '\r\n');
      const expected = outcome(written, WHOLE);
      expect(outcome(written), edited.join('\n')).toEqual(expected);
      if (Array.isArray(expected)) continue;
      valid++;
      text = edited.length > 24 ? `rules:\n${known}`.split('\n') : edited;
    }
    expect(valid).toBeGreaterThan(400);
  });

  it('shares no object with an earlier result, and has no prototypes', () => {
    const first = () => {
      const parsed = parseYamlSource(`${PADDING}rules:\n${rules('own', 3)}`);
      return (parsed.ok ? parsed.source.valueAt(['rules', 0]) : undefined) as { keys: string[] };
    };
    first().keys.push('changed');
    first().keys.push('changed');
    expect(first().keys).toEqual(['a', 'b']);
    expect(Object.getPrototypeOf(first())).toBeNull();
  });

  it('still counts every item against the limits', () => {
    const text = `${PADDING}rules:\n${rules('many', 20)}`;
    outcome(text);
    expect(outcome(text, { maxItems: { inFile: 1000, inCollection: 10 } })).toMatchObject([
      { message: 'a list or mapping has more than 10 items' },
    ]);
  });

  it('is edited in place with CRLF and a byte order mark', () => {
    const written = (items: string) => `\ufeff${PADDING}rules:\n${items}`.replaceAll('\n', '\r\n');
    expect(removeYamlItem(written(known), 'rules', 2)).toBe(written(known.replace(rule('r2'), '')));
  });

  it('costs the parser only what differs, and an edit a part of one parse', () => {
    const text = `\ufeffrules:\n${rules('large', 500)}`;
    const whole = countLexemes(() => parseYamlSource(text));
    const added = `${text}  - id: new\n`;
    expect(countLexemes(() => parseYamlSource(added))).toBeLessThan(whole / 50);
    const editing = countLexemes(() => {
      expect(setYamlValue(text, ['rules', 500], { id: 'new' })).toBe(added);
    });
    expect(editing).toBeLessThan(whole / 3);
    expect(removeYamlItem(text, 'rules', 250)).toBe(text.replace(rule('large250'), ''));
    expect(setYamlValue(text, ['rules', 7, 'keys', 2], 'c')).toBe(
      text.replace('large7\n    keys: [a, "b"', '$&, "c"'),
    );
  });
});
