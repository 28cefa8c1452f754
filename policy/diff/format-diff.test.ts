import { expect, it } from 'vitest';
import { GROUPS, PEOPLE, QUORUM, RULE } from '../../test/fakes/approvals/quorum-policy.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { anyGain } from './any-gain.ts';
import { diffPolicyTexts } from './diff.ts';
import { diffLines } from './format-diff.ts';
import { possibleGain } from './restrictive-change.ts';

const rule = (name: string, more: object = {}) => ({
  id: name,
  workloads: [`spiffe://example.org/${name}`],
  keys: [`${name}/data`],
  operations: ['encrypt', 'decrypt'],
  ...more,
});
const read = (parts: object) =>
  readPolicyText(new TextEncoder().encode(JSON.stringify({ version: 1, ...parts })));
const EMPTY = read({});
const ONE = read({ rules: [rule('a')] });
const ROLE = read({
  roles: [{ id: 'r', members: ['spiffe://example.org/r'], allow: { methods: ['Audit.*'] } }],
});

function diff(...args: Parameters<typeof diffPolicyTexts>) {
  const result = diffPolicyTexts(...args);
  if (!result.ok) throw new Error(JSON.stringify(result.issues));
  return result.diff;
}

it('a cut diff starts with "incomplete", and never says that nobody gains', () => {
  expect(diffLines(diff(ONE, EMPTY, 0))).toEqual([expect.stringMatching(/^incomplete: /), 'rule a removed']);
});

it('a cut diff counts as a gain, although the complete one is restrictive', () => {
  expect(anyGain(ONE, EMPTY, diff(ONE, EMPTY))).toBeUndefined();
  expect(anyGain(ONE, EMPTY, diff(ONE, EMPTY, 0))).toContain('incomplete');
});

it('a gain counts if only the diff finds it, or only the structural proof', () => {
  expect(anyGain(ONE, ONE, diff(EMPTY, ONE))).toContain('a gains');
  expect(anyGain(ONE, ONE, diff(EMPTY, ROLE))).toContain('role r');
  expect(anyGain(EMPTY, ONE, diff(ONE, ONE))).toContain('is new');
});

it("a new `when` that lets hardware meet a rule's `evidence` is not restrictive", () => {
  const evidence = { bearer: false };
  const before = read({ rules: [rule('a', { evidence })] });
  const after = read({ rules: [rule('a', { evidence, when: 'claims.box.pcr0 == "a"' })] });
  expect(possibleGain(before, after)).toContain('other evidence');
});

it('does not say that nobody gains by a new role, or that nobody loses by its removal', () => {
  expect(diffLines(diff(EMPTY, ROLE)).join()).not.toContain('nobody');
  expect(diffLines(diff(ROLE, EMPTY))).toEqual(['role r removed', 'nobody gains anything']);
});

it('a long diff starts with its gains, and has no caveat', () => {
  const many = read({ rules: Array.from({ length: 60 }, (_, i) => rule(`s${i}`)) });
  const lines = diffLines(diff(many, ONE));
  expect(lines[0]).toBe('spiffe://example.org/a gains encrypt, decrypt with a/data, by a');
  expect(lines).toHaveLength(1 + 4 + 60 + 60);
});

const linesOf = (before: object, after: object) => diffLines(diff(read(before), read(after)));
const entry = (settings: object) => ({
  keys: [{ id: 'cards', keys: ['shop/*'], owner: 'shop', ...settings }],
});
const QUARTER = entry({ destroyAfter: '90d' });

it.each<[object, object, string]>([
  [QUARTER, entry({ destroyAfter: '1s' }), '  destroyAfter: "90d" becomes "1s"'],
  [entry({}), entry({ destroyAfter: '1s' }), '  destroyAfter: the default "30d" becomes "1s"'],
  [QUARTER, entry({}), '  destroyAfter: "90d" becomes the default "30d"'],
  [{}, QUARTER, 'for the keys that join the entry cards: destroyAfter: the default "30d" becomes "90d"'],
  [QUARTER, {}, 'for the keys that leave the entry cards: destroyAfter: "90d" becomes the default "30d"'],
  [
    QUARTER,
    entry({ id: 'new', destroyAfter: '1s' }),
    'for the keys that move from the entry cards to new: destroyAfter: "90d" becomes "1s"',
  ],
  [
    entry({ residency: 'eu' }),
    entry({ id: 'new', residency: 'us' }),
    'for the keys that move from the entry cards to new: residency: "eu" becomes "us"',
  ],
  [{}, { clock: { maxDoubt: '1m' } }, '  clock.maxDoubt: the default "1s" becomes "1m"'],
])('shows the old value when %j becomes %j', (before, after, line) => {
  expect(linesOf(before, after).filter((one) => one.includes(' becomes '))).toEqual([line]);
});

it('warns when a removal leaves a quorum no spare approver, and only then', () => {
  const voting = (approvals: number, treasury: readonly string[]) => ({
    approvers: PEOPLE,
    groups: { treasury },
    rules: ['a', 'b'].map((id) => ({ ...RULE, id, keys: [id], quorum: { ...QUORUM, approvals } })),
  });
  const warnings = (before: object, after: object) =>
    linesOf(before, after).filter((one) => /stand in/.test(one));
  const two = ['anna', 'ben'];
  expect(warnings(voting(2, GROUPS.treasury), voting(2, two))).toEqual([
    'warning: 2 of 3 becomes 2 of 2 in treasury, so nobody can stand in for an absent approver under a, b',
  ]);
  expect(warnings(voting(1, GROUPS.treasury), voting(1, two))).toEqual([]);
  expect(warnings(voting(2, two), voting(2, two))).toEqual([]);
});
