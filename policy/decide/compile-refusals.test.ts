import { describe, expect, it } from 'vitest';
import { OK, policyBytes, rules } from '../../test/fakes/policy/rule-lines.ts';
import type { PolicyOptions } from '../load/load.ts';
import { formatSourceIssue, PolicyError } from '../source/source-issue.ts';
import { compilePolicy } from './compile.ts';

const ALICE = 'spiffe://example.org/operator/alice';

function refusals(text: string, options: PolicyOptions = {}): string[] {
  try {
    compilePolicy(policyBytes(text), { file: 'p.yaml', hash: '', ...options });
  } catch (error) {
    if (error instanceof PolicyError) return error.issues.map(formatSourceIssue);
    throw error;
  }
  return [];
}

describe('policy validation', () => {
  it.each([
    ['an unsupported version', 'version: 2', 'p.yaml:1:10: `version` is the number 2 (expected 1)'],
    ['a missing version', 'rules: []', 'p.yaml:1:1: `version` is missing (expected 1)'],
    [
      'a misspelt field',
      'version: 1\nroels: []',
      'p.yaml:2:1: unknown field `roels` (did you mean `roles`?)',
    ],
    [
      'an unknown effect',
      rules(`{id: a, effect: permit, ${OK}}`),
      'p.yaml:3:21: `rules[0].effect` is `permit` (expected one of allow, deny)',
    ],
    [
      'a misspelt operation',
      rules('{id: a, workloads: ["spiffe://e.org/w"], keys: [k], operations: [sing]}'),
      'did you mean `sign`?',
    ],
    [
      'a wildcard trust domain',
      rules('{id: a, workloads: ["spiffe://*/w"], keys: [k], operations: [sign]}'),
      'p.yaml:3:25: `spiffe://*/w` has a wildcard in the trust domain',
    ],
    [
      'a reserved key',
      rules('{id: a, workloads: ["spiffe://e.org/w"], keys: [lastmile/log], operations: [sign]}'),
      'p.yaml:3:53: `lastmile/log` matches keys under `lastmile/`',
    ],
    [
      'a duplicate id',
      rules(`{id: a, ${OK}}`, `{id: a, ${OK}}`),
      'p.yaml:4:10: the id `a` is already used by rules[0]',
    ],
    [
      'the reserved id `administrators`',
      rules(`{id: administrators, ${OK}}`),
      'p.yaml:3:10: the id `administrators` is reserved for',
    ],
    [
      'a rule without keys',
      rules('{id: a, workloads: ["spiffe://e.org/w"], operations: [sign]}'),
      '`rules[0].keys` is missing',
    ],
    [
      '`random` with a key',
      rules('{id: a, workloads: ["spiffe://e.org/w"], keys: [k], operations: [random]}'),
      'without `keys`',
    ],
    [
      '`random` combined with other operations',
      rules('{id: a, workloads: ["spiffe://e.org/w"], keys: [k], operations: [sign, random]}'),
      'write it as a separate rule',
    ],
    ['a rule without workloads', rules('{id: a, workloads: [], keys: [k], operations: [sign]}'), 'too small'],
    [
      'KeyUse methods in a role',
      'version: 1\nroles: [{id: a, members: ["spiffe://e.org/x"], allow: {methods: [KeyUse.Sign]}}]',
      'is `KeyUse.Sign`',
    ],
    [
      'a scope on methods that do not enforce it',
      'version: 1\nroles: [{id: a, members: ["spiffe://e.org/x"], allow: {methods: [Audit.*, Admin.*], scope: {keys: [k]}}}]',
      'move `Admin.*` to a separate role',
    ],
    [
      'an empty `scope`',
      'version: 1\nroles: [{id: a, members: ["spiffe://e.org/x"], allow: {methods: [Audit.*], scope: {}}}]',
      '`scope` is empty',
    ],
  ])('reports a policy as invalid, with an explanation, given %s', (_, text, expected) => {
    const found = refusals(text);
    expect(found.join('\n')).toContain(expected);
  });

  it.each(['raw'])('rejects the unsupported field %s', (name) => {
    expect(refusals(rules(`{id: a, ${OK}, ${name}: []}`))).toEqual([
      expect.stringContaining(`\`${name}\` is not supported by this version`),
    ]);
  });

  it('reports all errors at once, in file order', () => {
    const found = refusals(rules('{id: "", workload: x, keys: [k], operations: [sign]}', '{id: b}'));
    expect(found.length).toBeGreaterThanOrEqual(4);
    const lines = found.map((issue) => Number(issue.split(':')[1]));
    expect(lines).toEqual(lines.toSorted((a, b) => a - b));
  });
});

describe('separation of key use and administration', () => {
  const both = (member: string, workload: string): string => `version: 1
roles: [{id: ops, members: ["${member}"], allow: {methods: [Admin.*]}}]
rules:
  - {id: use, workloads: ["${workload}"], keys: [k], operations: [sign]}
`;

  it.each([
    ['spiffe://example.org/a', 'spiffe://example.org/**'],
    ['spiffe://example.org/*/a', 'spiffe://example.org/b/*'],
    ['spiffe://example.org/**', 'spiffe://example.org/w'],
    ['spiffe://example.org/**/x', 'spiffe://example.org/a/**'],
  ])(
    'rejects a policy in which one identity could match both the role member %s and the workload pattern %s',
    (member, workload) => {
      expect(refusals(both(member, workload))[0]).toMatch(
        /^p\.yaml:4:27: .* of the role `ops`: no identity may both/,
      );
    },
  );

  it('accepts a policy in which no SPIFFE ID can match both an administrator pattern and a workload pattern', () => {
    expect(refusals(both('spiffe://example.org/human/*', 'spiffe://example.org/ns/**'))).toEqual([]);
    expect(refusals(both('spiffe://example.org/*/x', 'spiffe://example.org/*/y'))).toEqual([]);
    expect(refusals(both('spiffe://a.org/**', 'spiffe://b.org/**'))).toEqual([]);
  });

  it('rejects a rule that matches an administrator from lastmile.yaml', () => {
    const text = rules('{id: use, workloads: ["spiffe://example.org/**"], keys: [k], operations: [sign]}');
    expect(refusals(text)).toEqual([]);
    expect(refusals(text, { administrators: [ALICE] })[0]).toContain(
      `also matches the administrator \`${ALICE}\``,
    );
    expect(refusals(text, { administrators: ['spiffe://example.org/**'] })[0]).toContain(
      'is not a SPIFFE ID',
    );
  });

  it('lets a deny rule match administrators', () => {
    const text = rules(
      '{id: no, effect: deny, workloads: ["spiffe://example.org/**"], keys: [k], operations: [sign]}',
    );
    expect(refusals(text, { administrators: [ALICE] })).toEqual([]);
  });

  it('rejects two roles that limit the same identity and audit method to different sets of keys', () => {
    const twoScopes = (members: string, keys: string): string => `version: 1
roles:
  - {id: a, members: ["spiffe://example.org/a/*"], allow: {methods: [Audit.*], scope: {keys: [x]}}}
  - {id: b, members: ["${members}"], allow: {methods: [Audit.Query], scope: {keys: [${keys}]}}}
`;
    expect(refusals(twoScopes('spiffe://example.org/*/b', 'y'), { administrators: [ALICE] })[0]).toMatch(
      /^p\.yaml:4:.*different scopes/,
    );
    expect(refusals(twoScopes('spiffe://example.org/*/b', 'x'))).toEqual([]);
    expect(refusals(twoScopes('spiffe://example.org/b/*', 'y'))).toEqual([]);
  });
});
