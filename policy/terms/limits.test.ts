/** Tests named and calendar limits in loading, tenants' files, the diff, approvals, reviews and test cases. */

import { hash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import {
  file,
  GROUPS,
  load,
  NOW,
  PEOPLE,
  QUORUM,
  refusals,
  warnings,
} from '../../test/fakes/approvals/quorum-policy.ts';
import { id, ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { authorityOf } from '../decide/authority.ts';
import { compilePolicy } from '../decide/compile.ts';
import { anyGain } from '../diff/any-gain.ts';
import { diffPolicyTexts } from '../diff/diff.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { loadCases, runCases } from '../replay/cases.ts';
import { maxUseOfPermission } from '../review/blast-radius.ts';
import { formatYaml, removeYamlItem, setYamlValue } from '../source/edit.ts';

const MONTH = { max: 3, per: 'month', zone: 'Europe/Berlin', by: 'key' };
const rule = (name: string, limits: unknown[] | undefined, more = {}) => ({
  id: name,
  workloads: [id(name)],
  keys: ['k'],
  operations: ['sign'],
  limits,
  ...more,
});
const policy = (rules: object[], limits: object = { shared: MONTH }) =>
  file({ approvers: PEOPLE, groups: GROUPS, limits, rules });
const inline = (more: object) => policy([rule('a', [{ ...MONTH, ...more }])], {});
const BOTH = [rule('a', ['shared']), rule('b', ['shared'])];
const idsOf = (bytes: Uint8Array) =>
  load(bytes).rules.flatMap(({ dynamic }) => dynamic.limits.map((limit) => limit.id));

describe('loading', () => {
  it('gives all rules of a named limit one counter, which no rule of that name has', () => {
    expect(idsOf(policy([...BOTH, rule('shared', [MONTH])]))).toEqual([
      'limit:shared/key/calls/month/Europe/Berlin',
      'limit:shared/key/calls/month/Europe/Berlin',
      'shared/key/calls/month/Europe/Berlin',
    ]);
  });

  it('keeps the loaded form of other limits, because stored counters and digests depend on it', () => {
    const limits = [
      { max: 5, per: '60s', by: 'key', burst: 2 },
      { max: 9, per: 'life', by: 'rule', unit: 'bytes' },
    ];
    const loaded = load(policy([rule('a', limits)], {}));
    expect(JSON.stringify(loaded.rules[0].dynamic.limits)).toBe(
      '[{"id":"a/key/calls/1m/smooth","max":5,"perMs":60000,"by":"key","unit":"calls","window":"smooth","burst":2},{"id":"a/rule/bytes/life/smooth","max":9,"by":"rule","unit":"bytes","window":"smooth"}]',
    );
    expect(hash('sha256', authorityOf(loaded, 'a', id('a'), 'k'))).toBe(
      'c3c89ddd47a6e4399dc9e783d14b1010d67de7d17be26b7d640fb4fef062fa3f',
    );
  });

  const long = Array.from({ length: 12 }, (_, i) => `${i}`.padEnd(64, 'x'));
  it.each([
    ['`per: month` follows the calendar, and needs a `zone`', inline({ zone: undefined })],
    ['`+01:00` is not a known time zone', inline({ zone: '+01:00' })],
    ['`zone` requires `per: day`', inline({ per: '1d' })],
    ['`burst` is for smooth windows only', inline({ burst: 1 })],
    ['`rules[0].limits[0].by` is missing', inline({ by: undefined })],
    ['did you mean `zone`?', inline({ zones: 'UTC' })],
    ['must be the name of a limit, or a mapping', policy([rule('a', [5])])],
    ['no limit `shard` in the top-level `limits` (did you mean `shared`?)', policy([rule('a', ['shard'])])],
    ['there is no limit `constructor`', policy([rule('a', ['constructor'])])],
    ['the limit `shared` is listed twice', policy([rule('a', ['shared', 'shared'])])],
    ['`decade` is not a valid period', policy([], { unused: { max: 1, per: 'decade', by: 'key' } })],
    ['`random` uses no key', policy([rule('a', ['shared'], { keys: undefined, operations: ['random'] })])],
    [
      'do not fit in an audit entry',
      policy([rule('a', long)], Object.fromEntries(long.map((one) => [one, MONTH]))),
    ],
  ])('refuses with: %s', (message, bytes) => {
    expect(refusals(bytes)).toContain(message);
  });

  it('refuses a named limit that no rule lists', () => {
    expect(warnings(policy(BOTH))).toEqual([]);
    expect(refusals(policy([]))).toContain('the limit `shared` limits nothing: add `limits: [shared]`');
  });

  it.each([
    [{ per: 'day', max: 9 }, true],
    [{ per: 'week', max: 9 }, false],
    [{ per: 'day', zone: 'UTC', max: 9 }, false],
    [{ per: '1h', zone: undefined, max: 5 }, false],
  ])('beside a monthly limit, %j is never reached: %s', (more, isUnreachable) => {
    const found = warnings(policy([rule('a', [MONTH, { ...MONTH, ...more }])], {}));
    expect(found.join().includes('is never reached')).toBe(isUnreachable);
  });
});

it('stays valid under the edits of `workload add` and `workload remove`', () => {
  const text = formatYaml({ version: 1, rules: [BOTH[0]], limits: { shared: MONTH } });
  const added = setYamlValue(text, ['rules', 1], BOTH[1]);
  expect(load(Buffer.from(added)).limitUsers.get('shared')).toEqual(['a', 'b']);
  expect(load(Buffer.from(removeYamlItem(added, 'rules', 0))).limitUsers.get('shared')).toEqual(['b']);
});

describe('tenants', () => {
  const shop = { limits: { 'shop.month': MONTH }, rules: [ruleOf('shop', { limits: ['shop.month'] })] };
  const listing = (name: string, limit: string) => ({ rules: [ruleOf(name, { limits: [limit] })] });

  it('shares a limit within one file', () => {
    expect(idsOf(withTenants({ shop }))).toEqual(['limit:shop.month/key/calls/month/Europe/Berlin']);
  });

  it.each([
    ['is not among the `limits` of this file', { shop, bank: listing('bank', 'shop.month') }],
    [
      'is not among the `limits` of this file',
      { platform: { limits: { all: MONTH } }, shop: listing('shop', 'all') },
    ],
    ['belongs to the tenant `shop`', { shop, platform: listing('own', 'shop.month') }],
    ['belongs to the tenant `shop`', { platform: { limits: shop.limits } }],
    ['must begin with `bank.`', { bank: { limits: shop.limits } }],
    ['did you mean `shop.month`?', { shop: { ...shop, ...listing('shop', 'shop.monht') } }],
  ])('refuses with: %s', (message, parts) => {
    expect(refusals(withTenants(parts))).toContain(message);
  });

  it("never suggests another file's limit", () => {
    expect(refusals(withTenants({ shop, platform: listing('own', 'shop-month') }))).toMatch(
      /no limit [^?]*$/,
    );
  });
});

describe('the diff', () => {
  function compare(before: Uint8Array, after: Uint8Array) {
    const [old, next] = [before, after].map((bytes) => readPolicyText(bytes));
    const { diff } = diffPolicyTexts(old, next);
    const changes = diff.access.map(({ change, rules }) => `${change} ${rules}`).sort();
    return { ...diff, changes, isRestrictive: anyGain(old, next, diff) === undefined };
  }
  const redefined = (more: object) => policy(BOTH, { shared: { ...MONTH, ...more } });

  it.each([{ max: 4 }, { zone: 'UTC' }, { per: 'week' }, { by: 'workload' }])(
    'reports %j in a named limit as a gain of each of its rules',
    (more) => {
      expect(compare(policy(BOTH), redefined(more))).toMatchObject({
        changes: ['gains a', 'gains b'],
        parts: [{ part: 'limit', id: 'shared', fields: [{ field: Object.keys(more)[0] }] }],
        isRestrictive: false,
      });
    },
  );

  it('counts a lower `max` as restrictive', () => {
    const changes = ['conditions a', 'conditions b'];
    expect(compare(policy(BOTH), redefined({ max: 2 }))).toMatchObject({ changes, isRestrictive: true });
  });

  it.each([
    ['a renamed limit', policy([rule('a', ['shared'])]), policy([rule('a', ['new'])], { new: MONTH })],
    ['a higher epoch', inline({}), inline({ epoch: 2 })],
    ['another zone', inline({}), inline({ zone: 'UTC' })],
  ])('reports %s as a gain', (_name, before, after) => {
    expect(compare(before, after)).toMatchObject({ changes: ['gains a'], isRestrictive: false });
  });

  it.each([
    ['an inline limit that gets a name', inline({}), policy([rule('a', ['shared'])])],
    ['another name of the zone', inline({ zone: 'UTC' }), inline({ zone: 'Etc/UTC' })],
  ])('finds no gain in %s, which keeps its count', (_name, before, after) => {
    expect(compare(before, after).changes).toEqual(['conditions a']);
  });

  it.each([
    [
      'a second rule with a named limit',
      [rule('a', [MONTH])],
      [rule('a', [MONTH], { alternatives: ['z'] }), rule('a', ['shared'], { id: 'z', alternatives: ['a'] })],
    ],
    [
      'a new named limit beside an inline limit that is raised',
      [rule('a', [MONTH])],
      [rule('a', [{ ...MONTH, max: 100 }, 'shared'])],
    ],
    [
      'an inline limit that leaves a named one behind',
      [rule('a', [MONTH, 'shared'])],
      [rule('a', ['shared'])],
    ],
  ])('reports a gain in %s, which does not get the inline count', (_name, before, after) => {
    const [old, next] = [before, after].map((rules) => readPolicyText(policy(rules), { isInForce: true }));
    const { access } = diffPolicyTexts(old, next).diff;
    expect(access).toMatchObject([{ change: 'gains', widenedBy: expect.arrayContaining(['limits']) }]);
  });

  it('finds no gain in a renamed rule, unless it also has an inline limit', () => {
    const renamed = (limits: unknown[]) =>
      compare(policy([rule('a', limits)]), policy([rule('a', limits, { id: 'z' })])).changes;
    expect(renamed(['shared'])).not.toContain('gains z');
    expect(renamed(['shared', MONTH])).toContain('gains z');
  });

  it('reports a rule that allows both halves of a migration under the limit that each half had', () => {
    const half = (name: string, ...operations: string[]) => rule('a', ['shared'], { id: name, operations });
    const halves = [half('reads', 'decrypt-raw'), half('writes', 're-encrypt')];
    const joined = [...halves, half('both', 'decrypt-raw', 're-encrypt')];
    expect(compare(policy(halves), policy(joined)).changes.join()).toContain('gains');
  });

  it('shows a rule that leaves in the others, and voids their approvals as a new definition does', () => {
    const approved = rule('a', ['shared'], { quorum: QUORUM });
    const before = policy([approved, BOTH[1]]);
    expect(compare(before, policy([approved, rule('b', undefined)]))).toMatchObject({
      changes: ['conditions a', 'gains b'],
      voids: ['a'],
    });
    expect(compare(before, policy([approved]))).toMatchObject({ voids: ['a'], isRestrictive: true });
    expect(compare(before, policy([approved, BOTH[1]], { shared: { ...MONTH, max: 2 } })).voids).toEqual([
      'a',
    ]);
    expect(compare(before, policy([BOTH[1], approved]))).toMatchObject({ changes: [], voids: [] });
  });
});

it.each([
  ['2027-03-31T20:00Z', 3],
  ['2027-03-31T21:00Z', 3],
  ['2027-03-31T21:30Z', 6],
])('bounds the blast radius of the hour from %s by the months that it touches', (at, maxCalls) => {
  const permission = {
    key: 'k',
    operation: 'sign',
    rule: load(policy(BOTH)).rules[0],
    denies: [[]],
    holders: [],
  };
  const hour = { from: Date.parse(at), to: Date.parse(at) + 3_600_000 };
  expect(maxUseOfPermission(permission, hour)).toMatchObject({
    maxCalls,
    terms: ['the shared limit shared'],
  });
});

describe('test cases', () => {
  function failures(rules: object[], at: string, requests: object[]) {
    const one = {
      name: 'c',
      workload: id('a'),
      key: 'k',
      operation: 'sign',
      algorithm: 'ES256',
      at,
      requests,
    };
    const loaded = loadCases(Buffer.from(JSON.stringify({ version: 1, cases: [one] })), 'cases.yaml');
    expect(loaded.issues).toBeUndefined();
    return runCases(loaded.cases, compilePolicy(policy(rules), { hash: 'h' })).failures;
  }

  it('share a limit between rules until the next month has certainly begun', () => {
    const requests = [
      { times: 2, expect: 'allow' },
      { workload: id('b'), expect: 'allow' },
      { workload: id('b'), expect: 'deny' },
      { after: '1m', doubt: '1s', expect: 'deny' },
      { times: 3, expect: 'allow' },
      { expect: 'deny' },
    ];
    expect(failures(BOTH, '2027-03-31T21:59:00Z', requests)).toEqual([]);
  });

  it("count a dry-run rule's use of a shared limit", () => {
    const observing = rule('b', ['shared'], { mode: 'observe', until: new Date(NOW + 60_000).toISOString() });
    const requests = [{ workload: id('b'), times: 4, expect: 'allow' }, { expect: 'deny' }];
    expect(failures([BOTH[0], observing], new Date(NOW).toISOString(), requests)).toEqual([]);
  });
});

it("charges a delegated request once to a limit that the actor's rule and the subject's share", () => {
  const evidence = {
    kind: 'oidc',
    issuer: 'sso',
    strength: 'said',
    isBearer: true,
    issuedAt: NOW,
    claims: {},
  };
  const rules = [rule('a', ['shared'], { subjects: [id('b')] }), BOTH[1]];
  const { alternatives } = compilePolicy(policy(rules), { hash: 'h' }).decide({
    spiffeId: id('a'),
    key: 'k',
    operation: 'sign',
    algorithm: 'ES256',
    decisionInputs: {
      now: NOW,
      clockDoubtMs: 0,
      evidence: ['oidc'],
      attested: { evidence: [evidence], onBehalfOf: { subject: id('b'), priorActors: [], evidence } },
    },
  });
  expect(alternatives).toMatchObject([{ rules: { actor: 'a', subject: 'b' }, limits: [{ name: 'shared' }] }]);
});
