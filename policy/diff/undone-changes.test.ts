import { expect, it } from 'vitest';
import { undoesAny } from './undone-changes.ts';

const A = '{ id: a, operations: [sign] }';
const B = '{ id: b, operations: [sign, verify] }';
const limited = (max: number) => `{ id: c, limits: [{ max: ${max}, per: 1h }] }`;
const rules = (...all: string[]) => `rules: [${all.join(', ')}]\n`;
const ofTenant = (...all: string[]) => `version: 1\n--- # tenant shop\n${rules(...all)}`;
const undoes = (earlier: string, active: string, file: string) =>
  undoesAny(Buffer.from(file), Buffer.from(active), [Buffer.from(earlier)]);

it.each([
  ['keeps a removed rule', rules(A, B), rules(A), rules(A, B, limited(1))],
  ['keeps a removed rule, and edits it', rules(A, B), rules(A), rules(A, B.replace('sign, ', ''))],
  ['lacks an added rule', rules(A), rules(A, B), rules(A, limited(1))],
  ['has only a part of the change', rules(A, B), rules(A, limited(1)), rules(A, B, limited(1))],
  ['keeps a member whom another list names', 'a: [x, y]\nb: [y]', 'a: [x]\nb: [y]', 'a: [y, x]\nb: [y, z]'],
  ['changes the only changed value otherwise', rules(limited(9)), rules(limited(5)), rules(limited(8))],
  ["keeps a tenant's removed rule", ofTenant(A, B), ofTenant(A), `# edited\n${ofTenant(A, B)}`],
  ['is not YAML', rules(A), rules(A, B), 'rules: ['],
])('a file undoes a change if it %s', (_, earlier, active, file) => {
  expect(undoes(earlier, active, file)).toBe(true);
});

it.each([
  ['adds a rule like the removed one', rules(A, B), rules(A), rules(A, B.replace('id: b', 'id: d'))],
  ['edits a value of the added rule', rules(A), rules(A, limited(5)), rules(A, limited(6))],
  ['has another layout and order', rules(A), rules(A, B), `rules:\n  - ${B}\n  - ${A}\n`],
  ['lacks only a comment', rules(A), `# later\n${rules(A)}`, rules(A, B)],
])('a file keeps a change if it %s', (_, earlier, active, file) => {
  expect(undoes(earlier, active, file)).toBe(false);
});
