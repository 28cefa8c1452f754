// @module-tag heavy

/** Follows "Add a rule term" of docs/contributing/extending.md in a copy of the policy engine. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';

const root = fileURLToPath(new URL('../../', import.meta.url));
const guide = readFileSync(join(root, 'docs/contributing/extending.md'), 'utf8');
const section = guide.split('\n## ').find((text) => text.startsWith('Add a rule term')) ?? '';
const [FIELD, PART, TERM, ENTRY] = [...section.matchAll(/```ts\n(.*?)```/gs)].map(([, code]) => code);

const COPIED = [
  'policy',
  'broker/proto',
  'broker/base',
  'hsm-adapters/algorithms.ts',
  'package.json',
  'tsconfig.json',
];
let copy: string;

beforeAll(() => {
  copy = mkdtempSync(join(tmpdir(), 'lastmile-terms-'));
  for (const path of COPIED) cpSync(join(root, path), join(copy, path), { recursive: true });
  symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));
  writeFileSync(
    join(copy, 'terms.json'),
    JSON.stringify({ extends: './tsconfig.json', include: ['policy/diff/directions.ts', 'policy/terms'] }),
  );
});
afterAll(() => rmSync(copy, { recursive: true, force: true }));

function addTerm({ field = FIELD, part = PART, term = TERM, entry = ENTRY }): void {
  const insert = (path: string, after: string, code: string, head = '') => {
    const source = readFileSync(join(root, path), 'utf8');
    expect(source).toContain(after);
    writeFileSync(join(copy, path), head + source.replace(after, () => after + code));
  };
  insert('policy/schema/rule-schema.ts', 'export const rule = z.strictObject({\n', field);
  insert('policy/terms/term.ts', 'export interface DynamicParts {\n', part);
  insert(
    'policy/terms/table.ts',
    'export const RULE_FIELDS = {\n',
    entry,
    "import { MAX_BYTES } from './max-bytes.ts';\n",
  );
  writeFileSync(join(copy, 'policy/terms/max-bytes.ts'), term);
}

function typeErrors(): string {
  const { stdout, stderr } = spawnSync(join(root, 'node_modules/.bin/tsc'), ['-p', 'terms.json'], {
    cwd: copy,
    encoding: 'utf8',
  });
  return stdout + stderr;
}

test('a field without an entry, and a loaded value without a term, do not compile', () => {
  addTerm({ entry: '' });
  const errors = typeErrors();
  expect(errors).toMatch(/table\.ts.*max-bytes/);
  expect(errors).toMatch(/rule-terms\.ts.*maxBytes/);
});

test('an incomplete entry or term does not compile', () => {
  const incomplete = {
    'no-term': '{ addingRestricts: true, keepsState: false, direction: () => unchanged }',
    'no-direction': '{ term: MAX_BYTES as never, addingRestricts: true, keepsState: false }',
    'other-term': '{ term: SCHEDULE, addingRestricts: true, keepsState: false, direction: () => unchanged }',
    'as-label': "{ role: 'label', direction: () => unchanged }",
  };
  const names = Object.keys(incomplete);
  const members = ['load', 'references', 'stage', 'allow', 'deny', 'readsClock', 'authority', 'describe'];
  addTerm({
    field: FIELD + names.map((name) => `'${name}': z.string().optional(),\n`).join(''),
    entry: ENTRY + names.map((name) => `'${name}': ${incomplete[name]},\n`).join(''),
    term:
      TERM +
      members
        .map(
          (name) => `export const no_${name}: typeof MAX_BYTES = {} as Omit<typeof MAX_BYTES, '${name}'>;\n`,
        )
        .join(''),
  });
  const errors = typeErrors();
  const table = readFileSync(join(copy, 'policy/terms/table.ts'), 'utf8').split('\n');
  const refused = [...errors.matchAll(/^policy\/terms\/table\.ts\((\d+),/gm)].map(
    ([, line]) => table[Number(line) - 1].split("'")[1],
  );
  expect(refused).toEqual(names);
  for (const name of members) expect(errors).toContain(`Property '${name}' is missing`);
});

const USE = `
import { compilePolicy } from './policy/decide/compile.ts';
import { diffPolicies } from './policy/diff/diff.ts';
import { diffLines } from './policy/diff/format-diff.ts';
import { possibleGain } from './policy/diff/restrictive-change.ts';
import { readPolicyText } from './policy/load/policy-text.ts';
import { maxUseOfPermission } from './policy/review/blast-radius.ts';

const spiffeId = 'spiffe://example.org/w';
const file = (max, more) => Buffer.from(JSON.stringify({
  version: 1,
  rules: [{ id: 'r', workloads: [spiffeId], keys: ['k'], operations: ['sign'], 'max-bytes': max, ...more }],
}));
const policy = (...terms) => compilePolicy(file(...terms), { hash: 'h' });
const request = { spiffeId, key: 'k', operation: 'sign', algorithm: 'ES256' };
const query = (bytes) => ({ ...request, decisionInputs: { now: 0, clockDoubtMs: 0, bytes, content: 'message', evidence: [] } });
const authority = (...terms) => policy(...terms).authorityOf('r', spiffeId, 'k');
const gains = (from, to) => diffLines(diffPolicies(file(from), file(to)).diff).filter((line) => line.includes('max-bytes') && line.includes(spiffeId));
const [rule] = readPolicyText(file(5)).loaded.rules;
console.log(JSON.stringify({
  effects: [query(5), query(6), request].map((one) => policy(5).decide(one).effect),
  explained: policy(5).explain(query(6)).considered[0].missing,
  dryRun: policy(5, { mode: 'observe', until: '1970-01-02T00:00:00Z' }).decide(query(6)).observed[0].missing,
  inDenyRule: readPolicyText(file(5, { effect: 'deny' })).loaded.issues.map(({ message }) => message),
  authorities: [authority(5), authority(undefined, { when: 'true' })],
  gains: [gains(5, 6), gains(6, 5)],
  isRestrictive: [[undefined, 5], [5, undefined]].map((pair) => !possibleGain(...pair.map((max) => readPolicyText(file(max))))),
  reviewed: maxUseOfPermission({ ...request, rule, denies: [[]], holders: [] }, { from: 0, to: 1 }).terms,
}));
`;

test("the guide's term compiles, and is enforced, explained, bound to approvals, compared and reviewed", () => {
  addTerm({});
  expect(typeErrors()).toBe('');
  writeFileSync(join(copy, 'use.mjs'), USE);
  const { stdout, stderr } = spawnSync(process.execPath, ['use.mjs'], { cwd: copy, encoding: 'utf8' });
  expect(stderr).toBe('');
  expect(JSON.parse(stdout)).toEqual({
    effects: ['allow', 'deny', 'deny'],
    explained: ['the input is over 5 bytes'],
    dryRun: ['the input is over 5 bytes'],
    inDenyRule: ['a deny rule cannot have `max-bytes`'],
    authorities: [expect.stringContaining('"maxBytes":5'), expect.not.stringContaining('maxBytes')],
    gains: [[expect.any(String)], []],
    isRestrictive: [true, false],
    reviewed: ['at most 5 bytes'],
  });
});
