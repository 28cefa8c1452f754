import { expect, it } from 'vitest';
import { ListItems } from './list-items.ts';
import { parseYamlSource } from './source.ts';

const items = (text: string, encoding: BufferEncoding = 'utf8') =>
  new ListItems(Buffer.from(text, encoding), ['rules']);

function parsed(bytes: Uint8Array) {
  const result = parseYamlSource(bytes);
  return result.ok ? JSON.parse(JSON.stringify(result.source.value)) : undefined;
}

it.each([
  ['indented items', 'a: 1\nrules:\n  - id: x\n    n: 1\n  - id: y\nz: 2\n'],
  ['items at the margin', 'a: 1\nrules: # all\n- id: x\n  n: 1\n- id: y\nz: 2\n'],
  [
    'comments and CRLF',
    'a: 1\r\nrules:\r\n# one\r\n  - id: x\r\n# two\r\n\r\n    n: 1\r\n  - { id: y }\r\nz: 2',
  ],
  ['nested lists', 'a: 1\nrules:\n  - id: x\n    n:\n    - y\n  -\n    id: y\nz: 2\n'],
  ['an item quoted in a text', 'a: 1\nrules:\n  - id: x\n    n: |\n      - id: y\n  - id: y\nz: 2\n'],
])('cuts out whole items from %s', (_name, text) => {
  const whole = parsed(Buffer.from(text));
  expect(parsed(items(text).keeping(() => true))).toEqual(whole);
  expect(parsed(items(text).keeping((item) => !item.includes('id: x')))).toEqual({
    ...whole,
    rules: [{ id: 'y' }],
  });
  expect(parsed(items(text).keeping(() => false))).toEqual({ ...whole, rules: [] });
});

it.each([
  ['a list in flow style', 'rules:\n  [ { id: x } ]\n', 'utf8'],
  ['a text within a document in flow style', '{ a: "\nrules:\n- id: x\n" }\n', 'utf8'],
] as const)('leaves %s whole', (_name, text, encoding) => {
  expect(items(text, encoding).keeping(() => false)).toEqual(Buffer.from(text, encoding));
});

it('cuts the items out of UTF-16', () => {
  const cut = items('\ufeffrules:\r\n  - id: x\r\n  - id: ü\r\n', 'utf16le').keeping((item) =>
    item.includes('ü'),
  );
  expect(parsed(cut)).toEqual({ rules: [{ id: 'ü' }] });
});

it.each([
  'a: "\nrules:\n- id: x\n"\n',
  "a: '\nrules:\n- id: x\n'\n",
  'a: [\nrules:\n- x\n]\n',
  'rules:\n  - id: "x\n  - y"\n',
  "rules:\n- id: 'x\n- y'\n",
  'rules:\n  - id: [x,\n  - y]\n',
])('relies on the parser to reject a value that continues at the margin of its parent: %j', (text) => {
  expect(parsed(Buffer.from(text))).toBeUndefined();
});

it('keeps the items that the other text lacks or spells differently, in every document', () => {
  const one = items('rules:\n  - id: x\n  - id: y\n--- # tenant t\nrules:\n  - id: t.x\n  - id: t.y\n');
  const other = items('rules:\n  - id: x\n  - id: y\n    n: 1\n--- # tenant t\nrules:\n  - id: t.y\n');
  expect(Buffer.from(one.without(other)).toString()).toBe(
    'rules:\n  - id: y\n--- # tenant t\nrules:\n  - id: t.x\n',
  );
});
