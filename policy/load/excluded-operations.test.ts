import { describe, expect, it } from 'vitest';
import { file, refusals } from '../../test/fakes/approvals/quorum-policy.ts';
import { ruleOf } from '../../test/fakes/policy/tenant-policy.ts';

const MINTS = ruleOf('shop', { id: 'mints', operations: ['sign-jwt'] });
const ONLY_SIGN = 'request.operation == "sign"';
const deny = (operations: string[], when: string, more: object = {}) =>
  ruleOf('shop', { id: 'stop', effect: 'deny', operations, when, ...more });
const check = (...rules: object[]) => refusals(file({ rules: [MINTS, ...rules] }));

describe('a deny rule that tests `request.operation`', () => {
  it.each([
    [['all'], ONLY_SIGN],
    [['sign', 'sign-jwt'], ONLY_SIGN],
    [['all'], 'request.operation in ["sign", "decrypt"] && workload.path[0] == "shop"'],
    [['all'], `${ONLY_SIGN} && request.bytes > 5 || request.operation == "mac"`],
  ])('is refused if it lists %j, but leaves typed signing out of `%s`', (operations, when) => {
    expect(check(deny(operations, when))).toContain(
      'denies `sign`, but the rule `mints` may allow `sign-jwt`',
    );
  });

  it('gets two edits that work', () => {
    expect(check(deny(['all'], ONLY_SIGN))).toContain(
      'add `sign-jwt` to the test of `request.operation` in `when`, or, if that is meant, write `operations: [sign]` and `except-operations: [sign-jwt]`',
    );
    expect(check(deny(['all'], 'request.operation in ["sign", "sign-jwt"]'))).toBe('');
    expect(check(deny(['sign'], ONLY_SIGN, { 'except-operations': ['sign-jwt'] }))).toBe('');
  });

  it('does not close the operation for another rule', () => {
    const second = deny(['all'], ONLY_SIGN, { id: 'second' });
    expect(check(deny(['sign'], ONLY_SIGN), second)).toContain('`stop` denies `sign`');
  });

  it.each([
    'request.operation != "sign-jwt"',
    '!request.operation.startsWith("sign-")',
    'request.operation.startsWith("sign")',
    'request.operation == "mac"',
    `${ONLY_SIGN} || request.bytes > 5`,
  ])('is accepted with `%s`', (when) => {
    expect(check(deny(['all'], when))).toBe('');
  });
});
