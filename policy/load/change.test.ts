import { describe, expect, it } from 'vitest';
import { issuesOf } from '../source/finding.ts';
import { withTenantFile } from '../tenants/parts.ts';
import { readActivePolicy, readPolicyChange } from './change.ts';
import { reachesFurther } from './finding-reach.ts';
import { loadPolicy, type PolicyOptions } from './load.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
const file = (rules: object[], more = {}) => Buffer.from(JSON.stringify({ version: 1, rules, ...more }));
const rule = (name: string, more = {}) => ({
  id: name,
  workloads: [id(name)],
  keys: [`app/${name}`],
  operations: ['sign-jwt'],
  ...more,
});
/** `aud` is a list, so the condition is a finding. */
const flawed = (name: string, more = {}) => rule(name, { when: 'request.jwt.aud == "a"', ...more });

function change(before: Uint8Array, after: Uint8Array, options: PolicyOptions = { file: 'p' }) {
  return readPolicyChange(after, readActivePolicy(before, options), options).loaded;
}
const refusals = (...asked: Parameters<typeof change>) => change(...asked).issues.map(({ path }) => path);

describe('a change of a policy with a finding', () => {
  const active = file([flawed('a'), rule('b')]);

  it.each([
    ['adds a rule before it', [rule('c'), flawed('a'), rule('b')]],
    ['removes another rule', [flawed('a')]],
    ['edits another field of its rule', [rule('b'), flawed('a', { description: 'old' })]],
  ])('is accepted if it %s', (_name, rules) => {
    expect(change(active, file(rules))).toMatchObject({ issues: [], tolerated: [{}] });
    expect(loadPolicy(file(rules))).toMatchObject({ issues: [{}], rules: [] });
  });

  it.each([
    ['adds another', [flawed('a'), flawed('b')], 'rules[1].when'],
    ['moves it to another rule', [rule('a'), flawed('b')], 'rules[1].when'],
    ['renames its rule', [flawed('c')], 'rules[0].when'],
    [
      'hides a second error behind it',
      [flawed('a', { when: 'request.jwt.aud == "a" && request.jwt.aud == "b"' })],
      'rules[0].when',
    ],
    ['gives its rule another key', [flawed('a', { keys: ['app/a', 'app/z'] })], 'rules[0].when'],
    ['gives its rule more workloads', [flawed('a', { workloads: [id('*')] })], 'rules[0].when'],
  ])('is refused for only the new one if it %s', (_name, rules, path) => {
    expect(refusals(active, file(rules))).toEqual([path]);
  });

  it('is accepted if it narrows the rule, or widens a deny rule', () => {
    expect(refusals(file([flawed('a', { keys: ['app/**'] })]), active)).toEqual([]);
    const deny = (keys: string[]) => file([flawed('a', { effect: 'deny', keys })]);
    expect(refusals(deny(['app/a']), deny(['app/**']))).toEqual([]);
  });

  it('is refused for every finding if the active policy is unknown or unreadable', () => {
    expect(readPolicyChange(active, undefined, {}).loaded.issues).toHaveLength(1);
    expect(refusals(Buffer.from('{'), active)).toHaveLength(1);
  });

  it('compares findings beyond the first 50', () => {
    const many = Array.from({ length: 300 }, (_, i) => flawed(`r${i}`));
    expect(refusals(file(many), file([rule('new'), ...many.toReversed()]))).toEqual([]);
    expect(refusals(file(many), file([...many, flawed('new')]))).toEqual(['rules[300].when']);
  });

  it('compares ambiguous numbers beyond the first 20, wherever their rules move', () => {
    const limited = (from: number, to: number) => {
      const rules = Array.from({ length: to - from }, (_, i) =>
        rule(`r${from + i}`, { limits: [{ max: 777, per: '1h', by: 'workload' }] }),
      );
      return Buffer.from(file(rules).toString().replaceAll('777', '10.000'));
    };
    expect(refusals(limited(0, 30), limited(1, 30))).toEqual([]);
    expect(refusals(limited(0, 30), limited(0, 31))).toEqual(['rules[30].limits[0].max']);
  });

  it.each([
    ['a dry run that has ended', { mode: 'observe', until: '2026-01-01T00:00:00Z' }, 0],
    ['an issuer that is gone', { evidence: { issuer: ['gone'] } }, 1],
  ])('is accepted if the active policy also has %s', (_name, more, ifKept) => {
    const options = { now: Date.parse('2026-06-01'), evidenceSources: [] };
    const outdated = file([flawed('a'), rule('b', more)]);
    expect(refusals(outdated, active, options)).toEqual([]);
    expect(refusals(outdated, outdated, options)).toHaveLength(ifKept);
    expect(refusals(active, outdated, options)).toHaveLength(1);
  });
});

it.each([
  ['a key that the other rule does not match', ['app/a', 'else'], false],
  ['a key that both rules match', ['app/a', 'app/b'], true],
])('a finding between two rules reaches further if one gains %s: %j, %s', (_name, keys, expected) => {
  const rules = (own: string[]) => {
    const deny = rule('d', { effect: 'deny', keys: ['app/**'], workloads: [id('a')] });
    const loaded = loadPolicy(file([deny, rule('a', { keys: own })]), { isInForce: true });
    return new Map(loaded.rules.map((one) => [one.id, one]));
  };
  const finding = { id: ['kind', 'd', 'a'], issue: { line: 1, column: 1, path: '', message: '' } };
  expect(reachesFurther(finding, rules(['app/a']), rules(keys))).toBe(expected);
});

it('lists findings with one place and message once', () => {
  const finding = (kind: string, line: number) => ({
    id: [kind],
    issue: { line, column: 1, path: '', message: 'edit' },
  });
  expect(issuesOf([finding('a', 1), finding('b', 1), finding('c', 2)])).toMatchObject([
    { line: 1 },
    { line: 2 },
  ]);
});

describe('with tenants', () => {
  const tenants = [{ id: 't', prefix: 'team', owners: [id('owner')], workloads: [id('team/*')] }];
  const own = (name: string) => flawed(`t.${name}`, { workloads: [id('team/a')], keys: [`team/${name}`] });
  const whole = (platform: object[], tenant: object[]) =>
    withTenantFile(file(platform, { tenants }), { tenant: 't', bytes: file(tenant) });
  const active = whole([flawed('a')], [own('x')]);

  it('refuses each side only for its own new findings', () => {
    expect(refusals(active, whole([rule('b'), flawed('a')], [own('x')]))).toEqual([]);
    expect(change(active, whole([flawed('a')], [own('x'), own('y')])).issues).toMatchObject([
      { file: 'p#t', path: 'rules[1].when' },
    ]);
    expect(change(active, whole([flawed('a'), flawed('b')], [own('x')])).issues).toMatchObject([
      { file: 'p' },
    ]);
  });

  it('is not refused for a finding that first appears in a file that it leaves alone', () => {
    const before = readActivePolicy(active, { file: 'p' });
    const clean = { ...before, loaded: { ...before.loaded, tolerated: [] } };
    const blamed = (next: Uint8Array) =>
      readPolicyChange(next, clean, { file: 'p' }).loaded.issues.map((issue) => issue.file);
    expect(blamed(whole([flawed('a'), rule('b')], [own('x')]))).toEqual(['p']);
    expect(blamed(whole([flawed('a')], [own('y')]))).toEqual(['p#t']);
  });
});
