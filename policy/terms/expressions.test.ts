import { describe, expect, it } from 'vitest';
import { file, load, refusals } from '../../test/fakes/approvals/quorum-policy.ts';
import { ruleOf } from '../../test/fakes/policy/tenant-policy.ts';

const NEVER = [
  ['connection.peerAddress.startsWith("10.0.0.0/8")', 'use `networks`'],
  ['request.content == "digest"', 'remove this comparison'],
  ['request.operation in ["sign-jwt", "sign"]', 'remove this comparison'],
];
const policy = (more: object) => file({ rules: [ruleOf('shop', { operations: ['sign-jwt'], ...more })] });

function verdict(effect: string, when: string, more = {}): string {
  const { issues, warnings } = load(policy({ effect, when, ...more }));
  if (issues.length > 0) return 'refused';
  return warnings.length > 0 ? 'warned' : 'accepted';
}

describe.each(NEVER)('the never-true test in %s', (test, edit) => {
  it.each([
    ['T', 'warned', 'refused'],
    ['request.bytes > 1 && (T || request.bytes > 5)', 'warned', 'refused'],
    ['!(!(T))', 'warned', 'refused'],
    ['request.jwt.aud.exists(a, a == "x" && T)', 'warned', 'refused'],
    ['request.bytes > 1 ? T : false', 'warned', 'refused'],
    ['!(T)', 'refused', 'warned'],
    ['!(request.bytes > 1 && T)', 'refused', 'warned'],
    ['(T) == false', 'refused', 'refused'],
    ['T ? request.bytes < 5 : true', 'refused', 'refused'],
    ['size(request.jwt.aud.filter(a, T)) == 0', 'refused', 'refused'],
    ['T || !(T)', 'refused', 'refused'],
  ])('as T in %s is %s in an allow rule, and %s in a deny rule', (form, inAllow, inDeny) => {
    const when = form.replaceAll('T', test);
    expect([verdict('allow', when), verdict('deny', when)]).toEqual([inAllow, inDeny]);
  });

  it('is refused with the edit, but tolerated in an active policy', () => {
    const bytes = policy({ effect: 'deny', when: test });
    expect(refusals(bytes)).toMatch(new RegExp(`\`shop.signs\` may deny less.*${edit}`));
    expect(load(bytes, { isInForce: true })).toMatchObject({ issues: [], tolerated: [{}] });
  });

  it.each([
    { limits: [{ max: 1, per: '1h', by: 'key' }] },
    { windows: [{ days: 'mon', zone: 'UTC' }] },
    { guards: [{ unique: 'request.jwt.order' }] },
  ])('is refused in an allow rule with %j, whose requests another rule would serve', (more) => {
    expect(verdict('allow', test, more)).toBe('refused');
  });

  it('is refused in a guard', () => {
    const guards = [{ unique: `${test} ? "once" : request.jwt.order` }];
    expect(refusals(policy({ guards }))).toContain(edit);
  });
});

it.each([
  ['request.content != "digest"', 'refused', 'warned'],
  ['claims.sso.groups.contains("admin")', 'refused', 'warned'],
  ['!claims.sso.groups.contains("admin")', 'warned', 'refused'],
  ['claims.sso.groups.matches("^admin")', 'refused', 'refused'],
  ['claims.sso.groups.indexOf("admin") >= 0', 'refused', 'refused'],
  ['"10.0.0.0/8".contains(connection.peerAddress)', 'refused', 'refused'],
  ['claims.sso.groups.hasItem("admin")', 'accepted', 'accepted'],
])('%s is %s in an allow rule, and %s in a deny rule', (when, inAllow, inDeny) => {
  expect([verdict('allow', when), verdict('deny', when)]).toEqual([inAllow, inDeny]);
});
