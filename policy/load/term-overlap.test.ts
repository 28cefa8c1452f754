import { describe, expect, it } from 'vitest';
import { QUORUM } from '../../test/fakes/approvals/quorum-policy.ts';
import { overlapErrors } from '../../test/fakes/policy/overlapping-rules.ts';
import { id } from '../../test/fakes/policy/tenant-policy.ts';

const verdict = (free: object, approved: object, ...others: object[]) =>
  overlapErrors([free, { ...approved, quorum: QUORUM }, ...others]).length === 0 ? 'apart' : 'refused';
const when = (text: string) => ({ when: text.replaceAll('$', 'request.jwt.') });
const open = (days: string) => ({ windows: [{ zone: 'Europe/Berlin', days }] });

describe('a rule without a quorum beside one with a quorum', () => {
  it.each([
    ['apart', '$amount <= 10000', '$amount > 10000'],
    ['apart', '99.5 > $amount', 'request.jwt["amount"] >= 99.5'],
    ['apart', '$amount < -5 || $amount == 0', '$amount > 0'],
    ['apart', 'request.bytes < 11', 'request.bytes > 10'],
    ['apart', 'int($amount) < 10', 'int($amount) >= 10'],
    ['apart', '$env in ["dev", "test"]', '$env == "prod"'],
    ['apart', '$env != "prod"', '$env == "prod"'],
    ['apart', '$aud == ["a"]', '$aud == ["b"]'],
    ['apart', '$sub.startsWith("ci/")', '$sub.startsWith("people/")'],
    ['apart', '$sub.endsWith("/dev")', '$sub.endsWith("/prod")'],
    ['apart', '!$sub.contains("prod")', '$sub.startsWith("production")'],
    ['apart', '$amount <= 5 && $env == "a"', '$amount > 5 || $env != "a"'],
    ['apart', '$lifetime <= duration("15m")', '$lifetime > 900'],
    ['apart', 'now < timestamp("2027-01-01T00:00:00Z")', 'now >= timestamp("2027-01-01T00:00:00Z")'],
    ['apart', '!$sub.matches("^a")', '$sub.matches("^a")'],
    ['apart', '$sub != workload.id', 'workload.id == $sub'],
    ['apart', '!("bank" in $aud)', '"bank" in $aud'],
    ['refused', '$amount <= 100000', '$amount > 10000'],
    ['refused', '$amount <= 10000', '$amount >= 10000'],
    ['refused', '$amount <= 10000', '$total > 10000'],
    ['refused', '$amount <= 5 || $env == "a"', '$amount > 5'],
    ['refused', '$sub.startsWith("ci/")', '$sub.startsWith("ci/release")'],
    ['refused', '$sub.startsWith("a")', '$sub.endsWith("b") && $sub.contains("c") && $sub != "acb"'],
    ['refused', '"bank" in $aud', '"shop" in $aud'],
    ['refused', '$amount < 11', '$amount > 10'],
    ['refused', '!(double($amount) > 5.0)', '!(double($amount) <= 5.0)'],
    ['refused', '$amount < 9007199254740994', '$amount > 9007199254740992'],
    ['refused', 'now <= timestamp("2027-01-01T00:00:00Z")', 'now >= timestamp("2027-01-01T00:00:00Z")'],
    ['refused', '$amount * 2 <= 10', '$amount > 5'],
    ['refused', '$sub.matches("^a")', '$sub.matches("^b")'],
  ])('%s: %s against %s', (expected, free, approved) => {
    expect(verdict(when(free), when(approved))).toBe(expected);
  });

  it.each([
    ['apart', 'key.name != "app/prod"', 'app/prod'],
    ['apart', '!(key.name in ["app/a", "app/prod"])', 'app/prod'],
    ['apart', 'key.name in ["app/a", "web/prod/k"]', 'app/prod/*'],
    ['apart', '!key.name.startsWith("app/prod/")', 'app/prod/*'],
    ['apart', '!key.name.startsWith("app/prod")', 'app/prod/**'],
    ['apart', 'key.name.startsWith("app/test/")', '*/prod/**'],
    ['apart', '!key.name.endsWith("/root")', 'app/**/root'],
    ['apart', '!key.name.contains("/prod/")', '*/prod/*'],
    ['apart', 'key.path[1] != "prod"', '*/prod/**'],
    ['apart', 'key.path[2] == "k"', 'app/*'],
    ['apart', 'key.path.size() > 2', 'app/*'],
    ['apart', '!("prod" in key.path)', '**/prod/**'],
    ['apart', 'key.name.matches("^app/test")', 'app/prod'],
    ['apart', 'key.path.exists(part, part == "test")', 'app/prod'],
    ['apart', 'key.path[0] == workload.path[1]', 'app/*'],
    ['apart', 'key.path[0] != workload.path[1]', 'treasury/*'],
    ['refused', 'key.name != "app/prod"', 'app/*'],
    ['refused', 'key.name != "app/prod" || request.bytes < 9', 'app/prod'],
    ['refused', '!key.name.startsWith("app/prod/")', 'app/prod/**'],
    ['refused', '!key.name.endsWith("/root")', '**/root'],
    ['refused', 'key.path[1] != "prod"', '**/prod'],
    ['refused', 'key.name.matches("^app/p")', 'app/prod'],
    ['refused', 'key.path[0] == workload.path[1]', 'treasury/*'],
  ])('%s: %s for any key, against the key %s', (expected, condition, key) => {
    expect(verdict({ keys: ['**'], when: condition }, { keys: [key] })).toBe(expected);
  });

  it.each([
    ['apart', `!(workload.id in ["${id('ci/release')}"])`, 'ci/release'],
    ['apart', `!workload.id.startsWith("${id('ci/')}")`, 'ci/*'],
    ['apart', 'workload.path[0] != "ci"', 'ci/**'],
    ['apart', 'workload.trustDomain != "example.org"', 'ci/**'],
    ['apart', `!(workload.id == "${id('ci/a')}" && key.name == "treasury/settlement")`, 'ci/a'],
    ['refused', 'workload.path[1] != "ci"', 'ci/**'],
    ['refused', `actor.id != "${id('ci/a')}"`, 'ci/a'],
  ])('%s: %s for any workload, against the workload %s', (expected, condition, workload) => {
    expect(verdict({ workloads: [id('**')], when: condition }, { workloads: [id(workload)] })).toBe(expected);
  });

  it.each([
    ['apart', { 'not-after': '2030-01-01T00:00:00Z' }, { 'not-before': '2030-01-01T00:00:00Z' }],
    ['apart', { 'not-after': '2020-01-01T00:00:00Z' }, {}],
    ['apart', { networks: ['10.0.0.0/24'] }, { networks: ['10.0.1.0/24'] }],
    ['apart', { subjects: [id('a/*')] }, { subjects: [id('b/*')] }],
    ['apart', { algorithms: ['ES256'] }, { algorithms: ['ES384'] }],
    ['apart', { algorithms: ['ES256'] }, { when: 'request.algorithm != "ES256"' }],
    ['apart', { jwt: { audiences: ['a*'] } }, { jwt: { audiences: ['b*'] } }],
    ['apart', { jwt: { subjects: ['a'] } }, when('$sub == "b"')],
    ['apart', { operations: ['sign-jwt', 'sign-dsse'], when: 'request.operation != "sign-jwt"' }, {}],
    ['refused', { 'not-after': '2030-01-01T00:00:01Z' }, { 'not-before': '2030-01-01T00:00:00Z' }],
    ['refused', { networks: ['10.0.0.0/16'] }, { networks: ['10.0.1.0/24'] }],
    ['refused', { subjects: [id('a/*')] }, {}],
    ['refused', { algorithms: ['EdDSA'] }, { algorithms: ['Ed25519'] }],
    ['refused', { jwt: { subjects: ['a*'] } }, when('$sub == "ab"')],
    ['refused', open('mon-fri'), open('sat,sun')],
    ['refused', { context: { tool: ['a'] } }, { context: { tool: ['b'] } }],
    ['refused', { evidence: { issuer: ['a'] } }, { evidence: { issuer: ['b'] } }],
  ])('%s: %j against %j', (expected, free, approved) => {
    expect(verdict(free, approved)).toBe(expected);
  });

  it('is refused if the conditions read the claims of different statements', () => {
    const about = (subject: string, condition: string) => ({
      statements: [{ issuer: 'build', subject }],
      when: condition,
    });
    const byX = about('request.jwt.a', 'claims.build.by == "x" && claims.ci.ref == "main"');
    expect(verdict(byX, about('request.jwt.b', 'claims.build.by == "y"'))).toBe('refused');
    expect(verdict(byX, about('request.jwt.a', 'claims.build.by == "y"'))).toBe('apart');
    expect(verdict(byX, about('request.jwt.b', 'claims.ci.ref == "dev"'))).toBe('apart');
  });

  it.each([
    ['apart', {}],
    ['apart', when('$n > 5')],
    ['apart', { 'except-emergency': true }],
    ['refused', when('$n > 6')],
    ['refused', { keys: ['a/c'] }],
    ['refused', { workloads: [id('other')] }],
    ['refused', { operations: ['decrypt'] }],
    ['refused', { algorithms: ['ES256'] }],
    ['refused', { networks: ['10.0.0.0/8'] }],
    ['refused', { 'not-after': '2030-01-01T00:00:00Z' }],
    ['refused', open('mon')],
  ])('%s: if the one shared key has a deny rule with %j', (expected, terms) => {
    const deny = { effect: 'deny', keys: ['a/b'], operations: ['all'], ...terms };
    expect(verdict({ keys: ['a/*'] }, { keys: ['*/b'], ...when('$n > 5') }, deny)).toBe(expected);
  });

  it('is refused once the comparison has used up its steps', () => {
    const either = (name: string) =>
      [1, 2, 3, 4, 5, 6].map((i) => `($${name}${i} == 1 || $${name}${i} == 2)`);
    const wide = when([...either('a'), 'key.name != "k"'].join(' && '));
    const narrow = (count: number) => ({
      keys: ['k'],
      workloads: Array.from({ length: count }, (_, i) => id(`w${i}`)),
      ...when(either('b').join(' && ')),
    });
    expect(verdict({ keys: ['**'], workloads: [id('*')], ...when('key.name != "k"') }, narrow(9))).toBe(
      'apart',
    );
    expect(verdict({ keys: ['**'], workloads: [id('*')], ...wide }, narrow(200))).toBe('refused');
  });
});
