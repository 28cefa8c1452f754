import { describe, expect, it } from 'vitest';
import { removeYamlItem, removeYamlKey, removeYamlValues, setYamlValue } from './edit.ts';

describe('adding and removing a YAML list item', () => {
  it.each([
    ['no list', 'v:   1 # one\n# end\n', 0, 'v:   1 # one\n# end\nr:\n  - id: b\n'],
    [
      'a section after the list',
      'r:\n    - a # x\n\n# y\nv: 1\n',
      1,
      'r:\n    - a # x\n    - id: b\n\n# y\nv: 1\n',
    ],
    ['a block scalar', 'r:\n- w: >-\n    a\n    b\nv: 1\n', 1, 'r:\n- w: >-\n    a\n    b\n- id: b\nv: 1\n'],
    ['CRLF and a BOM', '\ufeffv: 1\r\n', 0, '\ufeffv: 1\r\nr:\r\n  - id: b\r\n'],
    ['a flow list', 'r: [ a, ] # x\n', 1, 'r: [ a, {"id":"b"}, ] # x\n'],
    ['an empty list', 'r: []\n', 0, 'r: [{"id":"b"}]\n'],
  ])('preserves all other bytes of a file with %s', (_, before, index, after) => {
    expect(setYamlValue(before, ['r', index], { id: 'b' })).toBe(after);
    expect(removeYamlItem(after, 'r', index)).toBe(before);
  });
});

it.each([
  ['a:\n  b: false # x\n', 'a:\n  b: "c: #d" # x\n'],
  ['a:\n  z: 1', 'a:\n  z: 1\n  b: "c: #d"\n'],
  ['{"z": 1}', '{"z": 1, "a":{"b":"c: #d"}}'],
])('sets a nested value, quoting YAML special characters and preserving the rest of %j', (before, after) => {
  expect(setYamlValue(before, ['a', 'b'], 'c: #d')).toBe(after);
});

it('removes the first item of a flow list', () => {
  expect(removeYamlItem('r: [a, b]', 'r', 0)).toBe('r: [b]');
});

it('refuses to edit or remove a YAML node that an alias refers to', () => {
  expect(() => setYamlValue('a: &x [1]\nb: *x\n', ['a', 1], 2)).toThrow('cannot edit a.1');
  expect(() => removeYamlItem('r:\n- &x a\n- *x\n', 'r', 0)).toThrow('cannot edit r.0');
});

it.each([
  't:\n  - a: 1 # x\n    e:\n      f: 2\n  # y\n  - a: 2\n',
  '\ufeffv: 1\r\nt:\r\n- a: 1\r\n\r\nw: 1\r\n',
  't: [{ a: 1 }, { a: 2 }] # x\n',
  '{"t": [{"a": 1}]}',
])('removing a key that was added to %j restores every byte', (before) => {
  const added = setYamlValue(before, ['t', 0, 'next'], { file: './a b' });
  expect(added).toContain('./a b');
  expect(removeYamlKey(added, ['t', 0, 'next'])).toBe(before);
});

it.each([
  ['neighbours in a flow list', 'm: [a, b, c, d, e] # x\n', 'm.0 m.1 m.3 m.4', 'm: [c] # x\n'],
  ['a whole flow list', 'm: [a, b]\n', 'm.0 m.1', 'm: []\n'],
  ['commented flow items', 'm: [\n  a, # A\n  b, # B\n  c # C\n  ]\n', 'm.1 m.2', 'm: [\n  a, # A\n  ]\n'],
  ['JSON', '{\n "m": [\n  "a",\n  "b"\n ]\n}', 'm.1', '{\n "m": [\n  "a"\n ]\n}'],
  [
    'items at several depths',
    'r:\n  - m: [a]\n  # two\n  - m:\n      - a-b # A\n      - c # C\n',
    'r.0 r.1.m.0',
    'r:\n  # two\n  - m:\n      - c # C\n',
  ],
  ['the first key of a flow mapping', 'g: { a: [x], b: [y] }\n', 'g.a', 'g: { b: [y] }\n'],
  ['the first key of a list item', 't:\n  - a: [x]\n    b: 1\n', 't.0.a', 't:\n  - b: 1\n'],
  ['the last key of a section', 'g: # teams\r\n  a: [x]\r\nv: 1\r\n', 'g.a', '# teams\r\nv: 1\r\n'],
])('removes %s, and keeps every other byte', (_, before, paths, after) => {
  const parsed = paths.split(' ').map((path) => path.split('.').map((key) => (/\d/.test(key) ? +key : key)));
  expect(removeYamlValues(before, parsed)).toBe(after);
});
