import { describe, expect, it } from 'vitest';
import { base, OK, policyBytes, rules } from '../../test/fakes/policy/rule-lines.ts';
import { formatSourceIssue } from '../source/source-issue.ts';
import { checkPolicy } from './check.ts';
import type { PolicyOptions } from './load.ts';

const NOW = Date.parse('2026-11-23T12:00:00Z');
const warnings = (text: string, options: PolicyOptions = {}): readonly string[] => {
  const found = checkPolicy(policyBytes(text), { file: 'p.yaml', ...options });
  expect(found.issues.map(formatSourceIssue)).toEqual([]);
  return found.warnings.map(formatSourceIssue);
};

describe('warnings about ineffective rules', () => {
  it.each([
    [
      'an expired rule',
      `{id: a, ${OK}, not-after: "2026-11-23T12:00:00Z"}`,
      'p.yaml:3:94: the rule `a` has expired',
    ],
    [
      'a window that never opens',
      `{id: a, ${OK}, windows: [{zone: UTC, days: mon, dates: ["2026-12-24"]}]}`,
      'never opens',
    ],
    [
      'a window that closes before `not-before`',
      `{id: a, ${OK}, not-before: "2027-01-01T00:00:00Z", windows: [{zone: UTC, dates: ["2026-12-24"]}]}`,
      'never opens',
    ],
    [
      'a limit made unreachable by another',
      `{id: a, ${OK}, limits: [{max: 1000, per: 1s, by: key}, {max: 500, per: 1d, by: key}]}`,
      'the limit of 1000 calls per 1s is never reached: 500 calls per 1d is exhausted first',
    ],
    [
      'a limit made unreachable by the lifetime budget',
      `{id: a, ${OK}, limits: [{max: 10, per: 1d, by: key}, {max: 10, per: life, by: rule}]}`,
      '10 calls for life is exhausted first',
    ],
  ])('warns about a policy rule that cannot work as written: %s', (_, rule, message) => {
    expect(warnings(rules(rule), { now: NOW }).join('\n')).toContain(message);
  });

  it('does not warn about time windows that can occur or rate limits that can be reached', () => {
    for (const rule of [
      `{id: a, ${OK}, not-after: "2026-11-24T12:00:00Z"}`,
      `{id: a, ${OK}, windows: [{zone: UTC, days: sun, dates: ["02-29"]}]}`,
      `{id: a, ${OK}, limits: [{max: 1, per: 1s, by: key}, {max: 1000, per: 1d, by: key}]}`,
      `{id: a, ${OK}, limits: [{max: 10, per: 1s, by: key}, {max: 5, per: 1d, by: workload}]}`,
    ]) {
      expect(warnings(rules(rule), { now: NOW })).toEqual([]);
    }
  });

  it('warns about a rule shadowed by an unconditional allow rule', () => {
    const wide =
      '{id: wide, workloads: ["spiffe://example.org/**"], keys: ["**"], operations: [sign, verify]}';
    expect(warnings(rules(wide, `{id: a, ${OK}}`))).toEqual([
      expect.stringContaining(
        'the rule `a` has no effect: the rule `wide` allows the same requests unconditionally',
      ),
    ]);
    expect(warnings(rules(`{id: a, ${OK}}`, `{id: b, ${OK}}`))).toEqual([
      expect.stringContaining('`b` has no effect'),
    ]);
    expect(warnings(rules(wide.replace('}', ", when: 'true'}"), `{id: a, ${OK}}`))).toEqual([]);
  });

  it('warns that a rule cannot allow raw `sign` with keys that are also used for `sign-jwt`', () => {
    const wide = '{id: t, workloads: ["spiffe://example.org/x"], keys: ["*"], operations: [sign-jwt]}';
    expect(warnings(rules(`{id: a, ${OK}}`, wide))).toEqual([
      expect.stringContaining('the rule `a` cannot allow `sign`: the rule `t` allows typed signing'),
    ]);
    expect(warnings(rules(`{id: a, ${base('sign, sign-jwt')}}`))).toEqual([
      expect.stringContaining('it also allows typed signing'),
    ]);
    expect(
      warnings(
        rules('{id: a, workloads: ["spiffe://example.org/x"], keys: ["**"], operations: [sign]}', wide),
      ),
    ).toEqual([]);
    expect(warnings(rules(`{id: a, ${base('verify')}}`, wide))).toEqual([]);
  });

  it('warns that a deny rule voids an allow rule only if it is unconditional', () => {
    expect(
      warnings(rules(`{id: a, ${OK}}`, `{id: no, effect: deny, ${OK}, when: 'request.bytes > 5'}`)),
    ).toEqual([]);
    expect(warnings(rules(`{id: a, ${OK}}`, `{id: no, effect: deny, ${OK}}`))).toEqual([
      expect.stringContaining('allows nothing'),
    ]);
  });

  it('warns about rules that match no known key or workload', () => {
    const text = rules(
      `{id: a, ${OK}}`,
      '{id: r, workloads: ["spiffe://example.org/x/*"], operations: [random]}',
    );
    const known = { knownKeys: ['other', 'a/k'], knownWorkloads: ['spiffe://example.org/x/y'] };
    expect(warnings(text, known)).toEqual([
      expect.stringContaining('the rule `a` matches no known workload'),
      expect.stringContaining('the rule `a` matches no existing key'),
    ]);
    expect(
      warnings(text, {
        knownKeys: ['k'],
        knownWorkloads: ['spiffe://example.org/w', 'spiffe://example.org/x/y'],
      }),
    ).toEqual([]);
  });
});

describe('warnings', () => {
  it('warns about rules that can never match', () => {
    expect(warnings(rules(`{id: a, ${OK}}`), { trustDomain: 'other.org' })[0]).toContain(
      'only workloads of `other.org` are served',
    );
    expect(warnings(rules(`{id: a, ${OK}, algorithms: [A256GCM]}`))[0]).toContain('never matches sign');
    expect(warnings(rules(`{id: a, ${OK}, algorithms: [A256GCM, ES256]}`))).toEqual([]);
  });

  it('warns about an allow rule that a deny rule fully covers', () => {
    const deny =
      '{id: no, effect: deny, workloads: ["spiffe://example.org/*"], keys: ["**"], operations: [sign, verify]}';
    expect(warnings(rules(`{id: a, ${OK}}`, deny))[0]).toContain(
      'the rule `a` allows nothing: the rule `no` denies all of it',
    );
    expect(warnings(rules(`{id: a, ${OK.replace('[sign]', '[sign, mac]')}}`, deny))).toEqual([]);
  });
});
