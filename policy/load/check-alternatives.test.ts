import { describe, expect, it } from 'vitest';
import { isInPolicy } from '../../broker/state/capabilities/table.ts';
import { id, ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { authorityOf } from '../decide/authority.ts';
import { possibleGain } from '../diff/restrictive-change.ts';
import { loadPolicy } from './load.ts';
import { readPolicyText } from './policy-text.ts';

const limits = [{ max: 5, per: '1h', by: 'key' }];
const bytes = (...rules: object[]) => new TextEncoder().encode(JSON.stringify({ version: 1, rules }));
const errors = (policy: Uint8Array) => loadPolicy(policy).issues.map(({ message }) => message);
const strict = (more: object = {}) => ruleOf('app', { id: 'strict', limits, ...more });
const other = (more: object = {}) => ruleOf('other', { id: 'other', ...more });

describe('`alternatives`', () => {
  it.each([
    ['an unknown rule', strict({ alternatives: ['otter'] }), other(), 'there is no allow rule `otter`'],
    ['a deny rule', strict({ alternatives: ['other'] }), other({ effect: 'deny' }), 'there is no allow rule'],
    ['its own rule', strict({ alternatives: ['strict'] }), other(), 'no alternative to itself'],
    [
      'a rule that is stricter',
      strict(),
      other({ alternatives: ['strict'] }),
      'belongs on the stricter rule',
    ],
  ])('cannot name %s', (_name, first, second, message) => {
    expect(errors(bytes(first, second))).toEqual([expect.stringContaining(message)]);
  });

  it("may name a tenant's rule in the platform's file, even an absent one", () => {
    const rules = [strict({ alternatives: ['shop.signs', 'shop.absent'] })];
    expect(errors(withTenants({ shop: { rules: [ruleOf('shop')] }, platform: { rules } }))).toEqual([]);
  });

  it("tells a tenant nothing about the platform's ids", () => {
    const naming = (name: string) => {
      const shop = { rules: [ruleOf('shop', { limits, alternatives: [name] })] };
      const { issues } = loadPolicy(withTenants({ shop, platform: { rules: [strict()] } }));
      return JSON.stringify(issues.map(({ message, nearest }) => [message.replace(name, ''), nearest]));
    };
    expect(naming('strict')).toContain('there is no allow rule');
    expect(naming('strikt')).toBe(naming('strict'));
  });

  const without = bytes(strict(), other());
  const declared = bytes(strict({ alternatives: ['other'] }), other());

  it('is a permissive change when added, and a restrictive one when removed', () => {
    expect(possibleGain(readPolicyText(without), readPolicyText(declared))).toContain('`alternatives`');
    expect(possibleGain(readPolicyText(declared), readPolicyText(without))).toBeUndefined();
  });

  it('voids no approval', () => {
    const authority = (policy: Uint8Array) =>
      authorityOf(loadPolicy(policy), 'strict', id('app/api'), 'app/k');
    expect(authority(declared)).toContain('"id":"strict"');
    expect(authority(declared)).toBe(authority(without));
  });

  it('needs a capability that the previous release lacks', () => {
    expect(isInPolicy('alternatives', loadPolicy(declared))).toBe(true);
    expect(isInPolicy('alternatives', loadPolicy(without))).toBe(false);
  });
});
