import { expect, it } from 'vitest';
import { ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { overlappingRules } from '../decide/tenant-overlaps.ts';
import { readActivePolicy } from '../load/change.ts';
import { endingOverlapLine, endingOverlaps, lastingAfter } from './lasting-overlaps.ts';

const limit = (max: number) => ({ limits: [{ max, per: '1h', by: 'key' }] });
const SMALL = { when: 'request.bytes < 10' };
const DENY = { id: 'shop.never', effect: 'deny', operations: ['all'], ...SMALL };

function policy(shop: object[], platform: object = {}) {
  const rules = [ruleOf('shop', { id: 'main', keys: ['shop/*'], ...limit(9), ...platform })];
  const bytes = withTenants({ platform: { rules }, shop: { rules: shop.map((one) => ruleOf('shop', one)) } });
  const text = readActivePolicy(bytes, {});
  expect(text.loaded.issues).toEqual([]);
  return text;
}

function upgraded(shop: object[], platform?: object) {
  const text = policy(shop, platform);
  return { ...text, loaded: { ...text.loaded, lasting: overlappingRules(text.loaded) } };
}

it.each<[string, object[], object[]]>([
  ['adds another overlapping rule', [{}], [{}, { id: 'shop.more' }]],
  ['describes its rule', [{}], [{ description: 'signs' }]],
  ['narrows its rule', [{ keys: ['shop/*'] }], [SMALL]],
  ['adds a deny rule', [{}], [DENY, {}]],
  ['keeps its deny rule', [{}, DENY], [DENY, {}]],
])('keeps only the old overlap if the tenant %s', (_name, before, after) => {
  expect([...lastingAfter(upgraded(before), policy(after))]).toEqual(['shop.signs']);
});

it.each<[string, object[], object[]]>([
  ['adds a key', [{}], [{ keys: ['shop/*'] }]],
  ['drops a condition', [SMALL], [{}]],
  ['raises its limit', [limit(1)], [limit(2)]],
  ['adds a limit, which the platform would void', [{}], [limit(1)]],
  ['makes it an emergency rule', [{}], [{ emergency: true }]],
  ['makes it a dry run', [SMALL], [{ ...SMALL, mode: 'observe', until: '2026-12-01T00:00:00Z' }]],
  ['removes a deny rule', [{}, DENY], [{}]],
  ['narrows a deny rule', [{}, DENY], [{}, { ...DENY, when: 'request.bytes < 5' }]],
])("ends the overlap, without naming the platform's rule, if the tenant %s", (_name, before, after) => {
  expect(lastingAfter(upgraded(before), policy(after)).size).toBe(0);
  expect(endingOverlaps(upgraded(before), policy(after))).toEqual([
    { tenantRule: 'shop.signs', isPlatformStricter: true },
  ]);
});

it('ends and lists every overlap with any change of the platform', () => {
  const shop = [{}, { id: 'shop.apart', operations: ['mac'] }];
  const after = policy(shop, { description: 'changed' });
  expect(lastingAfter(upgraded(shop), after).size).toBe(0);
  expect(endingOverlaps(upgraded(shop), after).map(endingOverlapLine)).toEqual([
    "an overlap ends: shop.signs no longer serves the requests that the platform's rule main covers",
  ]);
  expect(endingOverlaps(policy(shop), after)).toMatchObject([{ platformRule: 'main', isAssumed: true }]);
  expect(endingOverlaps(policy(shop), policy([{}]))).toEqual([]);
});

it("lists the platform's plain rule that voided a tenant's limit", () => {
  const after = policy([limit(1)], { limits: undefined, description: 'changed' });
  expect(endingOverlaps(upgraded([limit(1)], { limits: undefined }), after).map(endingOverlapLine)).toEqual([
    "an overlap ends: the terms of shop.signs now hold for the platform's rule main too",
  ]);
});

it.each([
  ['that the change declares', {}, { alternatives: ['shop.signs'] }, 0],
  ['of a rule that has expired', {}, { 'not-after': '2020-01-01T00:00:00Z' }, 0],
  ['of conditions that exclude each other', SMALL, { when: 'request.bytes >= 10' }, 0],
  ['of conditions that may both hold', SMALL, { when: 'request.bytes >= 9' }, 1],
  ['of a key that a condition excludes', {}, { when: 'key.name != "shop/k"' }, 0],
  ['of a condition that fails, and so still covers', {}, { when: 'key.path[2] == "a"' }, 1],
  [
    'of dates that exclude each other',
    { 'not-after': '2030-01-01T00:00:00Z' },
    { 'not-before': '2031-01-01T00:00:00Z' },
    0,
  ],
  [
    'of a raw decryption, whose size says nothing of the condition',
    { operations: ['sign', 'decrypt-raw'], ...SMALL },
    { operations: ['decrypt'], when: 'request.bytes >= 10' },
    1,
  ],
  ['of different networks', { networks: ['10.0.0.0/8'] }, { networks: ['192.0.2.0/24'] }, 1],
])('counts an overlap %s by what the broker does', (_name, shop, platform, count) => {
  expect(endingOverlaps(upgraded([shop]), policy([shop], platform), Date.UTC(2026, 0))).toHaveLength(count);
});
